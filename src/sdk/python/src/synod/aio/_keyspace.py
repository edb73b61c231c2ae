"""Ordered keys with their history, as in etcd."""

import copy
import re
from collections.abc import AsyncIterator, Sequence
from typing import Any

from synod._core import ownership, streams
from synod._core.connection import Connection
from synod._core.convert import Data, Duration, encode, load, millis
from synod._core.ownership import Ownership
from synod._errors import Code, SynodError
from synod._operations import Compare, KeyspaceOp, key_range, wire
from synod._options import KeyspaceOptions
from synod._records import KeyChange, KeyspaceEvent, KeyspaceResult, KeyValue, LeaseInfo
from synod._wire import keyspace_pb2, rpc, rpc_pb2
from synod.aio._base import Configurable, Watch, after_last, nested
from synod.aio._bridge import opening, run
from synod.aio._coordination import Owned


class Lease(Owned):
    """A lease that the client renews. Its keys are removed when it is released or lost.

    Attributes:
        id: The ID for the argument `lease` of a write.
    """

    def __init__(self, connection: Connection, owned: Ownership, lease: int, timeout: float | None = None) -> None:
        super().__init__(connection, owned, f"lease {lease}", timeout)
        self.id = lease


def _event(revision: keyspace_pb2.Revision, cursor: str) -> KeyspaceEvent:
    changes = (
        KeyChange(event.kv.key, None if event.type else load(KeyValue, event.kv), nested(KeyValue, event, "prev_kv"))
        for event in revision.events
    )
    return KeyspaceEvent(revision=revision.revision, changes=tuple(changes), cursor=cursor)


def _keys(result: rpc_pb2.ResponseOp) -> tuple[KeyValue, ...]:
    replaced = [result.response_put.prev_kv] if result.response_put.HasField("prev_kv") else []
    return tuple(
        load(KeyValue, kv) for kv in (*replaced, *result.response_range.kvs, *result.response_delete_range.prev_kvs)
    )


def _span(start: Data | None, end: Data | None, prefix: Data | None) -> dict[str, Any]:
    return key_range(start, b"\0" if end is None and prefix is None else end, prefix)


