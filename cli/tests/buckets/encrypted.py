"""Encrypted objects in the bucket whose key is in the second argument. The first is `write` or `read`."""

import io
import sys

from client import Bucket, code

BODY = b"a line that no disk may show\n" * 300_000
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}

bucket = Bucket(sys.argv[2])
if sys.argv[1] == "write":
    bucket.s3.upload_fileobj(io.BytesIO(BODY), bucket.name, "managed", {"ServerSideEncryption": "AES256"})
    bucket.s3.copy({"Bucket": bucket.name, "Key": "managed"}, bucket.name, "customer", CUSTOMER)
assert bucket.read("managed") == bucket.read("customer", **CUSTOMER) == BODY
assert bucket.head_object(Key="managed")["ServerSideEncryption"] == "AES256"
assert code(bucket.get_object, Key="customer") == "InvalidRequest"
