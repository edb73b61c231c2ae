"""Counters, values, maps, sets, multimaps, hashes, lists and indexed maps."""

import random
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any

from synod._codecs import Values
from synod._core import streams
from synod._core.convert import Data, Duration, expected, load, millis, positive
from synod._core.local_copy import DEFAULT_BYTES, Copier
from synod._operations import MapOp, wire
from synod._options import CacheOptions, CollectionOptions, TtlOptions
from synod._records import (
    CacheStats,
    CounterEvent,
    Entry,
    Field,
    HashEvent,
    IndexedEntry,
    IndexedMapEvent,
    ListEvent,
    MapEvent,
    MultiMapEvent,
    SetEvent,
    ValueEvent,
    Versioned,
    Written,
)
from synod._wire import rpc
from synod.aio._base import (
    Configurable,
    Expiring,
    Feed,
    Listing,
    Primitive,
    Watch,
    after_last,
    event_of,
    nested,
)
from synod.aio._bridge import opening, run
from synod.aio._local_copy import LocalCopy


def _written(values: Values, response: Any, key: str = "") -> Written[Any]:
    if not hasattr(response, "previous") or not response.HasField("previous"):
        return Written(response.version)
    previous = response.previous
    return Written(response.version, values.record(Versioned(previous.value, previous.version), key))


def _versions(change: Any) -> dict[str, Any]:
    value = change.value
    return {"value": value.value, "version": value.version, "previous": nested(Versioned, change, "previous")}


class Counter(Expiring[TtlOptions]):
    """A 64-bit signed integer, initially 0. An overflow fails, and the value stays."""

    _KIND, _OPTIONS, _SERVICE = "counter", TtlOptions, rpc.Counter

    async def get(self) -> int:
        """Returns the value."""
        return (await self._read(rpc.Counter.Get())).value

    async def set(self, value: int, *, if_value: int | None = None) -> int:
        """Sets the value, and returns the previous one. Raises CONFLICT if that is not `if_value`."""
        if if_value is None:
            return (await self._write(rpc.Counter.Set(value=value))).previous
        await self._write(rpc.Counter.Update(expected=if_value, value=value))
        return if_value

    async def increment(self, delta: int = 1) -> int:
        """Adds to the value, and returns the new one."""
        return (await self._write(rpc.Counter.Increment(delta=delta))).value

    async def decrement(self, delta: int = 1) -> int:
        """Subtracts from the value, and returns the new one."""
        return (await self._write(rpc.Counter.Decrement(delta=delta))).value

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[CounterEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(CounterEvent), after)


class Value[V = bytes](Primitive):
    """One byte string with a version. Every write replaces its TTL."""

    _KIND = "value"

    async def get(self) -> Versioned[V] | None:
        """Returns the value, if it exists."""
        found = await self._unless_missing(self._read, rpc.Value.Get())
        return None if found is None else self._values.record(load(Versioned, found))

    async def set(self, value: V | Data, *, ttl: Duration | None = None, if_version: int | None = None) -> Written[V]:
        """Sets the value. Raises CONFLICT if its version is not `if_version`, where 0 means no value."""
        if if_version is None:
            return _written(
                self._values,
                await self._write(rpc.Value.Set(value=self._values.encode(value), ttl_ms=millis("ttl", ttl))),
            )
        if if_version == 0:
            return _written(
                self._values,
                await self._conditional(rpc.Value.Insert(value=self._values.encode(value), ttl_ms=millis("ttl", ttl))),
            )
        request = rpc.Value.Update(
            value=self._values.encode(value), ttl_ms=millis("ttl", ttl), expected_version=if_version
        )
        return _written(self._values, await self._conditional(request))

    async def insert(self, value: V | Data, *, ttl: Duration | None = None) -> Written[V]:
        """Creates the value. Raises ALREADY_EXISTS if it exists."""
        return _written(
            self._values,
            await self._write(rpc.Value.Insert(value=self._values.encode(value), ttl_ms=millis("ttl", ttl))),
        )

    async def update(
        self, value: V | Data, *, ttl: Duration | None = None, if_version: int | None = None
    ) -> Written[V]:
        """Replaces the value. Raises NOT_FOUND if it does not exist, and CONFLICT if it has another version."""
        request = rpc.Value.Update(
            value=self._values.encode(value), ttl_ms=millis("ttl", ttl), expected_version=expected(if_version)
        )
        return _written(self._values, await self._write(request))

    async def remove(self, *, if_version: int | None = None) -> Versioned[V] | None:
        """Removes the value, and returns it if it existed. Raises CONFLICT if its version is not `if_version`."""
        removed = await self._remove(rpc.Value.Delete(expected_version=expected(if_version)), if_version)
        return None if removed is None else self._values.record(load(Versioned, removed.previous))

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[ValueEvent[V]]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(ValueEvent, _versions), after)


