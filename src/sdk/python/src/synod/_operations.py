"""Parts of transactions, and messages to publish."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from synod._core.convert import Data, Duration, encode, expected, millis
from synod._errors import Code, SynodError

Operator = Literal["==", "!=", "<", ">"]
"""How a comparison relates the stored value, on the left, to the given one."""

_OPERATORS = {"==": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}


@dataclass(frozen=True)
class MapOp:
    """An operation of `Map.transact`. Each key can occur once. The codec of the map encodes the values."""

    _wire: dict[str, Any]

    @classmethod
    def put(cls, key: str, value: Any, *, ttl: Duration | None = None, if_version: int | None = None) -> MapOp:
        """Sets an entry. With `if_version` 0, it is `insert`."""
        entry = {"key": key, "value": value, "ttl_ms": millis("ttl", ttl)}
        return cls({"insert": entry} if if_version == 0 else {"put": {**entry, "expected_version": if_version}})

    @classmethod
    def insert(cls, key: str, value: Any, *, ttl: Duration | None = None) -> MapOp:
        """Creates an entry. Fails with ALREADY_EXISTS if the key exists."""
        return cls.put(key, value, ttl=ttl, if_version=0)

    @classmethod
    def update(cls, key: str, value: Any, *, ttl: Duration | None = None, if_version: int | None = None) -> MapOp:
        """Sets an existing entry. Fails with NOT_FOUND otherwise."""
        return cls({"update": cls.put(key, value, ttl=ttl, if_version=expected(if_version) or None)._wire["put"]})

    @classmethod
    def remove(cls, key: str, *, if_version: int | None = None) -> MapOp:
        """Removes an existing entry. Fails with NOT_FOUND otherwise."""
        return cls({"remove": {"key": key, "expected_version": expected(if_version)}})

    @classmethod
    def check(cls, key: str, version: int) -> MapOp:
        """Fails with CONFLICT unless the entry has this version. 0: it must not exist."""
        return cls({"check": {"key": key, "expected_version": version}})

    @classmethod
    def get(cls, key: str) -> MapOp:
        """Returns the entry as `previous` of its result."""
        return cls({"read": {"key": key}})


def key_range(key: Data | None, end: Data | None, prefix: Data | None) -> dict[str, Any]:
    """Returns the range of etcd for one key, for the keys from `key` to before `end`, for a prefix, or for all keys."""
    if prefix is not None:
        if key is not None or end is not None:
            raise SynodError(Code.INVALID, "a prefix cannot be combined with a key or a range: use one of them")
        key, stem = encode(prefix), encode(prefix).rstrip(b"\xff")
        end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
    elif key is not None and end is None:
        if not encode(key):
            raise SynodError(Code.INVALID, "the key is empty: use at least 1 byte")
        return {"key": encode(key)}
    elif end is not None and not encode(end):
        raise SynodError(Code.INVALID, "the end of the range is empty: use at least 1 byte, or None")
    return {"key": encode(key or b"\0"), "range_end": encode(end or b"\0")}


@dataclass(frozen=True)
class Compare:
    """A condition of `Keyspace.transact`. The numbers of a key that does not exist are 0."""

    _wire: dict[str, Any]

    @classmethod
    def _of(cls, target: str, key: Data, operator: Operator, **operand: int | bytes) -> Compare:
        if operator not in _OPERATORS:
            raise SynodError(Code.INVALID, f"invalid operator {operator!r}: use one of {', '.join(_OPERATORS)}")
        return cls({"target": target, "key": encode(key), "result": _OPERATORS[operator], **operand})

    @classmethod
    def value(cls, key: Data, operator: Operator, value: Data) -> Compare:
        """Compares the value. Never holds if the key does not exist."""
        return cls._of("VALUE", key, operator, value=encode(value))

    @classmethod
    def version(cls, key: Data, operator: Operator, version: int) -> Compare:
        """Compares the number of writes since the key was created."""
        return cls._of("VERSION", key, operator, version=version)

    @classmethod
    def create_revision(cls, key: Data, operator: Operator, revision: int) -> Compare:
        """Compares the revision that created the key."""
        return cls._of("CREATE", key, operator, create_revision=revision)

    @classmethod
    def mod_revision(cls, key: Data, operator: Operator, revision: int) -> Compare:
        """Compares the revision of the last write."""
        return cls._of("MOD", key, operator, mod_revision=revision)

    @classmethod
    def lease(cls, key: Data, operator: Operator, lease: int) -> Compare:
        """Compares the ID of the lease."""
        return cls._of("LEASE", key, operator, lease=lease)


@dataclass(frozen=True)
class KeyspaceOp:
    """An operation of `Keyspace.transact`."""

    _wire: dict[str, Any]

    @classmethod
    def put(cls, key: Data, value: Data, *, lease: int | None = None) -> KeyspaceOp:
        """Sets a key."""
        return cls({"request_put": {"key": encode(key), "value": encode(value), "lease": lease, "prev_kv": True}})

    @classmethod
    def get(cls, key: Data | None = None, *, end: Data | None = None, prefix: Data | None = None) -> KeyspaceOp:
        """Reads a key, the keys from `key` to before `end`, or those with a prefix."""
        return cls({"request_range": key_range(key, end, prefix)})

    @classmethod
    def remove(cls, key: Data | None = None, *, end: Data | None = None, prefix: Data | None = None) -> KeyspaceOp:
        """Removes a key, the keys from `key` to before `end`, or those with a prefix."""
        keys = key_range(key, end, prefix)
        # An empty key or prefix is usually a variable that is not set.
        if not key and not prefix and keys["range_end"] == b"\0":
            raise SynodError(Code.INVALID, "no key to remove: pass a key or prefix that is not empty, or call `clear`")
        return cls({"request_delete_range": {**keys, "prev_kv": True}})


@dataclass(frozen=True)
class NewMessage:
    """A message for a stream.

    Attributes:
        subject: Tokens with dots between them, such as `orders.eu.17`.
        payload: The content: bytes, text, or a value for the codec of the stream.
        headers: Names and values.
        message_id: Within the duplicate window of the stream, a second message with this ID is not stored.
        if_subject_sequence: Fail with CONFLICT unless the last message of the subject has this number. 0: it has none.
    """

    subject: str
    payload: Any
    headers: Mapping[str, str] | Sequence[tuple[str, str]] = field(default=(), kw_only=True)
    message_id: str = field(default="", kw_only=True)
    if_subject_sequence: int | None = field(default=None, kw_only=True)


def wire(part: type[MapOp | Compare | KeyspaceOp], parts: Sequence[Any]) -> list[dict[str, Any]]:
    """Returns the fields of the parts of a transaction."""
    if not isinstance(parts, Sequence) or not all(isinstance(item, part) for item in parts):
        raise SynodError(Code.INVALID, f"invalid part of a transaction: use the methods of {part.__name__}")
    return [item._wire for item in parts]
