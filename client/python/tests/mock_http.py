"""A server on loopback that gives prepared answers, and records its requests."""

from __future__ import annotations

import contextlib
import json
import threading
from collections import namedtuple
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

Request = namedtuple("Request", "method target headers body")


def answer(body=None, status=200, **headers):
    """A whole response. `retry_after=1` stands for the header `Retry-After: 1`."""
    content = body if isinstance(body, bytes) else json.dumps({} if body is None else body).encode()

    def write(handler):
        handler.send_response(status)
        for name, value in {"content_type": "application/json", "content_length": len(content), **headers}.items():
            handler.send_header(name.replace("_", "-"), value)
        handler.end_headers()
        handler.wfile.write(content)

    return write


def problem(status, code, headers=None, **fields):
    return answer({"code": code, "detail": "as prepared", **fields}, status, **(headers or {}))


def events(*parts):
    """An event stream that breaks off after its parts. A part is text, or a function that waits."""

    def write(handler):
        handler.send_response(200)
        handler.end_headers()
        for part in parts:
            part() if callable(part) else handler.wfile.write(part.encode())

    return write


def hang_up(_):
    """Closes the connection after the request has arrived."""


def stay_silent(handler):
    handler.rfile.read(1)


class MockNode:
    """The last answer is repeated."""

    def __init__(self, *answers, address=("127.0.0.1", 0)):
        requests = self.requests = []

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def end_headers(self):
                self.send_header("connection", "close")
                super().end_headers()

            def respond(self):
                self.close_connection = True
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                requests.append(Request(self.command, self.path, self.headers, body))
                with contextlib.suppress(ConnectionError):
                    answers[min(len(requests), len(answers)) - 1](self)

            do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond  # noqa: N815

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(address, Handler)
        self.url = f"http://{address[0]}:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.005,), daemon=True).start()

    def headers(self, name):
        return [request.headers.get(name) for request in self.requests]

    def close(self):
        self._server.shutdown()
        self._server.server_close()
