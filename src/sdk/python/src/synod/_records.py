"""Results of operations. Durations are in seconds, and points in time in seconds since 1970."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from synod._options import ConsumerOptions

"""The type of the values of a primitive: bytes, or that of its codec."""

JobState = Literal["ready", "delayed", "running", "retrying", "dead"]
"""Where a message is. A "retrying" one waits after a failure, and a "delayed" one for another reason."""


@dataclass(frozen=True, slots=True)
class Fence:
    """The name of a lock or election, and a fencing token that was granted for it."""

    name: str
    fence: int


@dataclass(frozen=True, slots=True)
class PrimitiveInfo:
    """The name of a primitive and its type, such as "map" or "count_min"."""

    name: str
    kind: str


@dataclass(frozen=True, slots=True)
class Versioned[V = bytes]:
    """A value and its version."""

    value: V
    version: int


@dataclass(frozen=True, slots=True)
class Entry[V = bytes]:
    """An entry of a map."""

    key: str
    value: V
    version: int


@dataclass(frozen=True, slots=True)
class Written[V = bytes]:
    """The version of an entry after an operation, 0 if it does not exist, and the entry before."""

    version: int
    previous: Versioned[V] | None = None


@dataclass(frozen=True, slots=True)
class Field[V = bytes]:
    """A field of a hash."""

    name: str
    value: V
    version: int


@dataclass(frozen=True, slots=True)
class IndexedEntry[V = bytes]:
    """An entry of an indexed map."""

    index: int
    key: str
    value: V
    version: int


@dataclass(frozen=True, slots=True)
class CacheStats:
    """Statistics of a cache. Hits and misses are approximate."""

    entries: int
    bytes: int
    hits: int
    misses: int
    evictions: int
    expirations: int


@dataclass(frozen=True, slots=True)
class LockRequest:
    """A request that holds a lock or permits, or waits for them. A request that waits has no fencing token."""

    request_id: str
    shared: bool
    metadata: str
    fence: int | None = None
    permits: int | None = None
    lease_left: float | None = None


@dataclass(frozen=True, slots=True)
class LockInfo:
    """The state of a lock or semaphore. `unavailable` is the remaining lock delay."""

    holders: tuple[LockRequest, ...]
    queue: tuple[LockRequest, ...]
    last_fence: int
    unavailable: float


@dataclass(frozen=True, slots=True)
class Term:
    """The state of an election: the number of the term, its leader, and the other candidates in order."""

    id: int
    leader: str | None = None
    queue: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DeliveryCounts:
    """How the deliveries of a queue or consumer have ended. `expired` and `dead` count messages.

    For a consumer, `expired` includes the messages that a limit of the stream has removed before their delivery.
    """

    succeeded: int = 0
    failed: int = 0
    timed_out: int = 0
    expired: int = 0
    dead: int = 0


@dataclass(frozen=True, slots=True)
class QueueStatus:
    """The numbers of messages of a queue in each state, and how its deliveries have ended.

    `waiting` counts the requests that wait for a message. `suspects` are ready messages that have timed out together
    with others.
    """

    ready: int
    delayed: int
    running: int
    retrying: int
    dead: int
    waiting: int
    suspects: int
    outcomes: DeliveryCounts
    paused: bool
    oldest_ready_age: float | None = None


@dataclass(frozen=True, slots=True)
class Enqueued:
    """The ID of a message, and whether it was in use, so that nothing was stored."""

    id: str
    duplicate: bool


@dataclass(frozen=True, slots=True)
class DeliveryFailure:
    """When a delivery has failed, and how: "rejected", "timed_out", "terminated" or "limit_lowered"."""

    time: float
    cause: str


@dataclass(frozen=True, slots=True)
class JobRecord:
    """The identity and the history of a message. `excused` deliveries do not count toward the maximum."""

    id: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    pushed: float | None = None
    deliveries: int = 0
    excused: int = 0
    last_error: str | None = None
    last_failure: DeliveryFailure | None = None


@dataclass(frozen=True, slots=True)
class JobInfo[V = bytes]:
    """A message in a queue. It has been in its state for `age`, and its delay or visibility ends in `due_in`.

    While it is dead, it also has the ID "@dead-N", where N is its `dead_letter_id`.
    """

    value: V
    priority: int
    record: JobRecord
    state: JobState
    age: float | None = None
    due_in: float | None = None
    ttl_left: float | None = None
    worker: str | None = None
    dead_letter_id: int | None = None


@dataclass(frozen=True, slots=True)
class PendingMessage:
    """A message that a consumer has delivered, and that is not acknowledged. The times are as in `JobInfo`."""

    sequence: int
    subject: str
    state: JobState
    deliveries: int
    excused: int
    age: float | None = None
    due_in: float | None = None
    worker: str | None = None
    last_error: str | None = None


@dataclass(frozen=True, slots=True)
class StreamMessage[V = bytes]:
    """A message in a stream."""

    subject: str
    payload: V
    headers: tuple[tuple[str, str], ...]
    sequence: int
    time: float


@dataclass(frozen=True, slots=True)
class FailedMessage[V = bytes]:
    """A message that a consumer has given up."""

    message: StreamMessage[V]
    deliveries: int
    last_error: str | None = None
    failure: DeliveryFailure | None = None


@dataclass(frozen=True, slots=True)
class Published:
    """The sequence number of a published message, and whether a message with its ID already existed."""

    sequence: int
    duplicate: bool


@dataclass(frozen=True, slots=True)
class StreamInfo:
    """The size of a stream."""

    messages: int
    bytes: int
    first_sequence: int
    last_sequence: int
    subjects: int
    consumers: int


@dataclass(frozen=True, slots=True)
class ConsumerInfo:
    """The state of a consumer. `pending` messages were delivered and not acknowledged."""

    name: str
    options: ConsumerOptions
    next_sequence: int
    pending: int
    waiting: int
    outcomes: DeliveryCounts


@dataclass(frozen=True, slots=True)
class ObjectInfo:
    """The description of an object."""

    name: str
    size: int
    sha256: bytes
    version: int
    modified: float
    metadata: str


@dataclass(frozen=True, slots=True)
class KeyValue:
    """One version of a key of a keyspace. `version` counts its writes, and is 0 for a deletion."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


