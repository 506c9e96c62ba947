#!/usr/bin/env bash
# Pushes an image to Docker's registry and pulls it back, with the variables that `bocage bucket create` prints.
set -euo pipefail
cat >registry.yml <<END
version: 0.1
http: {addr: "127.0.0.1:5001"}
storage:
  delete: {enabled: true}
  s3: {regionendpoint: "$AWS_ENDPOINT_URL", region: $AWS_REGION, bucket: $BUCKET_NAME, rootdirectory: /registry,
    accesskey: $AWS_ACCESS_KEY_ID, secretkey: $AWS_SECRET_ACCESS_KEY, encrypt: true, storageclass: REDUCED_REDUNDANCY}
END
# Debian's registry cannot start with a custom bundle.
unset AWS_CA_BUNDLE
docker-registry serve registry.yml &>registry.log &
trap 'kill $!' EXIT
curl -fs --retry 30 --retry-delay 1 --retry-connrefused http://127.0.0.1:5001/v2/

# Above 32 MiB, the registry copies a layer in parts.
head -c 35000000 /dev/urandom >data
tar -czf layer.tar.gz data
image=docker://127.0.0.1:5001/shop:1
skopeo --insecure-policy copy -q --dest-tls-verify=false tarball:layer.tar.gz "$image"
skopeo --insecure-policy copy -q --src-tls-verify=false "$image" dir:pulled
cmp layer.tar.gz "pulled/$(sha256sum layer.tar.gz | cut -c-64)"
skopeo delete --tls-verify=false "$image"
docker-registry garbage-collect registry.yml | grep 'blob eligible for deletion'