class Distributed[Options](Configurable[Options]):
    """A primitive whose keys are on all partitions. `len`, `clear` and listings see each partition at its own time."""

    async def len(self) -> int:
        """Returns the number of keys."""
        return (await self._read(rpc.Group.Len(kind=self._kind))).len

    async def clear(self) -> int:
        """Removes all keys, and returns their number."""
        return (await self._write(rpc.Group.Clear(kind=self._kind))).removed

    def keys(self, *, prefix: str = "", start: str = "", end: str | None = None, limit: int = 0) -> Listing[str]:
        """Lists the keys with a prefix, from `start` to before `end`. A `limit` of 0 means all."""
        return self._list(lambda entry: entry.key, prefix, start, end, limit)

    def _list[T](self, convert: Callable[[Any], T], prefix: str, start: str, end: str | None, limit: int) -> Listing[T]:
        request = self._to(rpc.Group.List(kind=self._kind, prefix=prefix, start=start, end=end, limit=limit))
        return Listing(self._connection, streams.listing(self._link, request, lambda entry: entry), request, convert)


class Cacheable(Distributed[CacheOptions]):
    """A primitive that `configure` turns into a cache."""

    _OPTIONS = CacheOptions

    async def stats(self) -> CacheStats:
        """Returns the statistics of the cache."""
        return load(CacheStats, await self._read(rpc.Group.Stats(kind=self._kind)))


