"""A node that lets a test send and receive each message of a worker's sessions."""

import json
import queue
import threading

from real_node import PATIENCE
from websockets.sync.server import serve

from orc import OrcError, Worker


class Session:
    """The node's end of one WebSocket."""

    def __init__(self, socket):
        self.socket, self.headers, self._received = socket, socket.request.headers, []
        self.hello = self.receive()

    def send(self, type, **fields):
        self.socket.send(json.dumps({"type": type, **fields}))

    def welcome(self, interval=15_000):
        self.send("welcome", heartbeatInterval=interval, time=1000)
        return self

    def receive(self):
        while not self._received:
            self._received = [json.loads(line) for line in self.socket.recv(PATIENCE).split("\n")]
        return self._received.pop(0)

    def sync(self):
        """Returns once the worker has handled all earlier messages, and checks that it had nothing else to send."""
        self.send("message", messageId="sync", messageType="ping", payload=None, replyBefore=10**9)
        assert self.receive() == {"type": "reply", "messageId": "sync", "payload": None}


class MockCluster:
    """Runs a worker in a thread, and hands its sessions to the test."""

    def __init__(self):
        self._sockets, self._ended, self.errors = queue.SimpleQueue(), threading.Event(), []
        self.refusals, self.refusal_body = [], "no"
        self._server = serve(self._hold, "127.0.0.1", 0, process_request=self._refuse)
        self.url = f"127.0.0.1:{self._server.socket.getsockname()[1]}"
        self._threads = [threading.Thread(target=self._server.serve_forever)]
        self._threads[0].start()

    def _refuse(self, socket, _request):
        return socket.respond(self.refusals.pop(0), self.refusal_body) if self.refusals else None

    def _hold(self, socket):
        self._sockets.put(socket)
        self._ended.wait()

    def start(self, *tasks, **settings):
        def work():
            try:
                self.worker.run()
            except OrcError as error:
                self.errors.append(error.code)

        self.worker = Worker(tasks, **{"nodes": self.url, "drain_timeout": 0, "slots": 2, **settings})
        self._threads.append(threading.Thread(target=work))
        self._threads[-1].start()
        return self.accept()

    def accept(self):
        return Session(self._sockets.get(timeout=PATIENCE))

    def close(self):
        self.worker.stop()
        self._ended.set()
        self._server.shutdown()
        for thread in self._threads:
            thread.join(PATIENCE)
