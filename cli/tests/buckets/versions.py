"""Usage: versions.py fill|show KEY_FILE. `show` prints all that a restored bucket must have kept."""

import hashlib
import io
import os
import sys

from client import MIB, Bucket

bucket = Bucket(sys.argv[2])
if sys.argv[1] == "fill":
    bucket.put_object(Key="a", Body=b"unversioned")
    bucket.put_bucket_versioning(VersioningConfiguration={"Status": "Enabled"})
    bucket.put_bucket_cors(CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
    for key in ["a", "a", "folder/", "folder/é b", "gone"]:
        bucket.put_object(Key=key, Body=key.encode(), ContentType="text/x", Metadata={"by": "me"}, Tagging="k=v")
    bucket.delete_object(Key="gone")
    bucket.s3.upload_fileobj(io.BytesIO(os.urandom(9 * MIB)), bucket.name, "parts")
else:
    print(bucket.get_bucket_versioning()["Status"], bucket.get_bucket_cors()["CORSRules"])
    print(bucket.pages("list_object_versions", "DeleteMarkers"))
    print(bucket.head_object(Key="parts", PartNumber=2)["ContentLength"])
    for version in bucket.pages("list_object_versions", "Versions"):
        which = {"Key": version["Key"], "VersionId": version["VersionId"]}
        got, tags = bucket.get_object(**which), bucket.get_object_tagging(**which)["TagSet"]
        print(version, tags, got["ContentType"], got["Metadata"], hashlib.sha256(got["Body"].read()).hexdigest())
