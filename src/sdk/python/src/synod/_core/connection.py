"""The link of a client. A lazy client creates it at the first use, and a forked child replaces it."""

import contextlib
import os
import weakref
from collections.abc import Callable, Iterator

from synod._core.job import when_collected
from synod._core.link import Link
from synod._core.settings import Settings
from synod._wire import reference_pb2

_CONNECTIONS: weakref.WeakSet[Connection] = weakref.WeakSet()
_REDIRECTIONS: list[Settings] = []


class Connection:
    """Shared by a client and all its handles. When the program has dropped them, the client closes."""

    def __init__(self, link: Link | Callable[[Settings | None], Link]) -> None:
        """For a lazy client, a function returns the link. It gets the settings of a test, which replace its own."""
        self._create = None if isinstance(link, Link) else link
        # Only the first link counts, so threads need no lock that a fork could copy.
        self._links: list[Link] = []
        if isinstance(link, Link):
            self._add(self._links, link)
        _CONNECTIONS.add(self)

    @property
    def link(self) -> Link:
        """The link."""
        if not (links := self._links) and self._create is not None:
            self._add(links, self._create(_REDIRECTIONS[-1] if _REDIRECTIONS else None))
        return links[0]

    def _add(self, links: list[Link], link: Link) -> None:
        links.append(link)
        when_collected(self, link, link.close_if_unused)

    def locate(self, reference: reference_pb2.PrimitiveReference) -> reference_pb2.PrimitiveReference:
        """Adds the group and the application to a reference."""
        link = self.link
        reference.group, reference.application = link.directory.group, link.settings.application
        return reference


@contextlib.contextmanager
def redirected(settings: Settings, close: Callable[[Link], object]) -> Iterator[None]:
    """Gives all lazy clients other settings. They start again before and after the block."""

    def reset() -> None:
        for connection in list(_CONNECTIONS):
            if connection._create is not None:
                links, connection._links = connection._links, []
                for link in links:
                    close(link)

    _REDIRECTIONS.append(settings)
    try:
        reset()
        yield
    finally:
        _REDIRECTIONS.remove(settings)
        reset()


def _after_fork() -> None:
    for connection in list(_CONNECTIONS):
        links, connection._links = connection._links, []
        if links:
            connection._add(connection._links, links[0].for_child())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
