"""The two kinds of stream behind one interface: a scenario writes values, and reads them back through a driver."""

from abc import ABC, abstractmethod
from collections.abc import Iterable

from driver_process import Client, Line
from nodes import Cluster


class Stream(ABC):
    _client: Client
    _unread: int

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = name

    def open(self, client: Client, count: int) -> None:
        """Lets the driver follow the next `count` values."""
        since = self._cluster.call("GET", "/events?limit=1")["lastSeq"]
        self._client, self._unread = client, count
        client.write({**self._request(), "since": since, "count": count})

    def write(self, values: Iterable[object]) -> None:
        for value in values:
            self._write(value)

    def read(self, count: int) -> list[object]:
        self._unread -= count
        return [self._value_of(item) for item in self._client.items(count)]

    def read_rest(self) -> list[object]:
        values = self.read(self._unread)
        self._client.result()
        return values

    @abstractmethod
    def _request(self) -> Line: ...

    @abstractmethod
    def _write(self, value: object) -> None: ...

    @abstractmethod
    def _value_of(self, item: Line) -> object: ...


class EventStream(Stream):
    def _request(self) -> Line:
        return {"op": "events", "types": ["unused.type", f"{self._name}.*"]}

    def _write(self, value: object) -> None:
        self._cluster.call("POST", "/events", {"type": f"{self._name}.written", "data": [value]})

    def _value_of(self, item: Line) -> object:
        assert item["type"] == f"{self._name}.written", item
        return item["data"]["data"][0]


class WatchStream(Stream):
    def _request(self) -> Line:
        return {"op": "watch", "pattern": f"{self._name}.*"}

    def _write(self, value: object) -> None:
        self._cluster.call("PUT", f"/state/keys/{self._name}.a%2Fb", {"value": value})

    def _value_of(self, item: Line) -> object:
        assert item["key"] == f"{self._name}.a/b", item
        return item["value"]
