"""Messages and methods, with typed requests.

The messages are in a pool of their own. So they conflict neither with a client of etcd, whose messages keyspaces use,
nor with code that the program generates from the same files.
"""

import reprlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.message import Message

from synod._errors import Code, SynodError

_POOL: Any = descriptor_pool.DescriptorPool()
_REJECTIONS = (TypeError, ValueError, OverflowError)


def define(descriptor: bytes, module: dict[str, Any]) -> None:
    """Adds the message classes of a .proto file to a module."""
    for name, message in _POOL.AddSerializedFile(descriptor).message_types_by_name.items():
        module[name] = message_factory.GetMessageClass(message)


def build[**P, M: Message](message: Callable[P, M], /, *args: P.args, **fields: P.kwargs) -> M:
    """Creates a message. Raises INVALID with the name of a field whose value has the wrong type or range."""
    try:
        return message(*args, **fields)
    except _REJECTIONS:
        create: Callable[..., M] = message
        for name, value in fields.items():
            try:
                create(**{name: value})
            except _REJECTIONS as error:
                raise SynodError(Code.INVALID, f"invalid {name} {reprlib.repr(value)}: {error}") from None
        raise


@dataclass(slots=True)
class Request[R: Message]:
    """A request for a method that returns `R`. Without `timeout`, it has that of the client."""

    path: str
    message: Any
    response: type[R]
    timeout: float | None = None
    trace_id: bytes = b""
    traceparent: str = ""

    def primitive(self) -> str:
        """Returns the name of the primitive, if the request has one."""
        message = self.message
        if hasattr(message, "credit"):
            message = getattr(message, message.WhichOneof("source"))
        return str(message.primitive.name) if hasattr(message, "primitive") else ""


class Method[**P, R: Message]:
    """A method of a service. Calling it with the fields of the request creates a `Request`."""

    def __init__(self, path: str, request: Callable[P, Message], response: type[R]) -> None:
        self.path, self._request, self._response = path, request, response

    def __call__(self, *args: P.args, **fields: P.kwargs) -> Request[R]:
        """Creates a request."""
        return Request(self.path, build(self._request, *args, **fields), self._response)
