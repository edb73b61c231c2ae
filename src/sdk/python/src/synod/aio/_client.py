"""The connection to a group."""

import copy
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Literal, TypedDict, Unpack, overload

from synod._codecs import BYTES, Codec
from synod._core import settings, streams
from synod._core.connection import Connection
from synod._core.convert import Duration, marks_defaults, millis
from synod._core.job import Mode, finished
from synod._core.link import Link
from synod._core.outside import LateChoice, connect_either
from synod._core.settings import Certificates, Settings
from synod._errors import Code, SynodError
from synod._records import PrimitiveInfo
from synod._wire import group_pb2, reference_pb2, rpc
from synod.aio._base import Feed
from synod.aio._bridge import Opening, opening, run
from synod.aio._coordination import Election, HeldLocks, Lock, Semaphore, take
from synod.aio._data import Counter, Hash, IndexedMap, List, Map, MultiMap, Set, Value
from synod.aio._keyspace import Keyspace
from synod.aio._objects import Objects
from synod.aio._queues import Queue, Stream
from synod.aio._sketches import Bloom, CountMin, HyperLogLog, TDigest, TopK

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer


def _described(found: Any) -> PrimitiveInfo:
    kinds: Any = group_pb2.WholeRequest.DESCRIPTOR.fields_by_name["kind"].enum_type
    kind = kinds.values_by_number.get(found.kind)
    return PrimitiveInfo(found.name, kind.name.removeprefix("KIND_").lower() if kind else "unknown")