class Map[V = bytes](Cacheable):
    """Keys with values. Each entry has a version, and a write replaces its TTL unless it has `keep_ttl`."""

    _KIND = "map"

    async def get(self, key: str) -> Entry[V] | None:
        """Returns an entry, if it exists."""
        found = await self._unless_missing(self._read, rpc.Map.Get(key=key))
        return None if found is None else self._entry(key, found)

    async def put(
        self,
        key: str,
        value: V | Data,
        *,
        ttl: Duration | None = None,
        if_version: int | None = None,
        skip_if_equal: bool = False,
        keep_ttl: bool = False,
    ) -> Written[V]:
        """Sets an entry. Raises CONFLICT if its version is not `if_version`, where 0 means no entry.

        With `skip_if_equal`, an entry that has this value keeps its version and causes no event, unless there is a TTL.
        With `keep_ttl`, an existing entry keeps its TTL, and `ttl` applies only to a new one. With both, an equal
        value is enough.
        """
        data, ttl_ms = self._values.encode(value), millis("ttl", ttl)
        if if_version == 0:
            return _written(
                self._values, await self._conditional(rpc.Map.Insert(key=key, value=data, ttl_ms=ttl_ms)), key
            )
        put = rpc.Map.PutKeepTtl if keep_ttl else rpc.Map.Put
        request = put(key=key, value=data, ttl_ms=ttl_ms, expected_version=if_version)
        if skip_if_equal:
            request.message.skip_if_equal = True
        return _written(self._values, await self._write(request), key)

    async def insert(self, key: str, value: V | Data, *, ttl: Duration | None = None) -> Written[V]:
        """Creates an entry. Raises ALREADY_EXISTS if the key exists."""
        return _written(
            self._values,
            await self._write(rpc.Map.Insert(key=key, value=self._values.encode(value), ttl_ms=millis("ttl", ttl))),
            key,
        )

    async def update(
        self,
        key: str,
        value: V | Data,
        *,
        ttl: Duration | None = None,
        if_version: int | None = None,
        keep_ttl: bool = False,
    ) -> Written[V]:
        """Replaces an entry. Raises NOT_FOUND if it does not exist, and CONFLICT if it has another version."""
        data, version = self._values.encode(value), expected(if_version)
        update = rpc.Map.UpdateKeepTtl if keep_ttl else rpc.Map.Update
        request = update(key=key, value=data, ttl_ms=millis("ttl", ttl), expected_version=version)
        return _written(self._values, await self._write(request), key)

    async def expire(self, key: str, ttl: Duration | None) -> bool:
        """Sets or ends the TTL of an entry, without a new version or an event. Returns whether the key exists."""
        return await self._unless_missing(self._write, rpc.Map.Expire(key=key, ttl_ms=millis("ttl", ttl))) is not None

    async def increment(self, key: str, delta: int = 1) -> int:
        """Adds to the number in an entry, which is stored as decimal text. Returns the new number."""
        return (await self._write(rpc.Map.Increment(key=key, delta=delta))).value

    async def remove(self, key: str, *, if_version: int | None = None) -> Versioned[V] | None:
        """Removes an entry, and returns it if it existed. Raises CONFLICT if its version is not `if_version`."""
        response = await self._remove(rpc.Map.Remove(key=key, expected_version=expected(if_version)), if_version)
        return None if response is None else self._values.record(load(Versioned, response.removed), key)

    async def transact(self, *operations: MapOp) -> list[Written[V]]:
        """Executes all operations or none, on the keys of any partitions. Returns a result for each."""
        parts = [(kind, dict(fields)) for part in wire(MapOp, operations) for kind, fields in part.items()]
        for _, fields in parts:
            if "value" in fields:
                fields["value"] = self._values.encode(fields["value"])
        response = await self._write(rpc.Map.Transact(operations=[{kind: fields} for kind, fields in parts]))
        results = zip(response.results, parts, strict=True)
        return [_written(self._values, result, fields["key"]) for result, (_, fields) in results]

    def _entry(self, key: str, found: Any) -> Entry[V]:
        return self._values.record(Entry(key, found.value, found.version))

    def entries(
        self, *, prefix: str = "", start: str = "", end: str | None = None, limit: int = 0
    ) -> Listing[Entry[V]]:
        """Lists the entries with a prefix, from `start` to before `end`. A `limit` of 0 means all."""
        return self._list(lambda entry: self._entry(entry.key, entry), prefix, start, end, limit)

    @opening
    async def watch(
        self, key: str | None = None, *, prefix: str | None = None, after: str | None = None, initial: bool = False
    ) -> Watch[MapEvent[V]]:
        """Starts a watch of a key, a prefix or all keys, now or after a cursor.

        With `initial`, it starts with an event for each existing entry. Until the program has taken them, the watch is
        stale and has no cursor.
        """

        def existing(entry: Any) -> MapEvent[V]:
            return load(MapEvent, entry, kind="inserted", cursor="", initial=True)

        return await self._watch(event_of(MapEvent, _versions), after, key, prefix, existing if initial else None)

    @opening
    async def local_copy(self, *, prefix: str = "", max_bytes: int = DEFAULT_BYTES) -> LocalCopy[V]:
        """Loads the entries with a prefix, and returns a complete copy that stays current.

        `max_bytes` limits the size of all keys and values, with 100 bytes more for each entry.
        """
        listing = self._to(rpc.Group.List(kind=self._kind, prefix=prefix))
        changes = self._to(rpc.Group.Watch(kind=self._kind, prefix=prefix))
        copier = Copier(self._link, listing, changes, positive("max_bytes", max_bytes))
        await run(copier.link, copier.start(), listing, undo=lambda _: copier.close())
        return LocalCopy(self._connection, copier, self._values)


