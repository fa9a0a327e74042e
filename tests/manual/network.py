"""A mock HTTP service and a minimal WebSocket client."""

import socket
import struct
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pages import require
from sandbox import POLL_SECONDS, TIMEOUT_SECONDS, Sandbox

TEXT, BINARY, CLOSE = 1, 2, 8


def start_mock_service(sandbox: Sandbox, address: str = "127.0.0.1") -> list[str]:
    """Stands in for the service on port 9000 of the examples. The returned list collects the request headers."""
    requests: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("content-length", "0")))
            requests.append(str(self.headers))
            self.send_response_only(200)
            self.send_header("content-length", "0")
            self.end_headers()

        do_POST = do_GET

    server = sandbox.cleanup.enter_context(ThreadingHTTPServer((address, 0), Handler))
    threading.Thread(target=server.serve_forever, args=[POLL_SECONDS]).start()
    sandbox.cleanup.callback(server.shutdown)
    for host in ("localhost", "127.0.0.1"):
        sandbox.addresses[f"{host}:9000"] = f"{address}:{server.server_port}"
    return requests


def websocket_exchange(sandbox: Sandbox, path: str, opcode: int, message: str) -> str:
    """Sends one message of less than 64 KiB to the first node, and returns the first reply."""
    with socket.create_connection(("127.0.0.1", sandbox.port), TIMEOUT_SECONDS) as node, node.makefile("rb") as reader:
        node.sendall(
            f"GET /api/v1{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n".encode()
        )
        status = reader.readline()
        require(b" 101 " in status, f"the upgrade of {path} failed: {status!r}")
        while reader.readline().strip():
            pass
        payload = message.encode()
        size = bytes([0x80 | len(payload)]) if len(payload) < 126 else struct.pack("!BH", 0x80 | 126, len(payload))
        # A masking key of four zeros leaves the payload unchanged.
        node.sendall(bytes([0x80 | opcode]) + size + bytes(4) + payload)
        while True:
            head, length = reader.read(2)
            reply = reader.read(int.from_bytes(reader.read(2)) if length == 126 else length)
            require(head & 0x0F != CLOSE, f"the node closed the WebSocket: {reply!r}")
            if head & 0x0F == opcode:
                return reply.decode()
