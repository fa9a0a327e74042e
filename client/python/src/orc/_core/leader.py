"""Finds the leader among the addresses of a client. No other address is contacted, whatever a node reports."""

from __future__ import annotations

import contextlib
import math
import ssl
import string
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPSConnection
from urllib.parse import quote, urlsplit

from .. import __version__
from .nodes import Node, Nodes

SEARCH_TIMEOUT = 0.5
SEARCH_PAUSE_MIN = 1.0
SEARCH_PAUSE_MAX = 30.0


@dataclass(frozen=True)
class Probe:
    """The answer of one address to `GET /readyz`."""

    position: int
    is_ready: bool = False
    is_leader: bool = False
    name: str | None = None


class LeaderFinder:
    """Makes the leader the preferred node of a client. Several threads may use it."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._lock = threading.Lock()
        self._reported = ""
        self._search_count = 0
        self._searched_at = -math.inf

    def notice(self, headers: Mapping[str, str]) -> None:
        """Starts a search in the background if an answer is from a follower."""
        leader = headers.get("orc-leader")
        if leader and leader != headers.get("orc-node") and self._claim_search(leader):
            self._search()

    def _claim_search(self, leader: str) -> bool:
        """The pauses grow, because the leader may have none of the addresses. Each is longer than a search."""
        # A forked process may have inherited the lock while it was held.
        if not self._lock.acquire(blocking=False):
            return False
        try:
            if leader != self._reported:
                self._reported, self._search_count = leader, 0
            doublings = min(max(self._search_count - 1, 0), 10)
            if time.monotonic() < self._searched_at + min(SEARCH_PAUSE_MIN * 2**doublings, SEARCH_PAUSE_MAX):
                return False
            self._searched_at = time.monotonic()
            self._search_count += 1
            return True
        finally:
            self._lock.release()

    def _search(self) -> None:
        deadline, first = time.monotonic() + SEARCH_TIMEOUT, threading.Lock()

        def report(probe: Probe) -> None:
            if probe.is_leader and time.monotonic() < deadline and first.acquire(blocking=False):
                self._nodes.preferred = probe.position

        probe_all(self._nodes, report)


def probe_all(nodes: Nodes, report: Callable[[Probe], None]) -> None:
    """Probes all addresses at once, without waiting. The caller ignores reports after `SEARCH_TIMEOUT`.

    Daemon threads serve both clients and the worker, and unlike tasks they may outlive an event loop.
    """

    def run(position: int) -> None:
        report(_probe(nodes, position))

    for position in range(len(nodes)):
        with contextlib.suppress(RuntimeError):  # The process is ending, or has too many threads.
            threading.Thread(target=run, args=(position,), name="orc-search", daemon=True).start()


def _probe(nodes: Nodes, position: int) -> Probe:
    try:
        status, headers = _get_readiness(nodes[position], nodes.tls)
    except (HTTPException, OSError, ValueError):
        return Probe(position)
    is_ready, name = status == 200, headers.get("orc-node")
    return Probe(position, is_ready, is_ready and bool(name) and name == headers.get("orc-leader"), name)


def _get_readiness(node: Node, tls: ssl.SSLContext) -> tuple[int, HTTPMessage]:
    """Uses the standard library, because a worker does not import `httpx`."""
    url, headers = urlsplit(node.url), {"user-agent": f"orc-python/{__version__}"}
    if node.login:
        # The proxy at this address lets no request pass without its login.
        headers["authorization"] = f"Basic {node.login}"
    connect = partial(HTTPSConnection, context=tls) if node.uses_tls else partial(HTTPConnection)
    with contextlib.closing(connect(url.netloc, timeout=SEARCH_TIMEOUT)) as connection:
        connection.request("GET", quote(f"{url.path}/readyz", safe=string.punctuation), headers=headers)
        with connection.getresponse() as response:
            return response.status, response.headers