class Set(Distributed[TtlOptions]):
    """Distinct strings. `keys` lists them."""

    _KIND, _OPTIONS = "set", TtlOptions

    async def add(self, element: str, *, ttl: Duration | None = None, if_version: int | None = None) -> bool:
        """Adds an element, or replaces its TTL. Returns whether it is new."""
        return (await self._write(rpc.Set.Add(element=element, ttl_ms=millis("ttl", ttl)), if_version)).added

    async def remove(self, element: str, *, if_version: int | None = None) -> bool:
        """Removes an element, and returns whether it existed."""
        return (await self._write(rpc.Set.Remove(element=element), if_version)).removed

    async def contains(self, element: str) -> bool:
        """Returns whether an element exists."""
        return (await self._read(rpc.Set.Contains(element=element))).contains

    async def version(self, element: str) -> int:
        """Returns the version of an element for `if_version`: 0 if it does not exist."""
        return (await self._read(rpc.Set.Version(key=element))).version

    @opening
    async def watch(
        self, element: str | None = None, *, prefix: str | None = None, after: str | None = None, initial: bool = False
    ) -> Watch[SetEvent]:
        """Starts a watch of an element, a prefix or all elements, now or after a cursor. `initial`: as for a map."""

        def existing(entry: Any) -> SetEvent:
            return SetEvent(kind="added", element=entry.key, cursor="", initial=True)

        return await self._watch(event_of(SetEvent), after, element, prefix, existing if initial else None)


class MultiMap(Distributed[CollectionOptions]):
    """A sorted set of strings under each key. A key without values does not exist."""

    _KIND, _OPTIONS = "multimap", CollectionOptions

    async def add(self, key: str, *values: str, if_version: int | None = None) -> int:
        """Adds values to a key, and returns how many are new."""
        return (await self._write(rpc.MultiMap.Add(key=key, values=values), if_version)).added

    async def remove(self, key: str, *values: str, if_version: int | None = None) -> int:
        """Removes values from a key, and returns how many existed."""
        return (await self._write(rpc.MultiMap.Remove(key=key, values=values), if_version)).removed

    async def replace(self, key: str, *values: str, if_version: int | None = None) -> int:
        """Replaces all values of a key, and returns how many it had. Without values, removes the key."""
        return (await self._write(rpc.MultiMap.Replace(key=key, values=values), if_version)).replaced

    async def contains(self, key: str, value: str) -> bool:
        """Returns whether a key has a value."""
        return (await self._read(rpc.MultiMap.Contains(key=key, value=value))).contains

    async def count(self, key: str) -> int:
        """Returns the number of values of a key."""
        return (await self._read(rpc.MultiMap.Get(key=key, limit=1))).total

    async def values(self, key: str, *, start: str = "", end: str | None = None) -> AsyncIterator[str]:
        """Lists the values of a key, from `start` to before `end`."""
        async for page in self._pages(rpc.MultiMap.Get(key=key, start=start, end=end), after_last("after", "values")):
            for value in page.values:
                yield value

    async def sample(self, key: str) -> str | None:
        """Returns a random value of a key, if it has any."""
        found = await self._unless_missing(self._read, rpc.MultiMap.Sample(key=key, random=random.getrandbits(64)))
        return None if found is None else found.value

    async def expire(self, key: str, ttl: Duration | None) -> None:
        """Sets or ends the TTL of a key. Raises NOT_FOUND if the key does not exist."""
        await self._write(rpc.MultiMap.Expire(key=key, ttl_ms=millis("ttl", ttl)))

    async def version(self, key: str) -> int:
        """Returns the version of a key for `if_version`: 0 if it does not exist."""
        return (await self._read(rpc.MultiMap.Version(key=key))).version

    def union(self, *keys: str) -> Feed[str]:
        """Lists the values that any of the keys has. The keys are not read at a single point in time."""
        return self._combine("OPERATION_UNION", keys)

    def intersection(self, *keys: str) -> Feed[str]:
        """Lists the values that all of the keys have."""
        return self._combine("OPERATION_INTERSECTION", keys)

    def difference(self, *keys: str) -> Feed[str]:
        """Lists the values that only the first key has."""
        return self._combine("OPERATION_DIFFERENCE", keys)

    def _combine(self, operation: str, keys: tuple[str, ...]) -> Feed[str]:
        request = self._to(rpc.Group.Combine(operation=operation, keys=keys))
        return Feed(self._connection, streams.combine(self._link, request), request)

    @opening
    async def watch(
        self, key: str | None = None, *, prefix: str | None = None, after: str | None = None
    ) -> Watch[MultiMapEvent]:
        """Starts a watch of a key, a prefix or all keys, now or after a cursor."""
        return await self._watch(event_of(MultiMapEvent), after, key, prefix)


