"""A throwaway cluster for tests of workflow files, whose time can be skipped."""

from __future__ import annotations

import os
import re
import socket
import subprocess
import tempfile
import time
from datetime import datetime, timedelta

from .._api.orchestrator import OrchestratorSync
from .._errors import OrcError
from .._values import Duration, seconds

START_TIMEOUT = 60.0
LOOK_PAUSE = 0.02
# The shell becomes `orc`. A subshell stops it when stdin closes, which happens even after SIGKILL.
SCRIPT = 'exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec "$@"'


class DevCluster:
    """One node of `orc dev --ephemeral` with its built-in worker. Use it in a `with` statement.

    It starts the program that `ORC_BIN` names, or else `orc` from the `PATH`.

    Attributes:
        url: The address of the node, for workers and further clients.
        client: A blocking client.
    """

    def __init__(self) -> None:
        # `orc dev` takes the next port if this one is busy by then.
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        command = [os.environ.get("ORC_BIN") or "orc", "dev", "--ephemeral", "--port", str(port)]
        with tempfile.TemporaryFile() as log:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", SCRIPT, "sh", *command], stdin=subprocess.PIPE, stdout=log, stderr=log
            )
            self.url = self._await_url(log.fileno())
        self.client = OrchestratorSync(self.url)

    def __enter__(self) -> DevCluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def advance(self, duration: Duration, *, timeout: Duration = "5m") -> datetime:
        """Skips time from timer to timer, and waits for the tasks that run on the way. Returns the new time."""
        deadline = time.monotonic() + seconds(timeout)
        target = _time_in(self.client.request("GET", "/cluster/time")) + timedelta(seconds=seconds(duration))
        body = {"time": target.isoformat(timespec="milliseconds").replace("+00:00", "Z")}
        while "waitsFor" in (reached := self.client.request("PUT", "/cluster/time", body)):
            if time.monotonic() > deadline:
                detail = f"the time has reached {reached['time']}, and waits for {reached['waitsFor']}"
                raise OrcError("DEADLINE_EXCEEDED", detail, hint="let that work end, or raise `timeout`")
        return _time_in(reached)

    def close(self) -> None:
        """Stops the cluster, and deletes its data."""
        self.client.close()
        self._process.communicate()

    def _await_url(self, log: int) -> str:
        deadline = time.monotonic() + START_TIMEOUT
        while True:
            has_ended = self._process.poll() is not None or time.monotonic() > deadline
            output = os.pread(log, 65_536, 0).decode(errors="replace")
            # The banner follows the election of a leader.
            if (found := re.search(r"^node-1 pid \d+ (\S+) ", output, re.MULTILINE)) and "/api/v1" in output:
                return found[1]
            if has_ended:
                self._process.communicate()
                hint = "set ORC_BIN to the path of the program `orc`"
                raise OrcError("START_FAILED", f"`orc dev` did not start: {output.strip()}", hint=hint)
            time.sleep(LOOK_PAUSE)


def _time_in(answer: dict[str, str]) -> datetime:
    return datetime.fromisoformat(answer["time"].replace("Z", "+00:00"))
