"""Prints the median fsync of 4 KiB and the rate of durable bulk writes: volume.py FILE SECONDS BULK_BYTES."""

import os
import statistics
import sys
import time

BLOCK_BYTES = 1 << 20


def write_synced(file: int, block_bytes: int, blocks: int) -> float:
    began = time.monotonic()
    for _ in range(blocks):
        if os.write(file, os.urandom(block_bytes)) != block_bytes:
            sys.exit("the volume is full")
    os.fsync(file)
    return time.monotonic() - began


def main(path: str, seconds: int, blocks: int) -> None:
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    end, times = time.monotonic() + seconds, []
    while time.monotonic() < end:
        times.append(write_synced(file, 4096, 1))
    rate = blocks * BLOCK_BYTES * 8 / write_synced(file, BLOCK_BYTES, blocks)
    print(f"{statistics.median(times) * 1e3} ms, {rate / 1e6} Mbit/s")


main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]) // BLOCK_BYTES + 1)
