"""Runs a scenario for all libraries at the same time, each in a thread, so that they share its waits and faults."""

import itertools
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

from driver_process import Client
from nodes import Cluster, Node
from proxy import Proxy
from worker import SLOTS, Worker

T = TypeVar("T")


class Scenario:
    """One library's part in a scenario. Its workers and proxies end with it."""

    def __init__(self, library: "Library", rendezvous: "Rendezvous", cleanup: ExitStack) -> None:
        # Unique in the whole suite, and valid as a key, an action, a workflow, an event type and a component id.
        self.name = f"{library.driver}-{next(library.numbers)}"
        self.folder = library.folder / self.name
        self.folder.mkdir()
        self._library = library
        self._rendezvous = rendezvous
        self._cleanup = cleanup

    def connect(self, nodes: Sequence[str], **settings: object) -> Client:
        """Replaces the library's client. `settings` are further fields of `connect`."""
        client = self._library.client()
        client.call("connect", nodes=nodes, **settings)
        return client

    def stop_client_afterwards(self) -> None:
        """For a scenario that leaves calls running."""
        self._cleanup.callback(self._library.stop_client)

    def worker(self, cluster: Cluster, nodes: Sequence[str] = (), slots: int = SLOTS, **variables: str) -> Worker:
        """Starts a worker at `nodes`, by default at all nodes of the cluster."""
        variables["ORC_ADDR"] = ",".join(nodes or cluster.urls)
        worker = Worker(self._library.driver, self.name, cluster, self.folder, variables, slots)
        self._cleanup.callback(worker.kill)
        return worker

    def proxy(self, node: Node) -> Proxy:
        proxy = Proxy(node)
        self._cleanup.callback(proxy.close)
        return proxy

    def together(self, action: Callable[[], T]) -> T:
        """Waits until all libraries have come this far, then runs `action` once. All get its result."""
        return self._rendezvous.meet(action)


class Library:
    """Keeps a driver in client mode from one scenario to the next, because starting it takes longer than most."""

    def __init__(self, driver: str, folder: Path) -> None:
        self.driver = driver
        self.folder = folder
        self.numbers = itertools.count(1)
        self._client: Client | None = None

    def client(self) -> Client:
        self._client = self._client or Client(self.driver, self.folder / f"{self.driver}.log")
        return self._client

    def stop_client(self) -> None:
        if self._client:
            self._client.kill()
        self._client = None


class Rendezvous:
    """A barrier that threads can leave, so that a library that fails does not block the others."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._waiting = 0
        self._outcome: Future[Any] = Future()
        self._changed = threading.Condition()

    def meet(self, action: Callable[[], T]) -> T:
        with self._changed:
            outcome: Future[T] = self._outcome
            self._waiting += 1
            self._changed.wait_for(lambda: outcome.done() or self._waiting == self._count)
            if not outcome.done():
                self._waiting, self._outcome = 0, Future()
                try:
                    outcome.set_result(action())
                except Exception as error:  # noqa: BLE001 (each waiting thread raises it again)
                    outcome.set_exception(error)
                self._changed.notify_all()
        return outcome.result()

    def leave(self) -> None:
        with self._changed:
            self._count -= 1
            self._changed.notify_all()


def play(steps: Callable[[Scenario], object], libraries: Sequence[Library]) -> dict[str, BaseException]:
    """Waits for all libraries, and returns the error of each driver that failed."""
    rendezvous = Rendezvous(len(libraries))

    def play_for(library: Library) -> None:
        with ExitStack() as cleanup:
            cleanup.callback(rendezvous.leave)
            try:
                steps(Scenario(library, rendezvous, cleanup))
            except BaseException:
                # The driver may still be busy with a call.
                library.stop_client()
                raise

    with ThreadPoolExecutor(len(libraries)) as threads:
        outcomes = {library.driver: threads.submit(play_for, library) for library in libraries}
    return {driver: error for driver, outcome in outcomes.items() if (error := outcome.exception())}
