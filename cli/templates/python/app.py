"""Greets visitors and counts them in a replicated store.

Top-level code runs at build time. Import every module here, and use configuration and stores only inside handlers.
"""

from componentize_py_types import Ok
from wit_world import exports
from wit_world.imports import atomics, wasi_config_store, wasi_keyvalue_store
from wit_world.imports.types import Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam

# WASI's limit for one blocking write.
WRITE_BYTES_MAX = 4096


def route(path: str) -> tuple[int, str]:
    if path != "/":
        return 404, "Not found\n"
    greeting = wasi_config_store.get("GREETING") or "Hello"
    visits = atomics.increment(wasi_keyvalue_store.open("default"), "visits", 1)
    print(f"visit {visits}", flush=True)
    return 200, f"{greeting} from Python! Visits: {visits}\n"


class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: IncomingRequest, response_out: ResponseOutparam) -> None:
        status, text = route((request.path_with_query() or "/").partition("?")[0])
        response = OutgoingResponse(Fields.from_list([("content-type", b"text/plain; charset=utf-8")]))
        response.set_status_code(status)
        body = response.body()
        ResponseOutparam.set(response_out, Ok(response))
        content = text.encode()
        with body.write() as stream:
            for start in range(0, len(content), WRITE_BYTES_MAX):
                stream.blocking_write_and_flush(content[start : start + WRITE_BYTES_MAX])
        OutgoingBody.finish(body, None)
