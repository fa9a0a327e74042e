"""A driver in worker mode, and the tasks that a scenario gives to it."""

import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from driver_process import DriverProcess
from nodes import Cluster
from processes import until

SLOTS = 2


class Worker(DriverProcess):
    def __init__(
        self, driver: str, name: str, cluster: Cluster, folder: Path, variables: Mapping[str, str], slots: int
    ) -> None:
        super().__init__(driver, ["worker", name, str(slots)], folder / "worker.log", variables)
        self.id = name
        self.labels = {"worker": name}
        self._cluster = cluster
        self._folder = folder

    def schedule(self, action: str, payload: object, **fields: object) -> "Task":
        """Schedules a task that only this worker can take. By default, the task has one attempt."""
        task = {"name": action, "action": action, "payload": payload, "labels": self.labels, "retry": {"limit": 1}}
        return Task(self._cluster, self._cluster.call("POST", "/tasks", task | fields)["taskId"])

    def run(self, action: str, payload: object, **fields: object) -> Any:
        """Returns the task once it has ended."""
        self.await_status("connected")
        return self.schedule(action, payload, **fields).wait()

    def hold(self, **fields: object) -> "HeldTask":
        """Returns a task whose handler has started, and keeps running until it is released."""
        self.await_status("connected")
        gate = self._folder / str(uuid.uuid4())
        task = self.schedule("hold", {"until": str(gate)}, **fields)
        self.expect("started", task.id)
        return HeldTask(self._cluster, task.id, self, gate)

    def expect(self, kind: str, task_id: str) -> None:
        line = self.read()
        if line != {kind: task_id}:
            raise AssertionError(f"expected that {task_id} is {kind}, but the driver wrote {line}")

    def await_status(self, status: str) -> None:
        def find() -> Any:
            self.check_running()
            components = self._cluster.call("GET", f"/components?status={status}")["items"]
            return next((each for each in components if each["id"] == self.id), None)

        labels = until(f"{self.id} to be {status}", find)["labels"]
        assert labels.get("worker") == self.id, f"the driver must give its worker the label worker={self.id}"

    def events(self, kind: str) -> list[Any]:
        events: list[Any] = self._cluster.call("GET", f"/events?component={self.id}&types={kind}")["items"]
        return events


@dataclass(frozen=True)
class Task:
    cluster: Cluster
    id: str

    def get(self) -> Any:
        return self.cluster.call("GET", f"/tasks/{self.id}")

    def wait(self) -> Any:
        until(f"{self.id} to end", lambda: self.cluster.call("GET", f"/tasks/{self.id}/wait?timeout=1000")["endedAt"])
        return self.get()

    def outcome(self) -> tuple[str, object, int]:
        """Waits for the end. Returns the status, the output or the error code, and the number of attempts."""
        task = self.wait()
        result = task["error"]["code"] if task["error"] else task.get("output")
        return task["status"], result, task["attempts"]


@dataclass(frozen=True)
class HeldTask(Task):
    worker: Worker
    gate: Path

    def release(self) -> None:
        """Lets the handler return."""
        self.gate.touch()
        self.worker.expect("released", self.id)


# The outcome of a held task that was neither lost nor repeated.
COMPLETED_ONCE = ("completed", "released", 1)
