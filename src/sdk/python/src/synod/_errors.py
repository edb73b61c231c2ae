"""The error type."""

import enum


class Code(str, enum.Enum):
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
    """The client was closed."""
    INTERNAL = "INTERNAL"
    """A bug in Synod, or a code that this client does not know."""
    LOCKED = "LOCKED"
    """A transaction in progress has locked the key."""


_RETRYABLE = frozenset(
    {Code.NOT_LEADER, Code.UNAVAILABLE, Code.TIMEOUT, Code.RESOURCE_EXHAUSTED, Code.WRONG_PARTITION, Code.LOCKED}
)


class SynodError(Exception):
    """Why an operation failed. The client has already retried for its whole timeout wherever that was safe.

    Attributes:
        code: The category.
        message: The cause, for people.
        may_have_happened: The write might have been executed, or might still be. Always false for reads.
    """

    def __init__(self, code: Code, message: str, may_have_happened: bool = False) -> None:
        super().__init__(code, message, may_have_happened)
        self.code = code
        self.message = message
        self.may_have_happened = may_have_happened

    @property
    def retryable(self) -> bool:
        """Whether the cause can pass. With `may_have_happened`, a retry can execute the write twice."""
        return self.code in _RETRYABLE

    def __str__(self) -> str:
        hint = "; the write might have been executed: read the state before you retry" if self.may_have_happened else ""
        return f"{self.code.value}: {self.message}{hint}"