class Client:
    """A client of one group, from `connect`. Tasks and threads can share it, and a forked child can use it."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._timeout: float | None = None

    @property
    def _link(self) -> Link:
        return self._connection.link

    @property
    def connected(self) -> bool:
        """Whether a node has responded since the last failure. Otherwise, the client looks for one."""
        link = self._link
        if not link.health.connected and not link.closed:
            # A lazy client or a forked child has not tried yet.
            link.runtime.start()
            link.runtime.post(link.probe)
        return link.health.connected

    @opening
    async def watch_connection(self) -> Feed[bool]:
        """Starts a feed that has the value of `connected`, and then each change."""
        link = self._link
        feed = await Feed[bool](self._connection, link.health.states())._start()
        feed._endless = True
        link.runtime.post(link.probe)
        return feed

    def with_timeout(self, timeout: Duration) -> Client:
        """Returns the same client with another timeout for its handles. Closing one closes both."""
        client = copy.copy(self)
        client._timeout = settings.timeout_seconds(timeout)
        return client

    @property
    def group(self) -> str:
        """The group, as "namespace/name". Before a lazy client has connected, only what its settings name."""
        return self._link.directory.group

    @property
    def application(self) -> str:
        """The application, whose clients share primitives."""
        return self._link.settings.application

    async def close(self) -> None:
        """Releases all locks, ends all streams, and lets calls in progress raise CANCELLED."""
        await run(self._link, finished(self._link.close), mode=Mode.RELEASE)

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def primitives(self) -> Feed[PrimitiveInfo]:
        """Lists the primitives of the application, in no order."""
        request = rpc.Group.ListPrimitives(group=self.group, application=self.application)
        request.timeout = self._timeout
        return Feed(self._connection, streams.primitives(self._link, request, _described), request)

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
            primitive=self._connection.locate(reference_pb2.PrimitiveReference()),
            locks=locks,
            request_id=request_id,
            lease_ms=millis("lease", lease),
            metadata=metadata,
            lock_delay_ms=millis("lock_delay", lock_delay),
        )
        wanted, request.timeout = [*names, *readers], self._timeout
        owned, fences = await take(self._connection, request, rpc.Lock.Renew, rpc.Lock.Release, wanted, wait)
        return HeldLocks(self._connection, owned, dict(zip(wanted, fences, strict=True)), self._timeout)

    def counter(self, name: str) -> Counter:
        """Returns the handle of a counter."""
        return Counter(self._connection, name, self._timeout)

    def value[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> Value[V]:
        """Returns the handle of a value."""
        return Value(self._connection, name, self._timeout, codec)

    def map[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> Map[V]:
        """Returns the handle of a map, which can be a cache."""
        return Map(self._connection, name, self._timeout, codec)

    def set(self, name: str) -> Set:
        """Returns the handle of a set."""
        return Set(self._connection, name, self._timeout)

    def multimap(self, name: str) -> MultiMap:
        """Returns the handle of a multimap."""
        return MultiMap(self._connection, name, self._timeout)

    def hash[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> Hash[V]:
        """Returns the handle of a hash, which can be a cache."""
        return Hash(self._connection, name, self._timeout, codec)

    def list[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> List[V]:
        """Returns the handle of a list."""
        return List(self._connection, name, self._timeout, codec)

    def indexed_map[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> IndexedMap[V]:
        """Returns the handle of an indexed map."""
        return IndexedMap(self._connection, name, self._timeout, codec)

    def keyspace(self, name: str) -> Keyspace:
        """Returns the handle of a keyspace."""
        return Keyspace(self._connection, name, self._timeout)

    def objects(self, name: str) -> Objects:
        """Returns the handle of a store of objects."""
        return Objects(self._connection, name, self._timeout)

    def lock(self, name: str) -> Lock:
        """Returns the handle of a lock."""
        return Lock(self._connection, name, self._timeout)

    def semaphore(self, name: str) -> Semaphore:
        """Returns the handle of a semaphore."""
        return Semaphore(self._connection, name, self._timeout)

    def election(self, name: str) -> Election:
        """Returns the handle of an election."""
        return Election(self._connection, name, self._timeout)

    def queue[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> Queue[V]:
        """Returns the handle of a queue."""
        return Queue(self._connection, name, self._timeout, codec)

    def stream[V = bytes](self, name: str, codec: Codec[V] = BYTES) -> Stream[V]:
        """Returns the handle of a stream."""
        return Stream(self._connection, name, self._timeout, codec)

    def bloom(self, name: str) -> Bloom:
        """Returns the handle of a Bloom filter."""
        return Bloom(self._connection, name, self._timeout)

    def hyperloglog(self, name: str) -> HyperLogLog:
        """Returns the handle of a HyperLogLog."""
        return HyperLogLog(self._connection, name, self._timeout)

    def count_min(self, name: str) -> CountMin:
        """Returns the handle of a count-min sketch."""
        return CountMin(self._connection, name, self._timeout)

    def top_k(self, name: str) -> TopK:
        """Returns the handle of a top-k list."""
        return TopK(self._connection, name, self._timeout)

    def t_digest(self, name: str) -> TDigest:
        """Returns the handle of a t-digest."""
        return TDigest(self._connection, name, self._timeout)


class _Arguments(TypedDict, total=False):
    credentials: str | os.PathLike[str] | None
    controller: str | None
    controller_ca: Certificates | None
    token: str | None
    token_file: str | os.PathLike[str] | None
    ca: Certificates | None
    tls_dir: str | os.PathLike[str] | None
    namespace: str | None
    group: str | None
    application: str | None
    timeout: Duration
    tracer: "Tracer | None"  # noqa: UP037 (the optional package is not imported when a program inspects this)


@overload
def connect(
    addresses: str | Sequence[str] | None = None, *, lazy: Literal[False] = False, **arguments: Unpack[_Arguments]
) -> Opening[Client]: ...
@overload
def connect(
    addresses: str | Sequence[str] | None = None, *, lazy: Literal[True], **arguments: Unpack[_Arguments]
) -> Client: ...
@marks_defaults("timeout")
def connect(
    addresses: str | Sequence[str] | None = None,
    *,
    credentials: str | os.PathLike[str] | None = None,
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
    tracer: "Tracer | None" = None,  # noqa: UP037
    lazy: bool = False,
) -> Any:
    """Connects to a group. Without arguments: in a pod to the only group of its namespace, elsewhere to `synod dev`.

    Args:
        addresses: `host` or `host:port` of one or more nodes. Defaults to `SYNOD_ADDRESSES`; if a controller is set,
            only if the group uses TLS and the nodes that the controller names do not respond first.
            In a pod with a token, the controller provides their CA and the grant, unless they start with `http://`.
        credentials: Directory with `ca.crt`, `tls.crt`, `tls.key` and `addresses`, such as a mounted Secret. The client
            then needs no controller, token or group, and loads renewed files while it runs. `addresses` and `ca`
            replace their files. Defaults to `SYNOD_CREDENTIALS`, unless you pass addresses, a controller, a token or
            `tls_dir`.
        controller: `https://host:port`, or `http://host:port` for plain text. Defaults to `SYNOD_CONTROLLER`.
        controller_ca: CA certificates of the controller, as PEM text or a path. Defaults to `SYNOD_CONTROLLER_CA`, then
            in a pod to those that the operator publishes.
        token: Token for the controller. Defaults to `SYNOD_TOKEN`.
        token_file: File with the token, read for each call. Defaults to `SYNOD_TOKEN_FILE`, then to that of the pod.
        ca: CA certificates of the nodes, as PEM text or a path. Defaults to `SYNOD_CA`, then to those that the
            controller provides.
        tls_dir: Directory with `ca.crt`, `tls.crt` and `tls.key`, for the nodes of a group on plain machines.
            Defaults to `SYNOD_TLS_DIR`.
        namespace: Defaults to `SYNOD_NAMESPACE`, then to the namespace of the pod, then to "default".
        group: "name" or "namespace/name". Defaults to `SYNOD_GROUP`, then to the only group of the namespace.
        application: A separate set of names within the group. Defaults to `SYNOD_APPLICATION`.
        timeout: How long this call and each later operation retries. `SYNOD_TIMEOUT` replaces the default.
        tracer: A tracer of OpenTelemetry, which gets a span for each operation.
        lazy: Return the client at once, with asyncio without `await`. It reads the variables and files, and connects,
            when it is first used. So a module can create it, and its handles, when it is imported.
    """

    def resolve() -> Settings:
        if tracer is not None and not hasattr(tracer, "start_span"):
            raise SynodError(Code.INVALID, f'invalid tracer {tracer!r}: use opentelemetry.trace.get_tracer("synod")')
        return settings.resolve(
            addresses,
            controller,
            controller_ca,
            token,
            token_file,
            ca,
            tls_dir,
            namespace,
            group,
            application,
            timeout,
            credentials,
        )

    @opening
    async def now() -> Client:
        link = Link(resolve(), tracer)
        return Client(Connection(await run(link, connect_either(link), mode=Mode.OBSERVE, undo=Link.close)))

    return Client(Connection(lambda test: Link(test or resolve(), tracer, LateChoice))) if lazy else now()