@dataclass(frozen=True, slots=True)
class KeyspaceResult:
    """The result of a transaction: for each executed operation, the keys that it has read, replaced or removed."""

    succeeded: bool
    revision: int
    results: tuple[tuple[KeyValue, ...], ...]


@dataclass(frozen=True, slots=True)
class LeaseInfo:
    """A lease of a keyspace and its keys."""

    ttl: float
    remaining: float
    keys: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class BloomInfo:
    """The size of a Bloom filter, which grows when it reaches its capacity."""

    items: int
    capacity: int
    errors_per_million: int
    bytes: int


@dataclass(frozen=True, slots=True)
class TDigestInfo:
    """The number of values of a t-digest, and the smallest and largest one."""

    count: int
    compression: int
    min: float | None = None
    max: float | None = None


@dataclass(frozen=True, kw_only=True)
class Event:
    """A change. A watch with `after=cursor` continues with the next one."""

    cursor: str


@dataclass(frozen=True, kw_only=True)
class CounterEvent(Event):
    """A change of a counter."""

    value: int
    previous: int


@dataclass(frozen=True, kw_only=True)
class ValueEvent[V = bytes](Event):
    """A change of a value. A deletion has the deleted value."""

    kind: Literal["created", "updated", "deleted"]
    value: V
    version: int
    previous: Versioned[V] | None = None
    expired: bool = False


@dataclass(frozen=True, kw_only=True)
class MapEvent[V = bytes](Event):
    """A change of an entry of a map. A removal has the removed value. `initial`: it existed before the watch."""

    kind: Literal["inserted", "updated", "removed"]
    key: str
    value: V
    version: int
    previous: Versioned[V] | None = None
    expired: bool = False
    evicted: bool = False
    initial: bool = False


@dataclass(frozen=True, kw_only=True)
class SetEvent(Event):
    """A change of a set. `initial`: the element existed before the watch."""

    kind: Literal["added", "removed"]
    element: str
    expired: bool = False
    initial: bool = False


@dataclass(frozen=True, kw_only=True)
class MultiMapEvent(Event):
    """A change of a multimap. Each partition reports "cleared" for its own keys."""

    kind: Literal["added", "removed", "replaced", "cleared"]
    key: str
    values: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class HashEvent[V = bytes](Event):
    """A change of a hash: "updated" has `fields`, and "removed" has `names`. Each partition reports "cleared"."""

    kind: Literal["updated", "removed", "deleted", "cleared"]
    key: str
    fields: tuple[Field[V], ...] = ()
    names: tuple[str, ...] = ()
    expired: bool = False
    evicted: bool = False


@dataclass(frozen=True, kw_only=True)
class ListEvent[V = bytes](Event):
    """A change of a list at a position. After "trimmed", only the values from `start` to before `end` remain."""

    kind: Literal["inserted", "updated", "removed", "cleared", "trimmed"]
    position: int = 0
    values: tuple[V, ...] = ()
    previous: V | None = None
    start: int = 0
    end: int = 0


@dataclass(frozen=True, kw_only=True)
class IndexedMapEvent[V = bytes](Event):
    """A change of an indexed map."""

    kind: Literal["appended", "updated", "removed", "cleared"]
    entry: IndexedEntry[V] | None = None
    previous: IndexedEntry[V] | None = None
    expired: bool = False


@dataclass(frozen=True, kw_only=True)
class LockEvent(Event):
    """A change of a lock or semaphore. "lost" and "gave_up" have a reason, such as "lease_expired"."""

    kind: Literal["granted", "renewed", "released", "lost", "gave_up", "queued"]
    request_id: str
    fence: int | None = None
    reason: str | None = None


@dataclass(frozen=True, kw_only=True)
class ElectionEvent(Event):
    """The state of an election after a change."""

    term: Term


@dataclass(frozen=True, kw_only=True)
class QueueEvent(Event):
    """A change of a queue, such as "pushed" or "dead_lettered", with the number of messages if known."""

    kind: str
    count: int | None = None


@dataclass(frozen=True, kw_only=True)
class StreamEvent(Event):
    """A change of a stream, such as "appended", "purged", or "failed" for a message that a consumer has given up."""

    kind: str
    count: int | None = None
    last_sequence: int | None = None
    sequence: int | None = None
    consumer: str | None = None


@dataclass(frozen=True, kw_only=True)
class ObjectEvent(Event):
    """A change of an object."""

    kind: Literal["stored", "deleted", "cleared"]
    name: str = ""
    object: ObjectInfo | None = None


@dataclass(frozen=True, kw_only=True)
class SketchEvent(Event):
    """Data was added to a sketch, or all its data was deleted."""

    deleted: bool


@dataclass(frozen=True, slots=True)
class KeyChange:
    """A change of one key of a keyspace."""

    key: bytes
    current: KeyValue | None
    previous: KeyValue | None


@dataclass(frozen=True, kw_only=True)
class KeyspaceEvent(Event):
    """All changes of one revision. A deleted key has no current version."""

    revision: int
    changes: tuple[KeyChange, ...]
