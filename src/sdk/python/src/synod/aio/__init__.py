"""The asyncio API. Errors, options and results are in `synod`."""

from synod.aio._base import Feed, Fenced, Listing, Primitive, Subscription, Watch
from synod.aio._bridge import Content
from synod.aio._client import Client, connect
from synod.aio._coordination import Candidacy, Election, Held, HeldLocks, Lock, Owned, Semaphore
from synod.aio._data import Counter, Hash, IndexedMap, List, Map, MultiMap, Set, Value
from synod.aio._keyspace import Keyspace, Lease
from synod.aio._local_copy import LocalCopy
from synod.aio._messages import Delivery, Message
from synod.aio._objects import Objects
from synod.aio._queues import Consumer, Queue, Stream
from synod.aio._sketches import Bloom, CountMin, HyperLogLog, TDigest, TopK

__all__ = [
    "Bloom",
    "Candidacy",
    "Client",
    "Consumer",
    "Content",
    "CountMin",
    "Counter",
    "Delivery",
    "Election",
    "Feed",
    "Fenced",
    "Hash",
    "Held",
    "HeldLocks",
    "HyperLogLog",
    "IndexedMap",
    "Keyspace",
    "Lease",
    "List",
    "Listing",
    "LocalCopy",
    "Lock",
    "Map",
    "Message",
    "MultiMap",
    "Objects",
    "Owned",
    "Primitive",
    "Queue",
    "Semaphore",
    "Set",
    "Stream",
    "Subscription",
    "TDigest",
    "TopK",
    "Value",
    "Watch",
    "connect",
]
