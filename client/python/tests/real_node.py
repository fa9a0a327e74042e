"""Runs the program that `ORC_BIN` names as a node."""

from __future__ import annotations

import atexit
import json
import os
import socket
import subprocess
import time

import pytest

from orc import OrchestratorSync

# The longest wait for a condition, in seconds. It allows for a debug build on a busy machine.
PATIENCE = 45
SETTINGS = {
    "disk.low-percent": 0,
    "disk.low-bytes": 0,
    "disk.full-percent": 0,
    "cluster.retryDelay": "10ms",
    "cluster.workflow.retryDelay": "10ms",
    "cluster.components.redeliveryDelay": "10ms",
}


def until(condition):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition did not come true in time"
        time.sleep(0.01)
    return value


def reserve_port() -> int:
    """A node can listen on the port, but the kernel gives it to no other socket until this process ends."""
    holder = socket.socket()
    atexit.register(holder.close)
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


class RealNode:
    """With `access`, `settings` has the authority and an administrator's token for a client.

    The node founds a cluster, unless it is told to `join` another node.
    """

    def __init__(self, folder, *, access=False, number=1, join=None):
        self._program = os.environ.get("ORC_BIN") or pytest.fail("set ORC_BIN to the path of the `orc` program")
        self._folder, self._access = folder, access
        self._environment = {"ORC_CONTEXT": "none", "PATH": os.environ["PATH"]}
        self._port, self._peer_port = reserve_port(), reserve_port()
        self._role = [f"--node-id={number}", f"--join=127.0.0.1:{join._peer_port}" if join else "--bootstrap"]
        self.url = f"{'https' if access else 'http'}://127.0.0.1:{self._port}"
        self.settings = {"nodes": self.url}

    def __enter__(self):
        command = [self._program, "server", *self._role, f"--data-dir={self._folder / 'data'}"]
        command += [f"--listen=127.0.0.1:{self._port}", f"--peer-listen=127.0.0.1:{self._peer_port}"]
        command += [f"--set={name}={value}" for name, value in SETTINGS.items()]
        command += ["--access=on"] if self._access else []
        with (self._folder / "node.log").open("ab") as log:
            self._process = subprocess.Popen(command, env=self._environment, stdout=log, stderr=log)
        try:
            self._await_leader()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def restart(self):
        """Kills the node, and starts it again with its data."""
        self.__exit__()
        self.__enter__()

    def create_token(self, name, role):
        """Returns the secret of a new token. This needs `access`."""
        with OrchestratorSync(**self.settings) as admin:
            return admin.request("POST", "/access/tokens", {"name": name, "roles": [role]})["token"]

    def _await_leader(self):
        with OrchestratorSync(f"127.0.0.1:{self._port}", timeout=PATIENCE) as plain:
            if not self._access:
                plain.state.set("ready", True)
                return
            self.settings["ca"] = plain.request("GET", "/access/ca.pem").decode()
        self.settings["token"] = json.loads(until(self._create_admin_token))["token"]

    def _create_admin_token(self):
        command = [
            self._program,
            "--local",
            self._folder / "data",
            "token",
            "create",
            "admin",
            "--role=admin",
            "-ojson",
        ]
        created = subprocess.run(command, env=self._environment, capture_output=True, timeout=PATIENCE, check=False)
        return created.returncode == 0 and created.stdout
