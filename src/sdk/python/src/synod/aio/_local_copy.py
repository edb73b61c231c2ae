"""The local copy of a map."""

from typing import Any, Self

from synod._codecs import Values
from synod._core.connection import Connection
from synod._core.job import Mode, finished, when_collected
from synod._core.local_copy import Copier
from synod._records import Entry
from synod.aio._bridge import run


class LocalCopy[V = bytes]:
    """The entries of a map in the memory of this program. Any task or thread can read them, without a request.

    It stays current until it is closed or dropped. If it has missed changes, or the group was restored, it loads the
    map again. Until that is complete, reads return the earlier entries. A write, even one of this program, arrives
    shortly after it has returned. After the map has exceeded `max_bytes`, all reads raise RESOURCE_EXHAUSTED.
    """

    def __init__(self, connection: Connection, copier: Copier, values: Values) -> None:
        self._connection, self._copier, self._values = connection, copier, values
        when_collected(self, copier.link, copier.close)

    def get(self, key: str) -> Entry[V] | None:
        """Returns an entry, if it exists."""
        found = self._copier.entries().get(key)
        return None if found is None else self._entry(key, found)

    def entries(self) -> list[Entry[V]]:
        """Returns all entries in the order of their keys."""
        return [self._entry(key, found) for key, found in sorted(self._copier.entries().copy().items())]

    def _entry(self, key: str, found: tuple[Any, int]) -> Entry[V]:
        return self._values.record(Entry(key, *found))

    @property
    def current(self) -> bool:
        """Whether the copy has caught up with the map, and receives its changes.

        Otherwise, its entries can be of any age. It takes a few seconds to notice a connection that has become silent.
        """
        return self._copier.is_current()

    async def close(self) -> None:
        """Ends the copy, and frees its entries. Reads then raise CANCELLED."""
        if not self._copier.link.runtime.inherited:
            await run(self._copier.link, finished(self._copier.close), mode=Mode.RELEASE)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
