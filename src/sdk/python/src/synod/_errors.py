"""The error types."""

import enum
from typing import Any


class Code(str, enum.Enum):  # noqa: UP042 (a StrEnum would change the result of `str`)
    """The category of an error."""

    INVALID = "INVALID"
    """An argument is invalid. Do not retry with the same argument."""
    NOT_FOUND = "NOT_FOUND"
    """The requested object does not exist."""
    ALREADY_EXISTS = "ALREADY_EXISTS"
    """The object to create already exists."""
    CONFLICT = "CONFLICT"
    """The version, value or holder is not the expected one."""
    FORBIDDEN = "FORBIDDEN"
    """The caller has no permission, or a primitive of another type has the name."""
    NOT_HELD = "NOT_HELD"
    """The caller does not hold the lock, or its fencing token is outdated."""
    EXPIRED = "EXPIRED"
    """The lock or leadership was not granted within the wait time."""
    WRONG_PARTITION = "WRONG_PARTITION"
    """The key belongs to another partition."""
    NOT_LEADER = "NOT_LEADER"
    """No leader was found."""
    UNAVAILABLE = "UNAVAILABLE"
    """No server could be reached, or the partition has no leader."""
    TIMEOUT = "TIMEOUT"
    """No response arrived in time."""
    RESOURCE_EXHAUSTED = "RESOURCE_EXHAUSTED"
    """A limit is reached, or the group is overloaded."""
    COMPACTED = "COMPACTED"
    """Changes after the cursor are no longer known: read the state again."""
    SESSION_NOT_FOUND = "SESSION_NOT_FOUND"
    """The session ended before the result of a write arrived."""
    STALE_SEQUENCE = "STALE_SEQUENCE"
    """The request is a late duplicate."""
    UNAUTHENTICATED = "UNAUTHENTICATED"
    """The token or grant is missing or invalid."""
    NOT_SUPPORTED = "NOT_SUPPORTED"
    """The server does not support the request."""
    CORRUPT = "CORRUPT"
    """Data is damaged."""
    CANCELLED = "CANCELLED"
    """The client was closed, or a function was canceled."""
    INTERNAL = "INTERNAL"
    """A bug in Synod, or a code that this client does not know."""
    LOCKED = "LOCKED"
    """A transaction in progress has locked the key."""


_RETRYABLE = frozenset(
    {Code.NOT_LEADER, Code.UNAVAILABLE, Code.TIMEOUT, Code.RESOURCE_EXHAUSTED, Code.WRONG_PARTITION, Code.LOCKED}
)


class SynodError(Exception):
    """Why an operation failed. The client has already retried for its whole timeout wherever that was safe.

    Each code has a subclass, such as `NotFoundError`.

    Attributes:
        code: The category.
        message: The cause, for people.
        may_have_happened: The write might have been executed, or might still be. Always false for reads.
    """

    def __new__(cls, *args: Any, **fields: Any) -> Any:
        """Chooses the subclass for the code."""
        code: Any = args[0] if args else fields.get("code")
        return super().__new__(_CLASSES.get(code, cls) if cls is SynodError else cls, *args)

    def __init__(self, code: Code, message: str, may_have_happened: bool = False) -> None:
        super().__init__(code, message, may_have_happened)
        self.code = code
        self.message = message
        self.may_have_happened = may_have_happened

    @property
    def retryable(self) -> bool:
        """Whether a later retry is safe and can succeed: the cause can pass, and nothing might have happened."""
        return self.code in _RETRYABLE and not self.may_have_happened

    def __str__(self) -> str:
        hint = "; the write might have been executed: read the state before you retry" if self.may_have_happened else ""
        return f"{self.code.value}: {self.message}{hint}"


class InvalidError(SynodError):
    """An error with the code INVALID."""


class NotFoundError(SynodError):
    """An error with the code NOT_FOUND."""


class AlreadyExistsError(SynodError):
    """An error with the code ALREADY_EXISTS."""


class ConflictError(SynodError):
    """An error with the code CONFLICT."""


class ForbiddenError(SynodError):
    """An error with the code FORBIDDEN."""


class NotHeldError(SynodError):
    """An error with the code NOT_HELD."""


class ExpiredError(SynodError):
    """An error with the code EXPIRED."""


class WrongPartitionError(SynodError):
    """An error with the code WRONG_PARTITION."""


class NotLeaderError(SynodError):
    """An error with the code NOT_LEADER."""


class UnavailableError(SynodError):
    """An error with the code UNAVAILABLE."""


class TimedOutError(SynodError):
    """An error with the code TIMEOUT."""


class ResourceExhaustedError(SynodError):
    """An error with the code RESOURCE_EXHAUSTED."""


class CompactedError(SynodError):
    """An error with the code COMPACTED."""


class SessionNotFoundError(SynodError):
    """An error with the code SESSION_NOT_FOUND."""


class StaleSequenceError(SynodError):
    """An error with the code STALE_SEQUENCE."""


class UnauthenticatedError(SynodError):
    """An error with the code UNAUTHENTICATED."""


class NotSupportedError(SynodError):
    """An error with the code NOT_SUPPORTED."""


class CorruptError(SynodError):
    """An error with the code CORRUPT."""


class CancelledError(SynodError):
    """An error with the code CANCELLED."""


class InternalError(SynodError):
    """An error with the code INTERNAL."""


class LockedError(SynodError):
    """An error with the code LOCKED."""


class DecodeError(InvalidError):
    """The codec has rejected a stored value.

    Attributes:
        data: The bytes of all values of the result, so that those of a removal are not lost.
    """

    data: tuple[bytes, ...] = ()


_CLASSES: dict[Code, type[SynodError]] = {
    Code.INVALID: InvalidError,
    Code.NOT_FOUND: NotFoundError,
    Code.ALREADY_EXISTS: AlreadyExistsError,
    Code.CONFLICT: ConflictError,
    Code.FORBIDDEN: ForbiddenError,
    Code.NOT_HELD: NotHeldError,
    Code.EXPIRED: ExpiredError,
    Code.WRONG_PARTITION: WrongPartitionError,
    Code.NOT_LEADER: NotLeaderError,
    Code.UNAVAILABLE: UnavailableError,
    Code.TIMEOUT: TimedOutError,
    Code.RESOURCE_EXHAUSTED: ResourceExhaustedError,
    Code.COMPACTED: CompactedError,
    Code.SESSION_NOT_FOUND: SessionNotFoundError,
    Code.STALE_SEQUENCE: StaleSequenceError,
    Code.UNAUTHENTICATED: UnauthenticatedError,
    Code.NOT_SUPPORTED: NotSupportedError,
    Code.CORRUPT: CorruptError,
    Code.CANCELLED: CancelledError,
    Code.INTERNAL: InternalError,
    Code.LOCKED: LockedError,
}
