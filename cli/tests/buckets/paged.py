"""A bucket whose index has left the cell: paged.py FUNCTION KEY_FILE ENDPOINT."""

import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

from client import Bucket, code

BUCKET = Bucket(sys.argv[2], endpoint=sys.argv[3])
# With this much metadata, 550 rows start a flush.
KEYS = [f"{number:03}" for number in range(600)]
PADDING = "x" * 7_900


def fill() -> None:
    BUCKET.put_bucket_versioning(VersioningConfiguration={"Status": "Enabled"})
    BUCKET.put_object_lock_configuration(ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": datetime.now(UTC) + timedelta(days=1)}
    BUCKET.put_object(Key="000", Body=b"locked", **lock)

    def put(key: str) -> None:
        assert BUCKET.signed("PUT", key, key.encode(), {"x-amz-meta-padding": PADDING}).status == 200

    list(ThreadPoolExecutor(8).map(put, KEYS))


def delete() -> None:
    for version in BUCKET.pages("list_object_versions", "Versions", Prefix="1"):
        BUCKET.delete_object(Key=version["Key"], VersionId=version["VersionId"])


def verify() -> None:
    left = [key for key in KEYS if not key.startswith("1")]
    assert [it["Key"] for it in BUCKET.pages("list_objects_v2", "Contents")] == left
    assert all(BUCKET.read(key) == key.encode() for key in left[::25])
    assert BUCKET.head_object(Key="200")["Metadata"] == {"padding": PADDING}
    assert code(BUCKET.get_object, Key="150") == "NoSuchKey"
    locked = BUCKET.pages("list_object_versions", "Versions", Prefix="000")[1]["VersionId"]
    assert BUCKET.read("000", VersionId=locked) == b"locked"
    assert code(BUCKET.delete_object, Key="000", VersionId=locked) == "AccessDenied"


if __name__ == "__main__":
    {it.__name__: it for it in [fill, delete, verify]}[sys.argv[1]]()