class Hash[V = bytes](Cacheable):
    """A small map under each key. All fields of a key change atomically, and a key without fields does not exist."""

    _KIND = "hash"

    async def set(
        self,
        key: str,
        fields: Mapping[str, V | Data],
        *,
        ttl: Duration | None = None,
        key_ttl: Duration | None = None,
        if_absent: bool = False,
        if_version: int | None = None,
    ) -> int:
        """Sets fields, and returns their version.

        Args:
            key: The key.
            fields: Names and values.
            ttl: Time until these fields expire.
            key_ttl: Time until the key expires with all its fields.
            if_absent: Raise ALREADY_EXISTS if one of the fields exists.
            if_version: Raise CONFLICT if the only field has another version, where 0 means no field.
        """
        request = rpc.Hash.Set(
            key=key,
            fields=[{"name": name, "value": self._values.encode(value)} for name, value in fields.items()],
            ttl_ms=millis("ttl", ttl),
            key_ttl_ms=millis("key_ttl", key_ttl),
            if_absent=if_absent or if_version == 0,
            expected_version=if_version,
        )
        return (await (self._conditional if if_version == 0 else self._write)(request)).version

    async def get(self, key: str, name: str) -> Field[V] | None:
        """Returns a field, if it exists."""
        return (await self.get_many(key, name)).get(name)

    async def get_many(self, key: str, *names: str) -> dict[str, Field[V]]:
        """Returns those of the fields that exist."""
        found = await self._read(rpc.Hash.Get(key=key, names=names))
        return {field.name: self._values.record(load(Field, field), key) for field in found.fields}

    async def fields(self, key: str, *, start: str = "", end: str | None = None) -> AsyncIterator[Field[V]]:
        """Lists the fields of a key, from `start` to before `end`."""
        advance = after_last("after", "fields", lambda field: field.name)
        async for page in self._pages(rpc.Hash.Fields(key=key, start=start, end=end), advance):
            for field in page.fields:
                yield self._values.record(load(Field, field), key)

    async def count(self, key: str) -> int:
        """Returns the number of fields of a key."""
        return (await self._read(rpc.Hash.Fields(key=key, limit=1))).total

    async def increment(self, key: str, name: str, delta: int = 1) -> int:
        """Adds to the number in a field, which is stored as decimal text. Returns the new number."""
        return (await self._write(rpc.Hash.Increment(key=key, name=name, delta=delta))).value

    async def remove(self, key: str, *names: str, if_version: int | None = None) -> int:
        """Removes fields, and returns how many existed. `if_version` is allowed with one field."""
        return (await self._write(rpc.Hash.Remove(key=key, names=names, expected_version=expected(if_version)))).removed

    async def remove_key(self, key: str) -> int:
        """Removes a key, and returns how many fields it had."""
        return (await self._write(rpc.Hash.Delete(key=key))).removed

    async def expire(self, key: str, ttl: Duration | None) -> None:
        """Sets or ends the TTL of a key. Raises NOT_FOUND if the key does not exist."""
        await self._write(rpc.Hash.Expire(key=key, ttl_ms=millis("ttl", ttl)))

    @opening
    async def watch(
        self, key: str | None = None, *, prefix: str | None = None, after: str | None = None
    ) -> Watch[HashEvent[V]]:
        """Starts a watch of a key, a prefix or all keys, now or after a cursor."""

        def fields(change: Any) -> dict[str, Any]:
            return {"fields": tuple(load(Field, field) for field in getattr(change, "fields", ()))}

        return await self._watch(event_of(HashEvent, fields), after, key, prefix)


