"""`streams.py grpc|websocket` is an echo server. With `HOST PORT` it is a client that checks one."""

import asyncio
import queue
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc
import websockets

MESSAGES = [b"first", bytes(range(256)) * 3000, b"last"]


async def websocket(host=None, port=None):
    async def echo(socket):
        async for message in socket:
            await socket.send(message)

    if host is None:
        await (await websockets.serve(echo, "0.0.0.0", 8080, subprotocols=["echo"])).serve_forever()
    options = {"host": "127.0.0.1", "port": int(port), "subprotocols": ["echo"], "compression": None}
    async with websockets.connect(f"ws://{host}/", **options) as socket:
        for message in MESSAGES:
            await socket.send(message)
            assert await socket.recv() == message
    assert (socket.subprotocol, socket.close_code) == ("echo", 1000)


def rpc(host=None, port=None):
    if host is None:
        methods = {"Chat": grpc.stream_stream_rpc_method_handler(lambda requests, _: requests)}
        server = grpc.server(ThreadPoolExecutor(), [grpc.method_handlers_generic_handler("Echo", methods)])
        server.add_insecure_port("0.0.0.0:8080")
        server.start()
        server.wait_for_termination()
    options = [("grpc.default_authority", host), ("grpc.enable_http_proxy", 0)]
    channel, requests = grpc.insecure_channel(f"127.0.0.1:{port}", options), queue.Queue()
    responses = channel.stream_stream("/Echo/Chat")(iter(requests.get, None), timeout=60)
    for message in MESSAGES:
        requests.put(message)
        assert next(responses) == message
    requests.put(None)
    assert (list(responses), responses.code()) == ([], grpc.StatusCode.OK)
    assert channel.unary_unary("/Echo/Absent").future(b"", timeout=60).code() == grpc.StatusCode.UNIMPLEMENTED


if sys.argv[1] == "grpc":
    rpc(*sys.argv[2:])
else:
    asyncio.run(websocket(*sys.argv[2:]))
