"""Workloads for the bucket in photos.json: load.py FUNCTION ENDPOINT."""

import hashlib
import itertools
import random
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client import MIB, Bucket, code

BUCKET = Bucket("photos.json", endpoint=sys.argv[2])


def content(number: int) -> bytes:
    return random.Random(number).randbytes(MIB + number if number % 16 == 0 else 1000 + number)


def write() -> None:
    """Prints each acknowledged number until the file `stop` exists. The next object's content is garbage first."""
    for number in itertools.takewhile(lambda _: not Path("stop").exists(), itertools.count()):
        if BUCKET.signed("PUT", str(number), content(number)).status == 200:
            print(number, flush=True)
        BUCKET.signed("PUT", "scratch", content(number + 2))
        time.sleep(0.1)


def verify() -> None:
    for key in Path("acknowledged").read_text().split():
        assert BUCKET.signed("GET", key).body == content(int(key)), key


def overfill() -> None:
    """Prints the error that ends a series of uploads."""
    codes = (code(BUCKET.put_object, Key=f"fill/{number}", Body=content(number * 16)) for number in range(64))
    print(next(it for it in codes if it != "OK"))
    assert BUCKET.read("fill/0") == content(0)


def large() -> None:
    """One PUT and one GET of 5 GiB, in which no two chunks are alike."""
    block, count = random.Random(0).randbytes(MIB - 8), 5 << 10

    def blocks() -> Iterator[bytes]:
        return (number.to_bytes(8, "big") + block for number in range(count))

    connection, path = BUCKET.connect(), "/photos/large"
    connection.request("PUT", path, blocks(), BUCKET.sign("PUT", path, {"Content-Length": str(count * MIB)}))
    response = connection.getresponse()
    assert (response.read(), response.status) == (b"", 200)
    connection.request("GET", path, None, BUCKET.sign("GET", path))
    response = connection.getresponse()
    assert all(response.read(MIB) == expected for expected in blocks()) and not response.read()


def many() -> None:
    """100,000 objects with keys of 69 bytes, like restic's. Most are empty, since the index is the limit."""
    keys = ["data/" + hashlib.sha256(b"%d" % number).hexdigest() for number in range(100_000)]

    def put(share: list[str]) -> None:
        connection = BUCKET.connect()
        for key in share:
            body, headers = key.encode() if key == share[0] else b"", {"Content-Type": "application/octet-stream"}
            connection.request("PUT", f"/photos/{key}", body, BUCKET.sign("PUT", f"/photos/{key}", headers))
            response = connection.getresponse()
            if (response.read(), response.status) != (b"", 200):
                connection.close()
                assert BUCKET.signed("PUT", key, body, headers).status == 200

    for start in range(0, len(keys), 10_000):
        began = time.monotonic()
        list(ThreadPoolExecutor(100).map(put, [keys[at : at + 100] for at in range(start, start + 10_000, 100)]))
        print(f"{10_000 / (time.monotonic() - began):.0f} PUT/s from {start} objects", flush=True)
    assert [it["Key"] for it in BUCKET.pages("list_objects_v2", "Contents", Prefix="data/")] == sorted(keys)
    assert all(BUCKET.read(key) == key.encode() for key in keys[::1000])


if __name__ == "__main__":
    {it.__name__: it for it in [write, verify, overfill, large, many]}[sys.argv[1]]()
