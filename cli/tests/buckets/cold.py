"""Enough cold data for one segment: cold.py FUNCTION KEY_FILE ENDPOINT."""

import random
import sys
from concurrent.futures import ThreadPoolExecutor

from client import MIB, Bucket

BUCKET = Bucket(sys.argv[2], endpoint=sys.argv[3])
SIZES = [20_000, MIB, MIB + 1, 14 * MIB] * 4 + [5 * MIB]


def body(number: int) -> bytes:
    return b"no holder may show this" + random.Random(number).randbytes(SIZES[number])


def fill() -> None:
    list(ThreadPoolExecutor(4).map(lambda it: BUCKET.put_object(Key=str(it), Body=body(it)), range(len(SIZES))))


def verify() -> None:
    assert all(ThreadPoolExecutor(4).map(lambda it: BUCKET.read(str(it)) == body(it), range(len(SIZES))))
    assert BUCKET.read("3", Range=f"bytes={MIB - 5}-{MIB + 5}") == body(3)[MIB - 5 : MIB + 6]


if __name__ == "__main__":
    {it.__name__: it for it in [fill, verify]}[sys.argv[1]]()
