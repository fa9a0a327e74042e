"""The main loop of a worker. It opens one session after another, until it is drained, superseded or refused."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Mapping
from typing import Any
from uuid import uuid4

from .._core.leader import Probe
from .._core.nodes import logger
from .._errors import OrcError, from_problem
from .._values import present
from .attempts import Attempts
from .blocking import warn_of_blocks
from .capture import standard_streams
from .channel import Channel
from .leader_watch import LeaderWatch, WatchedSession, find_leader
from .link import Link, broken
from .messages import DurableMessages, Messages
from .outbox import Outbox, encode
from .runner import Runner
from .settings import Settings

WELCOME_TIMEOUT = 5.0
BYE_TIMEOUT = 15.0
DRAIN_CHECK_INTERVAL = 0.05
# A shorter session counts as a failure, so the worker backs off if nodes keep closing its sessions.
SESSION_MIN = 1.0
# An election is shorter than this, and deserves no warning.
OUTAGE_WARNING_FIRST = 3.0
OUTAGE_WARNING_INTERVAL = 60.0
# After a failed move to the leader, a node that is ready is not left for this long.
MOVE_PAUSE = 30.0


class Runtime:
    """One execution of a worker, bound to the running event loop."""

    def __init__(self, settings: Settings) -> None:
        self.stop_requested = asyncio.Event()
        self.connected: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.last_failure = broken("no node has answered")
        self._settings = settings
        self._outbox = Outbox()
        self._channel = Channel(settings.nodes)
        self._runner = Runner(settings.encoder, settings.captures_output, self._channel, self.stop_requested)
        self._attempts = Attempts(settings, self._runner, self._outbox, self.stop_requested.set)
        self._messages = Messages(settings.messages, self._runner, self._outbox)
        self._durable = DurableMessages(self._messages, self._outbox)
        self._session_began: float | None = None
        # The name by which the cluster recognises this worker after a break. Nodes of 0.3.0 use the last session.
        self._process = uuid4().hex
        self._last_session: str | None = None
        # The watch of the last session. Its `destination` is the leader for which that session was left.
        self._leader_watch: LeaderWatch | None = None
        self._stay_until = 0.0
        self._session_timeout = math.inf
        # The time of the cluster minus the monotonic clock. Deadlines then hold even if the wall clock is wrong.
        self._clock_offset = 0.0
        self._was_delayed = False

    async def run(self) -> None:
        """Returns when the worker is drained."""
        with standard_streams.replaced() if self._settings.captures_output else contextlib.nullcontext():
            await self._run()

    async def _run(self) -> None:
        watch = warn_of_blocks(lambda: min(self._session_timeout, self._attempts.heartbeat_timeout()))
        parts = [asyncio.create_task(part) for part in (self._hold_sessions(), self._drain(), watch)]
        try:
            done, _ = await asyncio.wait(parts, return_when=asyncio.FIRST_COMPLETED)
            ended = done.pop()
            if self._attempts.failure:
                raise self._attempts.failure from ended.exception()
            ended.result()
        finally:
            for part in parts:
                part.cancel()
            await asyncio.gather(*parts, return_exceptions=True)
            self._attempts.abandon_all()
            self._durable.begin_session()
            try:
                await self._runner.close(self._settings.cancel_grace)
            finally:
                await self._channel.close()

    async def _hold_sessions(self) -> None:
        nodes, failure_count, warn_at = self._settings.nodes, 0, time.monotonic() + OUTAGE_WARNING_FIRST
        position = await self._leader_or(0)
        while True:
            try:
                await self._session(position % len(nodes))
                return
            except OrcError as error:
                # The refusal of a proxy that has worked is an outage.
                is_from_proxy = error.status == 426 or error.code == f"HTTP_{error.status}"
                # The end of a token stops no attempt, and the token file may get a new one meanwhile.
                awaits_token = error.status == 401 and self._attempts.has_running()
                if not (error.retryable or awaits_token or (is_from_proxy and self.connected.done())):
                    raise
                self.last_failure = error
            began, self._session_began, now = self._session_began, None, time.monotonic()
            if began is not None and (leader := self._destination):
                logger.info("worker %s moves to the leader %s", self._settings.id, leader.name)
                position, failure_count, warn_at = leader.position, 0, now + OUTAGE_WARNING_FIRST
                continue
            if began is not None and now - began > SESSION_MIN:
                failure_count, warn_at = 0, now + OUTAGE_WARNING_FIRST
            else:
                failure_count += 1
            if now >= warn_at:
                warn_at = now + OUTAGE_WARNING_INTERVAL
                logger.warning("the worker has no session and keeps trying: %s", self.last_failure)
            await asyncio.sleep(nodes.pause(failure_count))
            position = position + 1 if began is None else await self._leader_or(position + 1)

    async def _leader_or(self, position: int) -> int:
        if not self._settings.nodes.follows_leader:
            return position
        leader, _ = await find_leader(self._settings.nodes)
        return leader.position if leader else position

    @property
    def _destination(self) -> Probe | None:
        return self._leader_watch.destination if self._leader_watch else None

    async def _session(self, position: int) -> None:
        """Returns if the node has drained the worker. Any other end is an error."""
        name = self._settings.nodes[position].name
        address = name.chosen
        try:
            await self._serve_session(position)
        except OrcError:
            if name.may_be_shared:
                await asyncio.to_thread(name.leave, address)
            raise

    async def _serve_session(self, position: int) -> None:
        nodes = self._settings.nodes
        follow = "leader" if nodes.follows_leader else None
        query = present(process=self._process, resume=self._last_session, follow=follow)
        link, comes_back = await Link.open(nodes, nodes[position], self._settings.id, query), False
        try:
            await link.send(encode("hello", **self._settings.hello, held=self._attempts.references()))
            with link.time_limit(WELCOME_TIMEOUT):
                while (message := await link.receive()).get("type") not in ("welcome", "bye"):
                    pass
            if message["type"] == "welcome":
                self._begin_session(link, message)
                self._channel.move_to(position)
                if nodes.follows_leader:
                    self._follow_leader(link, position, message)
                while (message := await link.receive()).get("type") != "bye":
                    try:
                        self._handle(message)
                    except KeyError as field:
                        logger.warning("ignored a message `%s` without the field %s", message["type"], field)
            _raise_unless_drained(message)
        except OrcError as error:
            comes_back = error.retryable
            raise
        finally:
            if self._leader_watch:
                self._leader_watch.stop()
            await link.close(cleanly=not comes_back)

    def _begin_session(self, link: Link, welcome: Mapping[str, Any]) -> None:
        logger.info("worker %s is connected to %s", self._settings.id, welcome.get("node"))
        self._session_began, self._last_session = time.monotonic(), welcome.get("session")
        self._clock_offset = welcome.get("time", time.time() * 1000) / 1000 - self._session_began
        self._outbox.begin_session()
        self._attempts.begin_session()
        self._durable.begin_session()
        if self.stop_requested.is_set():
            self._outbox.put(encode("drain"))
        self._session_timeout = 2 * welcome["heartbeatInterval"] / 1000
        link.start_writing(self._outbox, welcome["heartbeatInterval"] / 1000)
        if not self.connected.done():
            self.connected.set_result(None)

    def _follow_leader(self, link: Link, position: int, welcome: Mapping[str, Any]) -> None:
        def prefers_to_stay() -> bool:
            # A move fails the requests that are being handled.
            return self.stop_requested.is_set() or bool(self._settings.messages)

        node = welcome.get("node")
        if self._destination and self._destination.name != node:
            self._stay_until = time.monotonic() + MOVE_PAUSE
        session = WatchedSession(link, position, node, prefers_to_stay, self._stay_until)
        self._leader_watch = LeaderWatch(self._settings.nodes, session)

    def _handle(self, message: Mapping[str, Any]) -> None:
        kind = message.get("type")
        if kind == "task":
            self._check_delay(message)
            deadline = message.get("deadline")
            self._attempts.start(message, None if deadline is None else self._time_until(deadline))
        elif kind in ("accepted", "refused"):
            self._attempts.forget(message)
        elif kind == "retry":
            self._attempts.postpone(message)
        elif kind == "cancel":
            self._attempts.cancel(message)
        elif kind == "message":
            self._messages.receive(message, self._time_until(message["replyBefore"]))
        elif kind == "durable":
            self._durable.receive(message)
        elif kind == "settled":
            self._durable.settle(message)
        elif kind == "not_leader" and self._leader_watch:
            self._leader_watch.on_not_leader()

    def _check_delay(self, order: Mapping[str, Any]) -> None:
        """The next session gets a delayed order again, with its whole time. That cannot help twice in a row."""
        is_delayed = "beginBefore" in order and self._time_until(order["beginBefore"]) < 0
        is_first, self._was_delayed = not self._was_delayed, is_delayed
        if is_delayed and is_first and not self.stop_requested.is_set():
            raise broken(f"the order of {order['taskId']} was delayed")

    def _time_until(self, cluster_ms: int) -> float:
        return cluster_ms / 1000 - self._clock_offset - time.monotonic()

    async def _drain(self) -> None:
        """Usually, the node's `bye` ends the worker first. This covers a node that is silent or unreachable."""
        await self.stop_requested.wait()
        self._outbox.put(encode("drain"))
        began = busy_at = time.monotonic()
        while True:
            now = time.monotonic()
            if self._attempts or self._messages.handling_count or self._durable.is_busy:
                busy_at = now
                if now - began >= self._settings.drain_timeout:
                    detail = f"{len(self._attempts)} attempts were not done when the drain time was over"
                    raise OrcError("DRAIN_TIMEOUT", detail, hint="raise `drain_timeout`; the cluster retries them")
            elif self._session_began is None or now >= min(busy_at + BYE_TIMEOUT, began + self._settings.drain_timeout):
                return
            await asyncio.sleep(DRAIN_CHECK_INTERVAL)


def _raise_unless_drained(bye: Mapping[str, Any]) -> None:
    reason = bye.get("reason")
    if problem := bye.get("problem"):
        raise from_problem(problem)
    if reason == "superseded":
        raise OrcError("SUPERSEDED", "another worker with the same id took over", hint="give each worker its own `id`")
    if reason != "drained":
        # After `unauthorized`, the next upgrade reads the token file again, or is refused.
        raise broken(f"the node ended the session: {reason}")
