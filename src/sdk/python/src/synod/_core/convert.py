"""Conversions between the types of the API and messages.

A field of a dataclass corresponds to the field of a message with the same name, or with the suffix `_ms`.
"""

import dataclasses
import inspect
import math
import reprlib
from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import Any, overload

from synod._errors import Code, SynodError

Duration = float | timedelta
"""A time in seconds, or a `timedelta`."""

Data = bytes | bytearray | memoryview | str
"""Bytes, or text that is stored as UTF-8."""


class Default(int):
    """The value of an argument that the program has not passed."""


def marks_defaults[F: Callable[..., Any]](*names: str) -> Callable[[F], F]:
    """Turns the defaults of keyword arguments into `Default`. The signature still shows their numbers."""

    def mark(function: F) -> F:
        defaults = function.__kwdefaults__ or {}
        function.__kwdefaults__ = defaults | {name: Default(defaults[name]) for name in names}
        return function

    return mark


def seconds(name: str, duration: Duration) -> float:
    """Checks a duration, and returns it in seconds."""
    value: object = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < 1e15:
        raise SynodError(Code.INVALID, f"invalid {name} {reprlib.repr(duration)}: use seconds from 0, or a timedelta")
    return value


@overload
def millis(name: str, duration: Duration) -> int: ...
@overload
def millis(name: str, duration: None) -> None: ...
def millis(name: str, duration: Duration | None) -> int | None:
    """Checks a duration, and returns it in milliseconds, rounded up."""
    return None if duration is None else math.ceil(round(seconds(name, duration) * 1000, 6))


def encode(value: Data) -> bytes:
    """Returns the bytes of a value."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    try:
        return str.encode(value)
    except TypeError, UnicodeError:
        raise SynodError(Code.INVALID, f"invalid value {reprlib.repr(value)}: use bytes or Unicode text") from None


def expected(version: int | None) -> int:
    """Returns the condition for a request in which 0 means any version."""
    if version == 0:
        raise SynodError(Code.INVALID, "invalid if_version 0: use the version of existing data, or None")
    return version or 0


def positive(name: str, number: int) -> int:
    """Checks a number for a request in which 0 would mean a default."""
    if not isinstance(number, int) or number < 1:
        raise SynodError(Code.INVALID, f"invalid {name} {reprlib.repr(number)}: use an integer from 1")
    return number


def takes(function: Any, count: int) -> bool:
    """Returns whether a function can be called with this many arguments."""
    try:
        inspect.signature(function).bind(*range(count))
    except TypeError:
        return False
    except ValueError:  # It has no signature.
        return True
    return True


def _names(enum: Any) -> dict[int, str]:
    return {value.number: value.name.removeprefix(f"{enum.name.upper()}_").lower() for value in enum.values}


def _value(field: Any, value: Any) -> Any:
    if isinstance(value, Iterable) and not isinstance(value, str | bytes):
        return tuple(_value(field, item) for item in value)
    if field.enum_type is not None:
        return _names(field.enum_type).get(value, "unknown")
    return value / 1000 if field.name.endswith("_ms") else value


def load[T](record: type[T], /, *messages: Any, **given: Any) -> T:
    """Creates a dataclass from messages. A field that is not set keeps its default, if it has one."""
    for wanted in dataclasses.fields(record):  # type: ignore[arg-type]
        for message in messages:
            fields = message.DESCRIPTOR.fields_by_name
            field = fields.get(wanted.name) or fields.get(f"{wanted.name}_ms")
            if field is None or field.message_type is not None or wanted.name in given:
                continue
            value = getattr(message, field.name)
            if wanted.default is dataclasses.MISSING or (message.HasField(field.name) if field.has_presence else value):
                given[wanted.name] = _value(field, value)
    return record(**given)


def dump(record: Any, descriptor: Any) -> dict[str, Any]:
    """Returns the fields of a dataclass as those of a message."""
    fields: dict[str, Any] = {}
    for name, value in dataclasses.asdict(record).items():
        if value is None:
            continue
        field = descriptor.fields_by_name.get(name)
        if field is None:
            many = isinstance(value, tuple | list)
            fields[f"{name}_ms"] = [millis(name, item) for item in value] if many else millis(name, value)
        elif field.enum_type is not None:
            numbers = {text: number for number, text in _names(field.enum_type).items()}
            if value not in numbers:
                raise SynodError(Code.INVALID, f"invalid {name} {value!r}: use one of {', '.join(numbers)}")
            fields[name] = numbers[value]
        elif isinstance(value, str):
            # Options have only lists of texts. Protobuf would split a single text into its characters.
            fields[name] = [value]
        else:
            fields[name] = value
    return fields
