"""Nodes that answer `/readyz`, calls and sessions as a test tells them to."""

import contextlib
import json
import logging
import re
import threading
from urllib.parse import urlsplit

from real_node import PATIENCE, until
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import serve

# `websockets` logs an error for each connection that a search abandons.
QUIET = logging.Logger("quiet", logging.CRITICAL)


class FakeCluster:
    """Three nodes. All report `leader` as the leader."""

    def __init__(self, leader):
        self.leader = leader
        self.thawed = threading.Event()
        self.nodes = self.a, self.b, self.c = [FakeNode(self, name) for name in "abc"]
        self.urls = [node.url for node in self.nodes]

    def close(self):
        self.thawed.set()
        for node in self.nodes:
            node.close()


class FakeNode:
    """`probes` and `calls` have the headers of requests. A call to `/held` is answered when the cluster thaws."""

    def __init__(self, cluster, name):
        self.name, self._cluster = name, cluster
        self.probes, self.calls, self.sessions = [], [], []
        self.readiness, self.refuses_sessions, self.refused_count, self._is_frozen = 200, False, 0, False
        self._server = serve(self._hold, "127.0.0.1", 0, process_request=self._answer, logger=QUIET)
        self.url = f"127.0.0.1:{self._server.socket.getsockname()[1]}"
        self._thread = threading.Thread(target=self._server.serve_forever)
        self._thread.start()

    def freeze(self):
        """The node accepts connections, and answers nothing."""
        self._is_frozen = True
        for session in self.sessions:
            session.socket.protocol.recv_frame = lambda _: None

    def session(self, index=0):
        """Waits for a session, counted from 0."""
        return until(lambda: self.sessions[index:])[0]

    def close(self):
        self._server.shutdown()
        self._thread.join(PATIENCE)

    def _answer(self, socket, request):
        if "upgrade" in request.headers:
            self.refused_count += self.refuses_sessions
            return socket.respond(503, "") if self.refuses_sessions else None
        is_probe, leader = request.path == "/readyz", self._cluster.leader
        response = socket.respond(self.readiness if is_probe else 200, "{}")
        response.headers.update({"orc-node": self.name, **({"orc-leader": leader} if leader else {})})
        (self.probes if is_probe else self.calls).append(request.headers)
        if self._is_frozen or request.path.endswith("/held"):
            self._cluster.thawed.wait(PATIENCE)
        return response

    def _hold(self, socket):
        with contextlib.suppress(ConnectionClosed):
            session = Session(socket, json.loads(socket.recv(PATIENCE)))
            name = f"{self.name}{len(self.sessions) + 1}"
            session.send("welcome", node=self.name, session=name, heartbeatInterval=60_000)
            self.sessions.append(session)
            for frame in socket:
                session.received += map(json.loads, frame.split("\n"))
            session.was_left = True


class Session:
    def __init__(self, socket, hello):
        self.socket, self.hello = socket, hello
        # The conformance suite checks the random name of the process.
        self.query = re.sub(r"^process=\w+&?", "", urlsplit(socket.request.path).query)
        self.received, self.was_left = [], False

    def send(self, type, **fields):
        self.socket.send(json.dumps({"type": type, **fields}))

    def messages(self, type):
        return [message for message in self.received if message["type"] == type]
