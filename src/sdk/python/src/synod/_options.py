"""Options of primitives and consumers. None means no limit, or the default of the server."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from synod._core.convert import Duration


@dataclass(frozen=True, kw_only=True)
class TtlOptions:
    """Options of a counter or set: the TTL of an element, or of a counter that changes from 0."""

    default_ttl: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class CollectionOptions:
    """Options of a list, multimap, indexed map or objects. For a multimap, they apply to each key."""

    max_len: int | None = None
    default_ttl: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class CacheOptions:
    """Turns a map or hash into a cache. Each partition enforces an equal share of the limits."""

    max_entries: int | None = None
    max_bytes: int | None = None
    policy: Literal["least_recently_used", "least_frequently_used", "oldest"] = "least_recently_used"
    default_ttl: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class QueueOptions:
    """Options of a queue. A message becomes a dead letter when `max_deliveries` deliveries have failed.

    All workers together get at most `max_rate` deliveries in each `rate_period`, by default a second. A dead letter is
    removed after `dead_max_age`. For these three, None keeps the stored value, and 0 removes it.
    """

    max_len: int | None = None
    default_ttl: Duration | None = None
    max_deliveries: int | None = None
    max_rate: int | None = None
    rate_period: Duration | None = None
    dead_max_age: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class SemaphoreOptions:
    """The number of permits of a semaphore. It replaces the limits in requests."""

    limit: int | None = None


@dataclass(frozen=True, kw_only=True)
class KeyspaceOptions:
    """How many versions of each key remain after a compaction, and the age at which revisions are compacted."""

    history: int | None = None
    max_age: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class StreamOptions:
    """Options of a stream.

    Attributes:
        reject_new: Reject new messages at a limit. That is the default of a new limit unless the retention is "limits".
        discard_old: Remove the oldest messages at a limit, even if consumers wait for them. Requires feature level 6.
    """

    subjects: Sequence[str] = ()
    retention: Literal["limits", "interest", "work_queue"] = "limits"
    max_messages: int | None = None
    max_bytes: int | None = None
    max_messages_per_subject: int | None = None
    max_age: Duration | None = None
    max_message_bytes: int | None = None
    max_consumers: int | None = None
    reject_new: bool = False
    discard_old: bool = False
    duplicate_window: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class ConsumerOptions:
    """Options of a consumer of a stream.

    Attributes:
        filters: Deliver only messages whose subject matches one of these.
        acknowledgment: With "all", acknowledging a message also acknowledges the earlier ones.
        start_at: The first message. Set at most one of `start_at`, `start_sequence` and `start_time`.
        start_sequence: Start at this sequence number.
        start_time: Start at this time, in seconds since 1970.
        acknowledgment_wait: Time until a message is delivered again. Defaults to 30 seconds.
        backoff: Instead, the times after the first, second and later deliveries.
        max_deliveries: Give up on a message after this many deliveries.
        max_pending: Maximum number of messages that are not acknowledged. Defaults to 1,000.
        inactive: Delete the consumer after it was not used for this time.
    """

    filters: Sequence[str] = ()
    acknowledgment: Literal["explicit", "all", "none"] = "explicit"
    start_at: Literal["first", "new", "last_per_subject", "last"] | None = None
    start_sequence: int | None = None
    start_time: float | None = None
    acknowledgment_wait: Duration | None = None
    backoff: Sequence[Duration] = ()
    max_deliveries: int | None = None
    max_pending: int | None = None
    inactive: Duration | None = None


@dataclass(frozen=True, kw_only=True)
class BloomOptions:
    """Options of a Bloom filter: by default 10,000 items with 10,000 errors per million. Fixed after the first item."""

    capacity: int | None = None
    errors_per_million: int | None = None


@dataclass(frozen=True, kw_only=True)
class HyperLogLogOptions:
    """The base-2 logarithm of the size of a HyperLogLog: 10 to 16, by default 14. Fixed after the first item."""

    precision: int | None = None


@dataclass(frozen=True, kw_only=True)
class CountMinOptions:
    """The size of a count-min sketch: by default 2,000 by 7 cells. Fixed after the first item."""

    width: int | None = None
    depth: int | None = None


@dataclass(frozen=True, kw_only=True)
class TopKOptions:
    """Options of a top-k list, which by default has 10 items. Fixed after the first item."""

    k: int | None = None
    width: int | None = None
    depth: int | None = None
    decay_percent: int | None = None


@dataclass(frozen=True, kw_only=True)
class TDigestOptions:
    """The precision of a t-digest: 20 to 500, by default 100. Fixed after the first value."""

    compression: int | None = None
