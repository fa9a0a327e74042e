"""Decides when a worker leaves its session for the leader."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass

from .._core.leader import SEARCH_PAUSE_MAX, SEARCH_TIMEOUT, Probe, probe_all
from .._core.nodes import Nodes
from .link import Link

PING_AFTER = 1.0
# Less than `PING_AFTER`, or the time since a prompt pong would count as silence.
PONG_TIMEOUT = 0.5
SEARCH_PAUSE_MIN = 0.25


@dataclass(frozen=True)
class WatchedSession:
    """A session that has received its `welcome`."""

    link: Link
    position: int
    node: str | None
    """The name of the session's node."""
    prefers_to_stay: Callable[[], bool]
    """Whether a move would harm work in flight."""
    stay_until: float
    """Before this time, only a node that is not ready is left."""


class LeaderWatch:
    """Searches while the node of one session is a follower, or is silent. To move, it ends the session."""

    def __init__(self, nodes: Nodes, session: WatchedSession) -> None:
        self.destination: Probe | None = None
        self._nodes = nodes
        self._session = session
        self._wake = asyncio.Event()
        self._has_new_reason = False
        self._is_at_follower = False
        self._is_silent = False
        self._tasks = [asyncio.create_task(self._search_when_needed()), asyncio.create_task(self._watch_silence())]

    def on_not_leader(self) -> None:
        """Handles `not_leader`."""
        self._is_at_follower = True
        self._search_now()

    def stop(self) -> None:
        """Called at the end of the session."""
        for task in self._tasks:
            task.cancel()

    def _search_now(self) -> None:
        self._has_new_reason = True
        self._wake.set()

    async def _search_when_needed(self) -> None:
        pause = SEARCH_PAUSE_MIN
        while self.destination is None:
            timer = asyncio.get_running_loop().call_later(pause, self._wake.set)
            try:
                await self._wake.wait()
            finally:
                timer.cancel()
            self._wake.clear()
            pause = SEARCH_PAUSE_MIN if self._has_new_reason else min(2 * pause, SEARCH_PAUSE_MAX)
            self._has_new_reason = False
            if self._is_at_follower or self._is_silent:
                await self._search()
        await self._session.link.leave()

    async def _search(self) -> None:
        session = self._session
        leader, is_own_unready = await find_leader(self._nodes, session.position if self._is_reluctant() else None)
        if leader is None:
            return
        # Two addresses may lead to the same node.
        is_elsewhere = leader.position != session.position and leader.name != session.node
        is_postponed = is_elsewhere and not session.prefers_to_stay()
        if is_elsewhere and (is_own_unready or not self._is_reluctant()):
            self.destination = leader
        elif not is_postponed and not self._has_new_reason:
            self._is_at_follower = False

    def _is_reluctant(self) -> bool:
        return self._session.prefers_to_stay() or time.monotonic() < self._session.stay_until

    async def _watch_silence(self) -> None:
        """A frozen leader sends no `not_leader`."""
        link = self._session.link
        while True:
            if link.silence < PING_AFTER:
                self._is_silent = False
                await asyncio.sleep(PING_AFTER - link.silence)
                continue
            link.ping()
            await asyncio.sleep(PONG_TIMEOUT)
            if link.silence >= PING_AFTER and not self._is_silent:
                self._is_silent = True
                self._search_now()


async def find_leader(nodes: Nodes, awaited: int | None = None) -> tuple[Probe | None, bool]:
    """Returns the leader, and whether the position `awaited` failed to answer with 200."""
    loop = asyncio.get_running_loop()
    probes: asyncio.Queue[Probe | None] = asyncio.Queue()

    def report(probe: Probe) -> None:
        with contextlib.suppress(RuntimeError):  # The loop is closed already.
            loop.call_soon_threadsafe(probes.put_nowait, probe)

    probe_all(nodes, report)
    timer = loop.call_later(SEARCH_TIMEOUT, probes.put_nowait, None)
    leader, answers = None, dict[int, Probe]()
    try:
        while len(answers) < len(nodes) and (probe := await probes.get()):
            answers[probe.position] = probe
            if leader is None and probe.is_leader:
                leader, nodes.preferred = probe, probe.position
            if leader and (awaited is None or awaited in answers):
                break
    finally:
        timer.cancel()
    return leader, awaited is not None and not answers.get(awaited, Probe(awaited)).is_ready
