"""A loopback proxy between a library and a node, which records requests and breaks connections.

It reads plain HTTP and WebSockets, so a request is the same to it whether or not it travels on a call channel.
"""

import contextlib
import io
import json
import socket
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from nodes import Node

TEXT_FRAME, BINARY_FRAME = 0x81, 0x82


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    # The names are in lower case.
    headers: dict[str, str]


class Proxy:
    """Each `lose_…` and `cut_…` fault happens once, and ends its connection."""

    def __init__(self, node: Node) -> None:
        self._node: Node | None = node
        self._requests: list[Request] = []
        self._links: list[Link] = []
        self._lock = threading.Lock()
        self._loses_answer = False
        self._loses_result = False
        self._cut_mark: bytes | None = None
        self._delay = (b"", 0.0, 0)
        self._reads_are_stale = False
        self._hidden: tuple[str, ...] = ()
        self._own_answer: bytes | None = None
        self.fault_count = 0
        # The most connections that were open at the same time.
        self.connection_peak = 0
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def requests(self, method: str, part: str = "") -> list[Request]:
        """The requests so far whose target contains `part`."""
        return [request for request in self._requests if request.method == method and part in request.target]

    def lose_next_answer(self) -> None:
        """Forwards the next write, and drops the node's answer."""
        self._loses_answer = True

    def lose_next_result(self) -> None:
        """Drops the next `complete` message of a worker, which the node therefore never receives."""
        self._loses_result = True

    def cut_before(self, text: str) -> None:
        """Forwards the node's bytes only up to `text`."""
        self._cut_mark = text.encode()

    def delay(self, text: str, seconds: float, count: int = 1) -> None:
        """Holds back the node's bytes for a time, the next `count` times that they contain `text`."""
        self._delay = (text.encode(), seconds, count)

    def go_silent(self) -> None:
        """Drops all bytes of the open connections, without closing them."""
        with self._lock:
            for link in self._links:
                link.is_silent = True

    def make_reads_stale(self) -> None:
        """Adds `consistency=stale` to reads of state keys."""
        self._reads_are_stale = True

    def hide(self, *paths: str) -> None:
        """Makes the node answer 404 at these paths."""
        self._hidden = paths

    def answer_itself(self, answer: bytes) -> None:
        """Breaks all connections. Until the next `point_to`, each request gets these bytes."""
        self.point_to(self._node, answer)

    def point_to(self, node: Node | None, own_answer: bytes | None = None) -> None:
        """Breaks all connections. New ones go to `node`, or break at once if it is `None`."""
        with self._lock:
            self._node, self._own_answer = node, own_answer
            while self._links:
                self._links.pop().close()

    def close(self) -> None:
        self.point_to(None)
        close(self._listener)

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                self._connect(self._listener.accept()[0])

    def _connect(self, library: socket.socket) -> None:
        with self._lock:
            node = socket.socket()
            link = Link(library, node)
            if self._node is None or node.connect_ex(("127.0.0.1", self._node.port)) != 0:
                link.close()
                return
            self._links.append(link)
            self._links = [each for each in self._links if each.node.fileno() != -1]
            self.connection_peak = max(self.connection_peak, len(self._links))
        for forward in (self._forward_requests, self._forward_answers):
            threading.Thread(target=link.run, args=[forward], daemon=True).start()

    def _forward_requests(self, link: "Link") -> None:
        with link.library.makefile("rb") as stream:
            while first := stream.read(1):
                # A request begins with its method. No frame without extensions begins with a letter.
                data = (
                    self._pass_http(link, first, stream) if first.isalpha() else self._pass_frame(link, first, stream)
                )
                if data is None:
                    self.fault_count += 1
                    return
                if answer := self._own_answer:
                    link.library.sendall(answer)
                    return
                if not link.is_silent:
                    link.node.sendall(data)

    def _pass_http(self, link: "Link", first: bytes, stream: io.BufferedIOBase) -> bytes:
        method, target, version = (first + stream.readline()).decode().split()
        lines = []
        while (line := stream.readline()).strip():
            lines.append(line)
        fields = (line.decode("latin-1").split(":", 1) for line in lines)
        request = self._inspect(link, Request(method, target, {name.lower(): text.strip() for name, text in fields}))
        body = stream.read(int(request.headers.get("content-length", 0)))
        return b"".join([f"{method} {request.target} {version}\r\n".encode(), *lines, b"\r\n", body])

    def _pass_frame(self, link: "Link", first: bytes, stream: io.BufferedIOBase) -> bytes | None:
        payload = read_payload(stream)
        if first[0] == TEXT_FRAME and self._loses_result and b'"complete"' in payload:
            self._loses_result = False
            return None
        if first[0] == BINARY_FRAME:
            line, separator, body = payload.partition(b"\n")
            call = json.loads(line)
            request = self._inspect(link, Request(call["method"], call["target"], dict(call.get("headers", []))))
            payload = json.dumps(call | {"target": request.target}).encode() + separator + body
        return first + write_payload(payload)

    def _inspect(self, link: "Link", request: Request) -> Request:
        self._requests.append(request)
        if request.target.partition("?")[0] in self._hidden:
            return replace(request, target="/api/v1/hidden")
        if request.method != "GET" and self._loses_answer:
            self._loses_answer, link.loses_answer = False, True
        if request.method == "GET" and self._reads_are_stale and "/state/keys/" in request.target:
            return replace(request, target=f"{request.target.partition('?')[0]}?consistency=stale")
        return request

    def _forward_answers(self, link: "Link") -> None:
        while data := link.node.recv(1 << 20):
            if link.loses_answer:
                self.fault_count += 1
                return
            mark, seconds, count = self._delay
            if count and mark in data:
                self._delay = (mark, seconds, count - 1)
                self.fault_count += 1
                time.sleep(seconds)
            if self._cut_mark and self._cut_mark in data:
                data, self._cut_mark = data.partition(self._cut_mark)[0], None
                self.fault_count += 1
                link.library.sendall(data)
                return
            if not link.is_silent:
                link.library.sendall(data)


@dataclass
class Link:
    """The two sockets of one connection."""

    library: socket.socket
    node: socket.socket
    loses_answer: bool = False
    is_silent: bool = False

    def run(self, forward: Callable[["Link"], None]) -> None:
        """Forwards one direction. When it ends, so does the other."""
        try:
            with contextlib.suppress(OSError, EOFError):
                forward(self)
        finally:
            self.close()

    def close(self) -> None:
        close(self.library)
        close(self.node)


def close(connection: socket.socket) -> None:
    # Only `shutdown` wakes a thread that is reading from the socket.
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
    connection.close()


def read_payload(stream: io.BufferedIOBase) -> bytes:
    """Reads a client's WebSocket frame from its second byte on (RFC 6455, 5.2)."""

    def read(count: int) -> bytes:
        data = stream.read(count)
        if len(data) < count:
            raise EOFError
        return data

    length = read(1)[0] & 0x7F
    if length >= 126:
        length = int.from_bytes(read(2 if length == 126 else 8))
    mask = read(4)
    return bytes(byte ^ mask[place % 4] for place, byte in enumerate(read(length)))


def write_payload(payload: bytes) -> bytes:
    """The reverse of `read_payload`. A mask of zeros leaves the payload as it is."""
    if len(payload) < 126:
        length = bytes([0x80 | len(payload)])
    elif len(payload) < 1 << 16:
        length = b"\xfe" + len(payload).to_bytes(2)
    else:
        length = b"\xff" + len(payload).to_bytes(8)
    return length + bytes(4) + payload