class Keyspace(Configurable[KeyspaceOptions]):
    """Byte keys in order. Each write has a revision, which can be read and watched until it is compacted."""

    _KIND, _OPTIONS = "keyspace", KeyspaceOptions

    async def get(self, key: Data, *, revision: int = 0) -> KeyValue | None:
        """Returns a key, if it exists now or at an earlier revision."""
        found = await self._read(rpc.Keyspace.Range(range={**key_range(key, None, None), "revision": revision}))
        return load(KeyValue, found.kvs[0]) if found.kvs else None

    async def entries(
        self,
        *,
        prefix: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        revision: int = 0,
        limit: int = 0,
        keys_only: bool = False,
        descending: bool = False,
    ) -> AsyncIterator[KeyValue]:
        """Lists the keys with a prefix, or from `start` to before `end`, at one revision. `limit` 0 means all."""

        def advance(request: Any, page: keyspace_pb2.RangeResponse) -> bool:
            wanted = request.range
            if not page.next_key or 0 < wanted.limit <= len(page.kvs):
                return False
            wanted.key, wanted.revision = page.next_key, wanted.revision or page.revision
            wanted.limit = max(wanted.limit - len(page.kvs), 0)
            return True

        options = {"revision": revision, "limit": limit, "keys_only": keys_only}
        wanted = {**_span(start, end, prefix), **options, "sort_order": "DESCEND" if descending else "NONE"}
        async for page in self._pages(rpc.Keyspace.Range(range=wanted), advance):
            for found in page.kvs:
                yield load(KeyValue, found)

    async def count(self, *, prefix: Data | None = None, start: Data | None = None, end: Data | None = None) -> int:
        """Returns the number of keys with a prefix, or from `start` to before `end`."""

        def advance(request: Any, page: keyspace_pb2.RangeResponse) -> bytes:
            request.range.key, request.range.revision = page.next_key, request.range.revision or page.revision
            return page.next_key

        request = rpc.Keyspace.Range(range={**_span(start, end, prefix), "count_only": True})
        return sum([page.count async for page in self._pages(request, advance)])

    async def revision(self) -> int:
        """Returns the current revision."""
        return (await self._read(rpc.Keyspace.Range(range={"key": b"\0", "count_only": True}))).revision

    async def put(self, key: Data, value: Data, *, lease: int | None = None) -> int:
        """Sets a key, and returns the revision. The key is removed when its lease ends."""
        put = {"request_put": {"key": encode(key), "value": encode(value), "lease": lease}}
        return (await self._write(rpc.Keyspace.Transact(transaction={"success": [put]}))).revision

    async def remove(self, key: Data | None = None, *, end: Data | None = None, prefix: Data | None = None) -> int:
        """Removes a key, the keys from `key` to before `end`, or those with a prefix. Returns their number."""
        removal = KeyspaceOp.remove(key, end=end, prefix=prefix)._wire
        removal["request_delete_range"]["prev_kv"] = False
        response = await self._write(rpc.Keyspace.Transact(transaction={"success": [removal]}))
        return response.responses[0].response_delete_range.deleted

    async def clear(self) -> int:
        """Removes all keys, and returns their number. Their history stays."""
        return await self.remove(b"\0", end=b"\0")

    async def transact(
        self, *conditions: Compare, then: Sequence[KeyspaceOp] = (), otherwise: Sequence[KeyspaceOp] = ()
    ) -> KeyspaceResult:
        """Executes `then` if all conditions hold, and else `otherwise`: atomically, and in one revision."""
        transaction = {
            "compare": wire(Compare, conditions),
            "success": wire(KeyspaceOp, then),
            "failure": wire(KeyspaceOp, otherwise),
        }
        response = await self._write(rpc.Keyspace.Transact(transaction=transaction))
        return KeyspaceResult(response.succeeded, response.revision, tuple(map(_keys, response.responses)))

    async def history(self, key: Data) -> AsyncIterator[KeyValue]:
        """Lists the versions of a key, the newest first."""
        advance = after_last("before_revision", "versions", lambda version: version.mod_revision)
        async for page in self._pages(rpc.Keyspace.History(key=encode(key)), advance):
            for version in page.versions:
                yield load(KeyValue, version)

    async def compact(self, revision: int) -> None:
        """Forgets the revisions before this one."""
        await self._write(rpc.Keyspace.Compact(revision=revision))

    @opening
    async def lease(self, ttl: Duration) -> Lease:
        """Creates a lease, and renews it until it is released."""
        link, request = self._link, self._guarded(rpc.Keyspace.GrantLease(ttl_ms=millis("ttl", ttl)))
        call = ownership.keep_lease(link, request, self._connection.locate(copy.copy(self._reference)))
        owned, lease = await run(link, call, request, write=True, undo=lambda kept: kept[0].end())
        return Lease(self._connection, owned, lease, self._timeout)

    async def grant_lease(self, ttl: Duration) -> int:
        """Creates a lease that ends after its TTL unless the program renews it. Returns its ID."""
        return (await self._write(rpc.Keyspace.GrantLease(ttl_ms=millis("ttl", ttl)))).id

    async def renew_lease(self, lease: int) -> bool:
        """Restarts the TTL of a lease. Returns false if the lease has ended."""
        return all((await self._write(rpc.Keyspace.RenewLeases(ids=[lease]))).ttls_ms)

    async def revoke_lease(self, lease: int) -> bool:
        """Ends a lease and removes its keys. Returns whether it existed."""
        return await self._unless_missing(self._write, rpc.Keyspace.RevokeLease(id=lease)) is not None

    async def lease_info(self, lease: int) -> LeaseInfo:
        """Returns the TTL and the keys of a lease. Raises NOT_FOUND if it has ended."""
        pages = [page async for page in self._pages(rpc.Keyspace.GetLease(id=lease), after_last("after_key", "keys"))]
        return load(LeaseInfo, pages[-1], keys=tuple(key for page in pages for key in page.keys))

    async def leases(self) -> AsyncIterator[int]:
        """Lists the IDs of the leases."""
        async for page in self._pages(rpc.Keyspace.ListLeases(), after_last("after_id", "ids")):
            for lease in page.ids:
                yield lease

    @opening
    async def watch(
        self,
        key: Data | None = None,
        *,
        end: Data | None = None,
        prefix: Data | None = None,
        after: str | int | None = None,
    ) -> Watch[KeyspaceEvent]:
        """Starts a watch of a key, a range, a prefix or all keys: now, or after a cursor or revision."""
        position = re.fullmatch(r"(?:([0-9]{1,20})@)?([0-9]{1,19})", str(after))
        if after is not None and position is None:
            raise SynodError(Code.INVALID, f"invalid cursor {after!r}: use a revision, or the cursor of an event")
        index, revision = (int(position[1] or 0), int(position[2])) if position else (0, None)
        request = rpc.Group.Follow(after_revision=revision, first_write_index=index, **key_range(key, end, prefix))
        source = streams.follow(self._link, self._to(request), _event)
        return await Watch[KeyspaceEvent](self._connection, source, request)._start()
