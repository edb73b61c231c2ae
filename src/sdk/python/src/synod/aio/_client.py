"""The connection to a group."""

import os
from collections.abc import Sequence
from typing import Any

from synod._core import streams
from synod._core.convert import Duration, millis
from synod._core.job import finished
from synod._core.link import Link
from synod._core.settings import Certificates, ControllerSettings, Settings
from synod._errors import Code, SynodError
from synod._records import PrimitiveInfo
from synod._wire import group_pb2, rpc
from synod.aio._base import Connection, Feed
from synod.aio._bridge import opening, run
from synod.aio._coordination import Election, HeldLocks, Lock, Semaphore, take
from synod.aio._data import Counter, Hash, IndexedMap, List, Map, MultiMap, Set, Value
from synod.aio._keyspace import Keyspace
from synod.aio._messages import Queue, Stream
from synod.aio._objects import Objects
from synod.aio._sketches import Bloom, CountMin, HyperLogLog, TDigest, TopK


def _described(found: Any) -> PrimitiveInfo:
    kinds: Any = group_pb2.WholeRequest.DESCRIPTOR.fields_by_name["kind"].enum_type
    kind = kinds.values_by_number.get(found.kind)
    return PrimitiveInfo(found.name, kind.name.removeprefix("KIND_").lower() if kind else "unknown")


class Client:
    """A client of one group, from `connect`. Tasks and threads can share it."""

    def __init__(self, connection: Connection) -> None:
        self._connection, self._link = connection, connection.link

    @property
    def group(self) -> str:
        """The group, as "namespace/name"."""
        return self._link.directory.group

    @property
    def application(self) -> str:
        """The application, whose clients share primitives."""
        return self._link.settings.application

    async def close(self) -> None:
        """Releases all locks, ends all streams, and lets calls in progress raise CANCELLED."""
        await run(None, finished(self._link.close))

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def primitives(self) -> Feed[PrimitiveInfo]:
        """Lists the primitives of the application, in no order."""
        request = rpc.Group.ListPrimitives(group=self.group, application=self.application)
        return Feed(self._connection, streams.primitives(self._link, request, _described))

    @opening
    async def lock_all(
        self,
        *names: str,
        shared: Sequence[str] = (),
        wait: Duration | None = None,
        lease: Duration = 15,
        metadata: str = "",
        lock_delay: Duration = 0,
        request_id: str | None = None,
    ) -> HeldLocks:
        """Acquires up to 64 locks, all or none, without a deadlock. Those in `shared` are acquired for reading.

        `Lock.acquire` describes the other arguments.
        """
        readers = [shared] if isinstance(shared, str) else shared
        locks = [{"name": name, "mode": "MODE_WRITE"} for name in names]
        locks += [{"name": name, "mode": "MODE_READ"} for name in readers]
        request = rpc.Group.AcquireAll(
            primitive=self._connection.reference(""),
            locks=locks,
            request_id=request_id,
            lease_ms=millis("lease", lease),
            metadata=metadata,
            lock_delay_ms=millis("lock_delay", lock_delay),
        )
        wanted = [*names, *readers]
        owned, fences = await take(self._connection, rpc.Lock, request, wanted, wait)
        return HeldLocks(self._connection, owned, dict(zip(wanted, fences, strict=True)))

    def counter(self, name: str) -> Counter:
        """Returns the handle of a counter."""
        return Counter(self._connection, name)

    def value(self, name: str) -> Value:
        """Returns the handle of a value."""
        return Value(self._connection, name)

    def map(self, name: str) -> Map:
        """Returns the handle of a map, which can be a cache."""
        return Map(self._connection, name)

    def set(self, name: str) -> Set:
        """Returns the handle of a set."""
        return Set(self._connection, name)

    def multimap(self, name: str) -> MultiMap:
        """Returns the handle of a multimap."""
        return MultiMap(self._connection, name)

    def hash(self, name: str) -> Hash:
        """Returns the handle of a hash, which can be a cache."""
        return Hash(self._connection, name)

    def list(self, name: str) -> List:
        """Returns the handle of a list."""
        return List(self._connection, name)

    def indexed_map(self, name: str) -> IndexedMap:
        """Returns the handle of an indexed map."""
        return IndexedMap(self._connection, name)

    def keyspace(self, name: str) -> Keyspace:
        """Returns the handle of a keyspace."""
        return Keyspace(self._connection, name)

    def objects(self, name: str) -> Objects:
        """Returns the handle of a store of objects."""
        return Objects(self._connection, name)

    def lock(self, name: str) -> Lock:
        """Returns the handle of a lock."""
        return Lock(self._connection, name)

    def semaphore(self, name: str) -> Semaphore:
        """Returns the handle of a semaphore."""
        return Semaphore(self._connection, name)

    def election(self, name: str) -> Election:
        """Returns the handle of an election."""
        return Election(self._connection, name)

    def queue(self, name: str) -> Queue:
        """Returns the handle of a queue."""
        return Queue(self._connection, name)

    def stream(self, name: str) -> Stream:
        """Returns the handle of a stream."""
        return Stream(self._connection, name)

    def bloom(self, name: str) -> Bloom:
        """Returns the handle of a Bloom filter."""
        return Bloom(self._connection, name)

    def hyperloglog(self, name: str) -> HyperLogLog:
        """Returns the handle of a HyperLogLog."""
        return HyperLogLog(self._connection, name)

    def count_min(self, name: str) -> CountMin:
        """Returns the handle of a count-min sketch."""
        return CountMin(self._connection, name)

    def top_k(self, name: str) -> TopK:
        """Returns the handle of a top-k list."""
        return TopK(self._connection, name)

    def t_digest(self, name: str) -> TDigest:
        """Returns the handle of a t-digest."""
        return TDigest(self._connection, name)


