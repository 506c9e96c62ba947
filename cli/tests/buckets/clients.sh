#!/usr/bin/env bash
# Round trips through the AWS CLI, s3cmd, rclone and restic, with the variables that `bocage bucket create` prints.
set -euo pipefail
mkdir -p 'files/a dir'
head -c 9000000 /dev/urandom >files/large
echo text >'files/a dir/é+&.txt'
touch files/empty

aws --endpoint-url "$AWS_ENDPOINT_URL" s3 sync --only-show-errors files "s3://$BUCKET_NAME/aws"
aws --endpoint-url "$AWS_ENDPOINT_URL" s3 sync --only-show-errors "s3://$BUCKET_NAME/aws" by-aws
diff -r files by-aws

s3cmd=(s3cmd -q -c /dev/null --no-ssl --host="${AWS_ENDPOINT_URL#*//}" --host-bucket="${AWS_ENDPOINT_URL#*//}"
    --access_key="$AWS_ACCESS_KEY_ID" --secret_key="$AWS_SECRET_ACCESS_KEY")
"${s3cmd[@]}" ls
"${s3cmd[@]}" --signature-v2 put files/large "s3://$BUCKET_NAME/s3cmd"
"${s3cmd[@]}" modify --add-header=Cache-Control:no-cache "s3://$BUCKET_NAME/s3cmd"
"${s3cmd[@]}" get "s3://$BUCKET_NAME/s3cmd" - | cmp - files/large

# Debian's rclone cannot start with a custom bundle.
unset AWS_CA_BUNDLE
export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true RCLONE_S3_ENDPOINT=$AWS_ENDPOINT_URL
rclone -q sync files ":s3:$BUCKET_NAME/rclone"
rclone -q check files ":s3:$BUCKET_NAME/rclone"
rclone -q move ":s3:$BUCKET_NAME/rclone" by-rclone
diff -r files by-rclone

export RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/$BUCKET_NAME/restic RESTIC_PASSWORD=test
restic -q init
restic -q backup files
restic -q check --read-data
restic -q restore latest --target by-restic
diff -r files by-restic/files