class List[V = bytes](Expiring[CollectionOptions]):
    """Values in order. Positions start at 0. With `if_version`, a write raises CONFLICT if the list has changed."""

    _KIND, _OPTIONS, _SERVICE = "list", CollectionOptions, rpc.List

    async def append(self, *values: V | Data, if_version: int | None = None) -> int:
        """Adds values at the end, and returns the new length."""
        return (
            await self._write(rpc.List.Insert(values=[*map(self._values.encode, values)], expected_version=if_version))
        ).len

    async def insert(self, position: int, *values: V | Data, if_version: int | None = None) -> int:
        """Inserts values before a position, and returns the new length."""
        request = rpc.List.Insert(
            position=position, values=[*map(self._values.encode, values)], expected_version=if_version
        )
        return (await self._write(request)).len

    async def set(self, position: int, value: V | Data, *, if_version: int | None = None) -> V:
        """Replaces a value, and returns the previous one."""
        request = rpc.List.Set(position=position, value=self._values.encode(value), expected_version=if_version)
        previous: V = self._values.one((await self._write(request)).previous, removed=True)
        return previous

    async def remove(self, position: int, count: int = 1, *, if_version: int | None = None) -> list[V]:
        """Removes up to `count` values from a position on, and returns them."""
        request = rpc.List.Remove(position=position, count=positive("count", count), expected_version=if_version)
        return self._values.decode((await self._write(request)).values, removed=True)

    async def get(self, position: int) -> V | None:
        """Returns the value at a position, if there is one."""
        found = await self._read(rpc.List.Get(position=position, limit=1))
        return self._values.one(found.values[0]) if found.values else None

    async def values(self, start: int = 0) -> AsyncIterator[V]:
        """Lists the values from a position on. A change during a long listing can shift them."""

        def advance(request: Any, page: Any) -> bool:
            request.position += len(page.values)
            return bool(page.values and request.position < page.len)

        async for page in self._pages(rpc.List.Get(position=start), advance):
            for value in page.values:
                yield self._values.one(value)

    async def len(self) -> int:
        """Returns the number of values."""
        return (await self._read(rpc.List.Get(limit=1))).len

    async def version(self) -> int:
        """Returns the version for `if_version`: 0 if the list is empty."""
        return (await self._read(rpc.List.Get(limit=1))).version

    async def trim(self, start: int, end: int | None = None, *, if_version: int | None = None) -> int:
        """Keeps only the values from `start` to before `end`. Returns how many it has removed."""
        return (await self._write(rpc.List.Trim(start=start, end=end), if_version)).removed

    async def clear(self, *, if_version: int | None = None) -> int:
        """Removes all values, and returns their number."""
        return (await self._write(rpc.List.Clear(), if_version)).removed

    async def move_to(self, destination: str, *, from_back: bool = False, to_front: bool = False) -> V | None:
        """Moves the first value to the end of another list. Returns it, if there was one."""
        moved = await self._write(rpc.List.Move(destination=destination, from_back=from_back, to_front=to_front))
        return self._values.one(moved.value, removed=True) if moved.HasField("value") else None

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[ListEvent[V]]:
        """Starts a watch, now or after a cursor."""

        def updated(change: Any) -> dict[str, Any]:
            return {"values": (change.value,), "previous": change.previous} if hasattr(change, "value") else {}

        return await self._watch(event_of(ListEvent, updated), after)


