"""A parser for server-sent events (WHATWG HTML 9.2). Its input may be split at any byte."""

from __future__ import annotations

from typing import NamedTuple

from .._errors import OrcError

# A page of a log has up to 4 MiB of text, which escapes can make longer.
BYTES_MAX = 32 << 20


class Frame(NamedTuple):
    """One event of a stream. Without `data`, it only reports that the node has sent everything up to `id`."""

    id: str
    event: str
    data: bytes


class Parser:
    """The state between the chunks of one connection."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._after_return = False
        self._id = self._event = ""
        self._data = bytearray()

    def push(self, chunk: bytes) -> list[Frame]:
        """Returns the frames that this chunk completes."""
        continues_break = self._after_return and chunk.startswith(b"\n")
        self._after_return = chunk.endswith(b"\r")
        frames = []
        for piece in chunk[continues_break:].splitlines(keepends=True):
            self._line += piece
            if piece.endswith((b"\n", b"\r")) and (frame := self._end_line()):
                frames.append(frame)
        if len(self._line) + len(self._data) > BYTES_MAX:
            raise OrcError("DECODE", f"an event of the stream has more than {BYTES_MAX} bytes")
        return frames

    def _end_line(self) -> Frame | None:
        line, self._line = self._line.rstrip(b"\r\n"), bytearray()
        if not line:
            frame = Frame(self._id, self._event, bytes(self._data[:-1]))
            self._id, self._event, self._data = "", "", bytearray()
            return frame if frame.id or frame.data else None
        name, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if name == b"data":
            self._data += value + b"\n"
        elif name == b"id":
            self._id = value.decode(errors="replace")
        elif name == b"event":
            self._event = value.decode(errors="replace")
        return None
