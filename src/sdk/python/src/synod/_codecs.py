"""Codecs, which convert between the values of a program and the bytes that a primitive stores."""

import dataclasses
import functools
import json
from collections.abc import Sequence
from typing import Any, Protocol

from synod._core.convert import encode
from synod._errors import Code, DecodeError, SynodError


class Codec[T](Protocol):
    """Converts values. Both methods run on the program's thread, and can raise any exception."""

    def encode(self, value: T, /) -> bytes:
        """Returns the bytes to store."""

    def decode(self, data: bytes, /) -> T:
        """Returns the value of stored bytes."""


class _Bytes:
    encode = staticmethod(encode)

    def decode(self, data: bytes, /) -> bytes:
        return data


class _Text:
    def encode(self, value: str, /) -> bytes:
        return str.encode(value)

    def decode(self, data: bytes, /) -> str:
        return data.decode()


class _Json:
    def encode(self, value: Any, /) -> bytes:
        return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()

    def decode(self, data: bytes, /) -> Any:
        return json.loads(data)


BYTES: Codec[Any] = _Bytes()

TEXT: Codec[str] = _Text()
"""Text in UTF-8."""

JSON: Codec[Any] = _Json()
"""JSON, as the module `json` reads and writes it."""


@functools.cache
def _with_errors(record: type) -> type:
    """Returns a subclass of a record whose fields raise the `DecodeError` that they hold."""

    def get(self: object, name: str) -> Any:
        if isinstance(value := object.__getattribute__(self, name), DecodeError):
            raise value
        return value

    return type(
        record.__name__, (record,), {"__getattribute__": get, "__repr__": lambda _: f"<invalid {record.__name__}>"}
    )


class Values:
    """The codec of one primitive, with errors that name the primitive and the key."""

    def __init__(self, codec: Codec[Any], primitive: str) -> None:
        if codec is not BYTES and not all(callable(getattr(codec, name, None)) for name in ("encode", "decode")):
            message = f"invalid codec {codec!r}: use synod.JSON, synod.TEXT, or an object with encode and decode"
            raise SynodError(Code.INVALID, message)
        self._codec, self._primitive = codec, primitive

    def encode(self, value: Any) -> bytes:
        """Returns the bytes of a value."""
        if self._codec is BYTES:
            return encode(value)
        try:
            return encode(self._codec.encode(value))
        except Exception as error:
            message = f'invalid value of type {type(value).__name__} for the codec of "{self._primitive}"'
            # The text of another codec's exception can contain the value, which must not get into a log.
            cause = error if self._codec is JSON or self._codec is TEXT else type(error).__name__
            raise SynodError(Code.INVALID, f"{message}: {cause}") from error

    def decode(self, values: Sequence[bytes], key: str = "", *, removed: bool = False) -> list[Any]:
        """Returns the values of stored bytes. `removed`: they are the result of a write."""
        try:
            return [self._codec.decode(data) for data in values]
        except Exception as cause:
            # The text of the cause can contain the value, which must not get into a log.
            where = f'key "{key}" of "{self._primitive}"' if key else f'"{self._primitive}"'
            error = DecodeError(Code.INVALID, f"the codec rejects a value of {where}: {type(cause).__name__}", removed)
            error.data = tuple(values)
            raise error from cause

    def one(self, data: bytes, *, removed: bool = False) -> Any:
        """Returns one value, as `decode` does."""
        return self.decode([data], removed=removed)[0]

    def record[T](self, record: T, key: str = "") -> T:
        """Decodes the values in a record. An invalid one raises its error only when the program reads its field."""
        if self._codec is BYTES or not dataclasses.is_dataclass(record):
            return record
        fields = {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}
        key = fields.get("key", key)
        for name, value in fields.items():
            try:
                if isinstance(value, tuple):
                    fields[name] = tuple(self._field(item, key) for item in value)
                else:
                    fields[name] = self._field(value, key)
            except DecodeError as error:
                fields[name] = error
        failed = any(isinstance(value, DecodeError) for value in fields.values())
        kind: Any = type(record)
        decoded: T = (_with_errors(kind) if failed else kind)(**fields)
        return decoded

    def _field(self, value: object, key: str) -> Any:
        return self.decode([value], key)[0] if isinstance(value, bytes) else self.record(value, key)