def _key_or_index(entry: str | int) -> dict[str, Any]:
    return {"index": entry} if isinstance(entry, int) else {"key": entry}


class IndexedMap[V = bytes](Configurable[CollectionOptions]):
    """A map that keeps the order of its entries. Address an entry by its key, or by its index, which starts at 1."""

    _KIND, _OPTIONS = "indexed_map", CollectionOptions

    async def append(self, key: str, value: V | Data, *, ttl: Duration | None = None) -> IndexedEntry[V]:
        """Adds an entry at the end. Raises ALREADY_EXISTS if the key exists."""
        data = self._values.encode(value)
        added = await self._write(rpc.IndexedMap.Append(key=key, value=data, ttl_ms=millis("ttl", ttl)))
        return self._values.record(load(IndexedEntry, added, key=key, value=data))

    async def get(self, entry: str | int) -> IndexedEntry[V] | None:
        """Returns an entry, if it exists."""
        found = await self._unless_missing(self._read, rpc.IndexedMap.Get(**_key_or_index(entry)))
        return None if found is None else self._values.record(load(IndexedEntry, found.entry))

    async def update(
        self, entry: str | int, value: V | Data, *, ttl: Duration | None = None, if_version: int | None = None
    ) -> Written[V]:
        """Replaces a value. Raises NOT_FOUND if the entry does not exist, and CONFLICT if it has another version."""
        request = rpc.IndexedMap.Update(
            value=self._values.encode(value),
            ttl_ms=millis("ttl", ttl),
            expected_version=expected(if_version),
            **_key_or_index(entry),
        )
        return _written(self._values, await self._write(request), str(entry))

    async def remove(self, entry: str | int, *, if_version: int | None = None) -> IndexedEntry[V] | None:
        """Removes an entry, and returns it if it existed. Raises CONFLICT if its version is not `if_version`."""
        request = rpc.IndexedMap.Remove(expected_version=expected(if_version), **_key_or_index(entry))
        response = await self._remove(request, if_version)
        return None if response is None else self._values.record(load(IndexedEntry, response.removed))

    async def entries(
        self, *, after: int = 0, end: int | None = None, backward: bool = False
    ) -> AsyncIterator[IndexedEntry[V]]:
        """Lists the entries that follow the index `after` in the chosen direction, and whose index is below `end`."""
        request = rpc.IndexedMap.List(after=after, end=end, backward=backward)
        async for page in self._pages(request, after_last("after", "entries", lambda entry: entry.index)):
            for entry in page.entries:
                yield self._values.record(load(IndexedEntry, entry))

    async def first(self, *, after: int = 0) -> IndexedEntry[V] | None:
        """Returns the first entry, or the first one after an index."""
        page = await self._read(rpc.IndexedMap.List(after=after, limit=1))
        return self._values.record(load(IndexedEntry, page.entries[0])) if page.entries else None

    async def last(self, *, before: int = 0) -> IndexedEntry[V] | None:
        """Returns the last entry, or the last one before an index."""
        page = await self._read(rpc.IndexedMap.List(after=before, backward=True, limit=1))
        return self._values.record(load(IndexedEntry, page.entries[0])) if page.entries else None

    async def len(self) -> int:
        """Returns the number of entries."""
        return (await self._read(rpc.IndexedMap.List(limit=1))).total

    async def clear(self) -> int:
        """Removes all entries, and returns their number. Their indexes are not used again."""
        return (await self._write(rpc.IndexedMap.Clear())).removed

    @opening
    async def watch(
        self, key: str | None = None, *, prefix: str | None = None, after: str | None = None
    ) -> Watch[IndexedMapEvent[V]]:
        """Starts a watch of a key, a prefix or all keys, now or after a cursor."""

        def entries(change: Any) -> dict[str, Any]:
            return {name: nested(IndexedEntry, change, name) for name in ("entry", "previous")}

        return await self._watch(event_of(IndexedMapEvent, entries), after, key, prefix)