@opening
async def connect(
    addresses: str | Sequence[str] | None = None,
    *,
    controller: str | None = None,
    controller_ca: Certificates | None = None,
    token: str | None = None,
    token_file: str | os.PathLike[str] | None = None,
    ca: Certificates | None = None,
    tls_dir: str | os.PathLike[str] | None = None,
    namespace: str | None = None,
    group: str | None = None,
    application: str | None = None,
    timeout: Duration = 10,
) -> Client:
    """Connects to a group. Without arguments: in a pod to the only group of its namespace, elsewhere to `synod dev`.

    Args:
        addresses: `host:port` of one or more nodes. Then the client uses a controller only if the argument names one.
        controller: `https://host:port`, or `http://host:port` for plain text. Defaults to `SYNOD_CONTROLLER`.
        controller_ca: CA certificates of the controller, as PEM text or a path. Defaults to `SYNOD_CONTROLLER_CA`, then
            in a pod to those that the operator publishes.
        token: Token for the controller. Defaults to `SYNOD_TOKEN`.
        token_file: File with the token, read for each call. Defaults to `SYNOD_TOKEN_FILE`, then to that of the pod.
        ca: CA certificates of the nodes, as PEM text or a path. Defaults to those that the controller provides.
        tls_dir: Directory with `ca.crt`, `tls.crt` and `tls.key`, for the nodes of a group on plain machines.
        namespace: Defaults to `SYNOD_NAMESPACE`, then to the namespace of the pod, then to "default".
        group: "name" or "namespace/name". Defaults to `SYNOD_GROUP`, then to the only group of the namespace.
        application: A separate set of names within the group.
        timeout: How long this call and each later operation retries.
    """
    if addresses is None or controller is not None:
        access = ControllerSettings.read(controller, controller_ca, token, token_file)
    elif (controller_ca, token, token_file) == (None, None, None):
        access = None
    else:
        raise SynodError(Code.INVALID, "a token and controller_ca are only for a controller: also pass `controller`")
    link = Link(Settings.read(addresses, access, ca, namespace, group, application, timeout, tls_dir))
    await run(None, link.connect(), undo=lambda _: link.close())
    return Client(Connection(link))
