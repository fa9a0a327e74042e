"""Reads, writes and watches state keys, and keeps snapshots of them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from .._core.connection import Call
from .._core.feed import Feed
from .._core.modes import Api, Items, Mode, operation, stream
from .._core.nodes import path
from .._errors import OrcError
from .._values import Duration, milliseconds, present
from ..views import Event, KeyDifference, Snapshot, StateChange, StateEntry, StateVersion
from .events import last_seq
from .reading import follow_events, pages


class State(Api[Mode]):
    """Keys with JSON values and versions.

    A write with `if_version` fails with `STATE_VERSION_CONFLICT` unless the key is at that version. Version 0 means
    that the key has no value.
    """

    @property
    def snapshots(self) -> Snapshots[Mode]:
        """The snapshots of all keys."""
        return Snapshots(self._connection)

    @operation
    async def get(self, key: str) -> StateEntry | None:
        """Returns a key with its value and version, or `None` if it has no value."""
        try:
            return StateEntry.parse(await self._connection.get(path("/state/keys/{}", key)))
        except OrcError as error:
            if error.code == "NOT_FOUND":
                return None
            raise

    @operation
    async def set(
        self,
        key: str,
        value: Any,
        *,
        if_version: int | None = None,
        ttl: Duration | None = None,
        idempotency_key: str | None = None,
    ) -> StateEntry:
        """Writes a key. After `ttl`, the cluster deletes it."""
        body, headers = {"value": value, **present(ttl=milliseconds(ttl))}, version_condition(if_version)
        call = Call("PUT", path("/state/keys/{}", key), body, headers=headers, idempotency_key=idempotency_key)
        return StateEntry.parse(await self._connection.call(call))

    @operation
    async def delete(self, key: str, *, if_version: int | None = None) -> None:
        """Deletes a key. Its earlier versions remain."""
        await self._connection.send(Call("DELETE", path("/state/keys/{}", key), headers=version_condition(if_version)))

    @operation
    async def transact(
        self,
        *,
        if_versions: Mapping[str, int] | None = None,
        set: Mapping[str, Any] | None = None,
        delete: Iterable[str] = (),
        idempotency_key: str | None = None,
    ) -> Mapping[str, int]:
        """Makes all writes at once if all keys in `if_versions` are at their version. Returns the new versions."""
        compare = [
            {"key": key, "version": version} if version else {"key": key, "exists": False}
            for key, version in (if_versions or {}).items()
        ]
        writes = [{"op": "set", "key": key, "value": value} for key, value in (set or {}).items()]
        deletions = [{"op": "delete", "key": key} for key in ([delete] if isinstance(delete, str) else delete)]
        body = {"compare": compare, "ops": writes + deletions}
        return dict((await self._connection.post("/state/txn", body, idempotency_key))["versions"])

    @stream
    async def list(self, prefix: str | None = None) -> Items[StateEntry]:
        """Lists the keys that begin with `prefix`."""
        return pages(self._connection, StateEntry, "/state/keys", prefix=prefix)

    @operation
    async def versions(self, key: str) -> Sequence[StateVersion]:
        """Returns the versions of a key that are still kept, newest first."""
        page = await self._connection.get(path("/state/keys/{}/versions", key))
        return [StateVersion.parse(version) for version in page["items"]]

    @operation
    async def restore(self, key: str, version: int) -> StateEntry:
        """Writes the value of an earlier version as a new version."""
        return StateEntry.parse(await self._connection.post(path("/state/keys/{}/versions/{}/restore", key, version)))

    @stream
    async def watch(self, pattern: str, *, since: int | None = None) -> Items[StateChange]:
        """Follows the changes of the keys that match a pattern, such as `app.*`, from now or after a `seq`."""
        feed = Feed(self._connection, "/state/watch", {"pattern": pattern})
        if since is None:
            since = await self._start_of_watch(feed)
            feed.pin()
        return follow_events(feed, since, _change)

    async def _start_of_watch(self, feed: Feed) -> int:
        nodes = self._connection.nodes
        if not all(map(nodes.authorization, nodes)):
            return await last_seq(self._connection)
        # A token that is limited to keys may not read `/events`. A watch with a token begins with its position.
        try:
            first = await feed.next(None)
        finally:
            await feed.close()
        return int(first.id) - 1 if first.data else int(first.id)


def version_condition(version: int | None) -> dict[str, str]:
    """Returns the headers of a write that needs this version."""
    if version is None:
        return {}
    return {"if-match": f'"{version}"'} if version else {"if-none-match": "*"}


def _change(event: Event) -> StateChange:
    return StateChange.parse({**event.data, "seq": event.seq})


class Snapshots(Api[Mode]):
    """Snapshots of all state keys. The argument `snapshot` is an id or a name."""

    @operation
    async def create(self, name: str | None = None, *, metadata: Mapping[str, Any] | None = None) -> Snapshot:
        """Makes a snapshot."""
        return Snapshot.parse(await self._connection.post("/state/snapshots", present(name=name, metadata=metadata)))

    @operation
    async def get(self, snapshot: str) -> Snapshot:
        """Describes a snapshot."""
        return Snapshot.parse(await self._connection.get(path("/state/snapshots/{}", snapshot)))

    @stream
    async def list(self) -> Items[Snapshot]:
        """Lists all snapshots."""
        return pages(self._connection, Snapshot, "/state/snapshots")

    @stream
    async def keys(self, snapshot: str, prefix: str | None = None) -> Items[StateEntry]:
        """Lists the keys in a snapshot that begin with `prefix`."""
        return pages(self._connection, StateEntry, path("/state/snapshots/{}/keys", snapshot), prefix=prefix)

    @stream
    async def diff(self, snapshot: str, *, to: str | None = None, prefix: str | None = None) -> Items[KeyDifference]:
        """Lists the keys that differ in the snapshot `to`, or in the current state."""
        return pages(self._connection, KeyDifference, path("/state/snapshots/{}/diff", snapshot), to=to, prefix=prefix)

    @operation
    async def restore(self, snapshot: str, *, prefix: str | None = None, keep_new: bool = False) -> int:
        """Gives keys the values of a snapshot, and deletes newer keys unless `keep_new`. Returns how many changed."""
        body = present(prefix=prefix, keepNew=keep_new)
        return int((await self._connection.post(path("/state/snapshots/{}/restore", snapshot), body))["keys"])

    @operation
    async def delete(self, snapshot: str) -> None:
        """Deletes a snapshot."""
        await self._connection.send(Call("DELETE", path("/state/snapshots/{}", snapshot)))
