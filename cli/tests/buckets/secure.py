"""Uses the tenant-wide key in `key.json` over HTTPS. The argument is the address of its hostname."""

import os
import socket
import sys
from unittest import mock

from client import MIB, Bucket

resolve = socket.getaddrinfo
with mock.patch("socket.getaddrinfo", lambda _, *rest: resolve(sys.argv[1], *rest)):
    bucket, body = Bucket("key.json", bucket="made"), os.urandom(3 * MIB)
    bucket.create_bucket()
    bucket.put_object(Key="a", Body=body)
    assert bucket.get_object(Key="a")["Body"].read() == body
    assert [it["Name"] for it in bucket.s3.list_buckets()["Buckets"]] == ["made"]
