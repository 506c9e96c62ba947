"""S3 access for the tests, from the output of `bocage bucket create --output json`."""

import http.client
import json
import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3  # type: ignore[import-not-found]
from botocore import auth, awsrequest, config, credentials, exceptions  # type: ignore[import-not-found]

MIB = 1 << 20
Headers = dict[str, str]


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def code(self) -> str:
        found = re.search(rb"<Code>(\w+)</Code>", self.body)
        return found[1].decode() if found else str(self.status)


class Bucket:
    def __init__(self, file: str, **overrides: str) -> None:
        key = json.loads(Path(file).read_text()) | overrides
        self.name: str = key["bucket"]
        self.endpoint: str = key["endpoint"]
        self.key = credentials.Credentials(key["access_key_id"], key["secret_access_key"])
        self.s3 = self.client()

    def client(self, **options: str) -> Any:
        return boto3.client(
            "s3",
            "us-east-1",
            endpoint_url=self.endpoint,
            aws_access_key_id=self.key.access_key,
            aws_secret_access_key=self.key.secret_key,
            config=config.Config(**options),
        )

    def __getattr__(self, operation: str) -> Callable[..., Any]:
        return lambda **arguments: getattr(self.s3, operation)(Bucket=self.name, **arguments)

    def read(self, key: str, **arguments: Any) -> bytes:
        return bytes(self.get_object(Key=key, **arguments)["Body"].read())

    def pages(self, operation: str, field: str, **arguments: Any) -> list[Any]:
        pages = self.s3.get_paginator(operation).paginate(Bucket=self.name, **arguments)
        return [entry for page in pages for entry in page.get(field, [])]

    def sign(self, method: str, path: str, headers: Headers | None = None) -> Headers:
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | (headers or {})
        request = awsrequest.AWSRequest(method, self.endpoint + path, headers)
        auth.SigV4Auth(self.key, "s3", "us-east-1").add_auth(request)
        return dict(request.headers)

    def presign(self, method: str, key: str) -> str:
        request = awsrequest.AWSRequest(method, f"{self.endpoint}/{self.name}/{key}")
        auth.S3SigV4QueryAuth(self.key, "s3", "us-east-1").add_auth(request)
        return str(request.url).removeprefix(self.endpoint)

    def signed(self, method: str, key: str, body: bytes = b"", headers: Headers | None = None) -> Response:
        """For requests that boto3 would not send."""
        path = f"/{self.name}/{key}"
        return self.plain(method, path, body, self.sign(method, path, headers))

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(urlsplit(self.endpoint).netloc, timeout=180)

    def plain(self, method: str, path: str, body: bytes = b"", headers: Headers | None = None) -> Response:
        for _ in range(60):
            connection = self.connect()
            connection.request(method, path, body, headers or {})
            received = connection.getresponse()
            response = Response(received.status, received.headers, received.read())
            connection.close()
            if response.status != 503:
                break
            time.sleep(1)
        return response


def code(operation: Callable[..., Any], **arguments: Any) -> str:
    try:
        operation(**arguments)
    except exceptions.ClientError as error:
        return str(error.response["Error"]["Code"])
    return "OK"


def eventually(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 180
    while not holds():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.3)
