"""Keeps a copy of a map current: a listing, and then the changes after it."""

import asyncio
import contextlib
import copy
import random
from typing import Any

from synod._core import streams
from synod._core.link import Link
from synod._core.node import Node
from synod._core.runtime import log
from synod._core.schema import Request
from synod._errors import Code, SynodError
from synod._wire import group_pb2, map_pb2

DEFAULT_BYTES = 64 << 20

# What each entry counts in addition to its key and value.
_ENTRY_BYTES = 100
# How often the first load starts, if the map changes faster than it can be read.
_FIRST_LOADS = 3
_DELAY_FIRST, _DELAY_MAX = 0.1, 2.0


def _fresh(request: Request[Any]) -> Request[Any]:
    """Returns a request that a stream can move forward."""
    fresh = copy.copy(request)
    fresh.message = copy.copy(request.message)
    return fresh


class _Table:
    """One load of a map, with the changes since then. Any thread can read it."""

    def __init__(self) -> None:
        self.entries: dict[str, tuple[bytes, int]] = {}
        self.size = 0
        self.position = streams.Position(self._before_attempt)
        self.has_caught_up = False
        self.is_listing_too_large = False

    async def _before_attempt(self, _node: Node, _limit: float) -> None:
        self.has_caught_up = False

    def apply(self, change: map_pb2.Event) -> None:
        """Ignores a change of an earlier version, because a listing can be ahead of the changes."""
        if (kind := change.WhichOneof("event")) is None:
            return
        value, stored = getattr(change, kind).value, self.entries.get(change.key)
        if stored is None or stored[1] <= value.version:
            self.set(change.key, None if kind == "removed" else value)

    def set(self, key: str, stored: Any) -> None:
        """Removes the entry if `stored` is None."""
        key_bytes = _ENTRY_BYTES + len(key.encode())
        if (previous := self.entries.get(key)) is not None:
            self.size -= key_bytes + len(previous[0])
        if stored is None:
            self.entries.pop(key, None)
        else:
            value = stored.value
            self.entries[key] = value, stored.version
            self.size += key_bytes + len(value)


class Copier:
    """Runs on the thread of the clients. `entries` and `is_current` work on any thread."""

    def __init__(
        self,
        link: Link,
        listing: Request[group_pb2.ListResponse],
        changes: Request[group_pb2.WatchResponse],
        max_bytes: int,
    ) -> None:
        self.link, self._listing, self._changes, self._max_bytes = link, listing, changes, max_bytes
        self._what = f'the local copy of map "{listing.primitive()}"'
        # The table that readers see, or the error that has ended the copy.
        self._state: _Table | SynodError | None = None
        self._settled = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def entries(self) -> dict[str, tuple[bytes, int]]:
        """Returns the values and versions, which continue to change."""
        if self.link.runtime.inherited:
            raise SynodError(Code.INVALID, f"{self._what} belongs to the parent process: load it after the fork")
        if isinstance(state := self._state, _Table):
            return state.entries
        # A new exception, because each `raise` extends a traceback.
        raise SynodError(state.code, state.message) if state else self._closed()

    def is_current(self) -> bool:
        """Returns whether the copy has caught up, and receives changes."""
        state = self._state
        is_live = isinstance(state, _Table) and not state.position.is_stale() and state.has_caught_up
        return is_live and not self.link.runtime.inherited

    async def start(self) -> None:
        """Waits for the first load."""
        self.link.resources.add(self.close)
        self._task = self.link.background.spawn(self._run())
        self._task.add_done_callback(lambda _: self._end(self._closed()))
        try:
            await self._settled.wait()
        except BaseException:
            self.close()
            raise
        if isinstance(self._state, SynodError):
            raise self._state

    def close(self) -> asyncio.Task[None]:
        """Starts to end the copy."""
        self._end(self._closed())
        task = self._task or self.link.cleanup.spawn(asyncio.sleep(0))
        task.cancel()
        return task

    def _closed(self) -> SynodError:
        return SynodError(Code.CANCELLED, f"{self._what} is closed")

    def _end(self, error: SynodError) -> None:
        if not isinstance(self._state, SynodError):
            self._state = error
        self.link.resources.discard(self.close)
        self._settled.set()

    async def _run(self) -> None:
        loads, delay = 0, _DELAY_FIRST
        while True:
            table, loads = _Table(), loads + 1
            try:
                await self._follow(table)
            except SynodError as error:
                is_first = self._state is None
                gives_up = is_first and (loads == _FIRST_LOADS or error.code is not Code.COMPACTED)
                if gives_up or table.is_listing_too_large or self.link.closed:
                    if not is_first and not self.link.closed:
                        log.warning("%s", error.message)
                    self._end(error.with_traceback(None))
                    return
                log.warning("%s is outdated, will load it again: %s", self._what, error.message)
            delay = _DELAY_FIRST if self._state is table else min(2 * delay, _DELAY_MAX)
            await asyncio.sleep(random.uniform(delay / 2, delay))

    def _set(self, table: _Table, key: str, stored: Any) -> None:
        table.set(key, stored)
        if table.size > self._max_bytes:
            table.is_listing_too_large = True
            problem = f"{self._what} exceeds its limit of {self._max_bytes} bytes"
            raise SynodError(Code.RESOURCE_EXHAUSTED, f"{problem}: raise max_bytes, or copy only a prefix")

    def _apply(self, table: _Table, change: map_pb2.Event) -> None:
        table.apply(change)
        if table.size > self._max_bytes:
            # The removals of a clear can follow later writes, so only a listing shows that the map is too large.
            table.has_caught_up = False
            raise SynodError(Code.COMPACTED, f"changes took {self._what} above its limit of {self._max_bytes} bytes")

    async def _follow(self, table: _Table) -> None:
        """Loads a table, and applies changes until there is an error. Readers get the table when it has caught up."""
        changes = _fresh(self._changes)
        positions, latest = changes.message.after.positions, dict[int, int]()
        async with contextlib.aclosing(streams.listing(self.link, _fresh(self._listing), lambda it: it)) as chunks:
            async for entries, cursor in chunks:
                positions.update(streams.parse_cursor(cursor) if cursor else {})
                for entry in entries:
                    self._set(table, entry.key, entry)
        async with contextlib.aclosing(streams.responses(self.link, changes, table.position)) as responses:
            async for response in responses:
                if response.HasField("cursor"):
                    latest = dict(response.latest.positions)
                else:
                    positions[response.partition] = response.position
                for event in response.events:
                    self._apply(table, event.map)
                latest = {partition: end for partition, end in latest.items() if positions[partition] < end}
                if not latest and not isinstance(self._state, SynodError):
                    table.has_caught_up, self._state = True, table
                    self._settled.set()
