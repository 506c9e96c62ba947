"""A TCP server and its clients, for the private network's tests: sockets.py MODE [HOST]."""

import contextlib
import os
import resource
import signal
import socket
import statistics
import sys
import threading
import time

PORT = 7000
BLOCK = os.urandom(1 << 16)
NAME = os.urandom(4).hex().encode()


def answer(connection):
    """Sends its name, then does what the first byte asks."""
    with connection, contextlib.suppress(OSError):
        connection.sendall(NAME)
        mode = connection.recv(1)
        if mode == b"r":
            connection.sendall(connection.makefile("rb").read()[::-1])
        while mode == b"e" and (data := connection.recv(64)):
            connection.sendall(data)
        while mode == b"f":
            connection.sendall(BLOCK)


def serve():
    listener = socket.create_server(("", PORT), backlog=2048)
    while True:
        threading.Thread(target=answer, args=listener.accept()[:1], daemon=True).start()


def connect(mode):
    connection = socket.create_connection((sys.argv[2], PORT))
    name = connection.recv(len(NAME), socket.MSG_WAITALL)
    connection.sendall(mode)
    return connection, name


def reverse():
    connection, data = connect(b"r")[0], BLOCK * 80
    connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)
    print(connection.makefile("rb").read() == data[::-1])


def spread():
    print(len({name for _, name in [connect(b"e") for _ in range(4)]}))


def hold():
    connection = connect(b"e")[0]
    print("open", flush=True)
    try:
        connection.recv(1)
    except ConnectionResetError:
        print("reset")


def crowd():
    """Stalls more bytes than a mesh link's window, then opens idle connections until one is refused."""
    held = [connect(b"f") for _ in range(8)]
    with contextlib.suppress(ConnectionResetError):
        while len(held) < 1100:
            held.append(connect(b"e"))
    held[-1][0].sendall(b"ok")
    print(len(held), held[-1][0].recv(2).decode(), flush=True)
    time.sleep(600)


def linger():
    """Keeps connecting after it is told to stop."""
    signal.sigwait(signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT}) | {signal.SIGINT})
    with contextlib.suppress(ConnectionResetError):
        while connect(b"e"):
            time.sleep(0.2)


def measure():
    connection, times = connect(b"e")[0], []
    for _ in range(300):
        began = time.monotonic()
        connection.sendall(b".")
        connection.recv(1)
        times.append(time.monotonic() - began)
    connection, began, size = connect(b"f")[0], time.monotonic(), 0
    while time.monotonic() < began + 10:
        size += len(connection.recv(1 << 20))
    print(f"{statistics.median(times) * 1e3:.2f} ms, {size * 8 / 10e6:.0f} Mbit/s")


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
globals()[sys.argv[1]]()
