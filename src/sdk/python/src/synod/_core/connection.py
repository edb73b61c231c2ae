"""The link of a client, which a forked child replaces with one of its own."""

import os
import weakref

from synod._core.job import when_collected
from synod._core.link import Link
from synod._core.schema import build
from synod._wire import reference_pb2

_CONNECTIONS: "weakref.WeakSet[Connection]" = weakref.WeakSet()


class Connection:
    """Shared by a client and all its handles. When the program has dropped them, the client closes."""

    def __init__(self, link: Link) -> None:
        self.use(link)
        _CONNECTIONS.add(self)

    def use(self, link: Link) -> None:
        """Sets the link."""
        self.link = link
        when_collected(self, link, link.close_if_unused)

    def reference(self, name: str) -> reference_pb2.PrimitiveReference:
        """Returns the reference to a primitive."""
        group, application = self.link.directory.group, self.link.settings.application
        return build(reference_pb2.PrimitiveReference, group=group, application=application, name=name)


def _after_fork() -> None:
    for connection in list(_CONNECTIONS):
        connection.use(connection.link.for_child())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
