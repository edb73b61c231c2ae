"""The driver that docs/contributing/conformance.md describes. With `bench SECONDS`, it measures puts instead."""

import asyncio
import functools
import json
import logging
import random
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

import synod
from synod import aio

Json = dict[str, Any]


def say(**line: Any) -> None:
    """Prints one line."""
    print(json.dumps(line), flush=True)


def report(number: int, error: synod.SynodError) -> None:
    """Prints an error."""
    fields = {"code": error.code.value, "mayHaveHappened": error.may_have_happened, "retryable": error.retryable}
    say(id=number, error={**fields, "message": error.message})


def text(message: aio.Message | aio.Delivery) -> str:
    """Returns the content of a message."""
    return (message.value if isinstance(message, aio.Message) else message.message.payload).decode()


def times(request: Json, **fields: str) -> Json:
    """Returns those times of a loop that a request has, in seconds."""
    fields |= {"time_limit": "timeLimitMs", "cleanup_time": "cleanupMs"}
    return {option: request[field] / 1000 for option, field in fields.items() if field in request}


def end(finish: Json) -> None:
    """Raises the exception that `job.finish` or `leader.finish` asks for, if any."""
    message = finish.get("text", "the suite has failed the function")
    error = {
        "error": ValueError(message),
        "panic": RuntimeError(message),
        "exit": SystemExit(2),
        "later": synod.Later(finish.get("delayMs", 0) / 1000),
        "never": synod.Never(message),
        "notHeld": synod.SynodError(synod.Code.NOT_HELD, message),
    }.get(finish.get("how", "error" if finish.get("fail") else "ok"))
    if error is not None and finish.get("wrap"):
        raise RuntimeError("wrapped") from error
    if error is not None:
        raise error


def described(job: synod.JobInfo) -> Json:
    """Returns the result of `queue.job`."""
    return {
        "state": job.state,
        "value": job.value.decode(),
        "headers": job.record.headers,
        "deliveries": job.record.deliveries,
        "excused": job.record.excused,
        "lastError": job.record.last_error or "",
        "worker": job.worker or "",
    }


class Driver:
    """Executes requests concurrently."""

    def __init__(self, client: aio.Client) -> None:
        self._client = client
        self._held: dict[int, aio.Owned] = {}
        self._watches: dict[int, aio.Watch[synod.MapEvent]] = {}
        self._copies: dict[int, aio.LocalCopy[bytes]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        # What `cancel` does for a request, and the outcomes for which the latest functions of the loops wait.
        self._cancel: dict[int, Callable[[], object]] = {}
        self._calls: dict[tuple[int, str], asyncio.Queue[Json]] = {}
        self._deaf: set[asyncio.Queue[Json]] = set()

    async def run(self) -> None:
        """Serves the requests until the input ends."""
        say(ready=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            request = json.loads(line)
            self._cancel[request["id"]] = self._spawn(request["id"], self._serve(request)).cancel
        # The second cancellation ends the grace period of a worker.
        while self._tasks:
            for call in self._deaf:
                call.put_nowait({})
            for task in self._tasks:
                task.cancel()
            await asyncio.wait(self._tasks, timeout=0.1)

    def _spawn(self, number: int, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        async def guarded() -> None:
            try:
                await work
            except synod.SynodError as error:
                report(number, error)
            except (ValueError, RuntimeError, SystemExit) as error:
                fields = {"code": "FUNCTION", "mayHaveHappened": False, "retryable": False}
                say(id=number, error={**fields, "message": repr(error)})

        task = asyncio.create_task(guarded())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _serve(self, request: Json) -> None:
        number, cancel = request["id"], self._cancel[request["id"]]
        try:
            say(id=number, ok=await self._execute(request, request.get("name", "")))
        except asyncio.CancelledError:
            is_read = request["op"] in ("counter.get", "map.get", "map.keys", "map.watch")
            report(number, synod.SynodError(synod.Code.CANCELLED, "the request was canceled", not is_read))
        finally:
            if self._cancel.get(number) is cancel:
                del self._cancel[number]

    def _loop(self, number: int, run: Callable[[synod.Stop], Awaitable[None]]) -> None:
        async def until_stopped() -> None:
            await run(stop)
            say(id=number, ended=True)

        stop = synod.Stop()
        self._cancel[number] = stop.set
        self._spawn(number, until_stopped())

    async def _until_finished(self, request: Json, value: str, canceled: Json) -> Json:
        """Behaves as the mode of a loop requires. Returns the request that ends its function."""
        call = self._calls[request["id"], value] = asyncio.Queue[Json]()
        try:
            if request.get("mode") == "lock":
                await (await self._client.lock(request["lock"]).acquire()).release()
                say(id=request["id"], **canceled)
                return {}
            return await call.get()
        except asyncio.CancelledError:
            say(id=request["id"], **canceled)
            if request.get("mode") != "deaf":
                raise
        self._deaf.add(call)
        return await call.get()

    async def _lead(self, request: Json, leadership: aio.Held) -> None:
        say(id=request["id"], leading=leadership.fence)
        end(await self._until_finished(request, "", {"stopped": leadership.fence}))

    async def _job(self, request: Json, message: aio.Message | aio.Delivery) -> None:
        number, value = request["id"], text(message)
        if request.get("mode") == "auto":
            say(id=number, done=value, deliveries=message.deliveries)
            return
        record = {"messageId": message.id, "headers": message.headers} if isinstance(message, aio.Message) else {}
        say(id=number, started=value, deliveries=message.deliveries, **record)
        finish = await self._until_finished(request, value, {"aborted": value})
        if finish.get("how") == "ack":
            await message.ack()
        end(finish)

    def _work(self, request: Json, source: aio.Queue | aio.Consumer) -> None:
        options = times(request, retry_delay="retryDelayMs", grace="graceMs")
        if isinstance(source, aio.Queue):
            options |= times(request, visibility="visibilityMs")
        options |= {option: request[option] for option in ("concurrency", "prefetch") if option in request}
        job = functools.partial(self._job, request)
        self._loop(request["id"], lambda stop: source.work(job, stop=stop, name=request.get("worker"), **options))

    async def _acknowledge(self, number: int, messages: Sequence[aio.Message | aio.Delivery | None]) -> Json:
        self._cancel.pop(number, None)
        for message in messages:
            if message is not None and await message.ack():
                return {"value": text(message)}
        return {}

    def _keep(self, number: int, held: aio.Held) -> int:
        self._held[number] = held
        held.on_lost(lambda: say(id=number, lost=True))
        return held.fence

    async def _forward(self, number: int, watch: aio.Watch[synod.MapEvent]) -> None:
        async for event in watch:
            say(id=number, event={"key": event.key, "version": event.version, "cursor": event.cursor})

    def _map(self, request: Json) -> aio.Map[bytes]:
        entries = self._client.map(request["name"])
        return entries.fenced(synod.Fence(request["lock"], request["fence"])) if "fence" in request else entries

    async def _execute(self, request: Json, name: str) -> Json:
        client, number = self._client, request["id"]
        wait = request["waitMs"] / 1000 if "waitMs" in request else None
        lease = (request.get("leaseMs") or request.get("timeoutMs", 0)) / 1000
        match request["op"]:
            case "counter.increment":
                counter = client.counter(name)
                if "timeoutMs" in request:
                    counter = counter.with_timeout(request["timeoutMs"] / 1000)
                return {"value": await counter.increment(request["delta"])}
            case "counter.get":
                return {"value": await client.counter(name).get()}
            case "map.put":
                ttl = {"keep_ttl": request.get("keepTtl", False), **times(request, ttl="ttlMs")}
                put = await self._map(request).put(
                    request["key"], request["value"], if_version=request.get("ifVersion"), **ttl
                )
                return {"version": put.version}
            case "map.get":
                entry = await client.map(name).get(request["key"])
                return {} if entry is None else {"value": entry.value.decode(), "version": entry.version}
            case "map.keys":
                return {"keys": [key async for key in client.map(name).keys()]}  # noqa: SIM118
            case "map.len":
                return {"len": await client.map(name).len()}
            case "map.create":
                await self._map(request).create()
            case "map.clear":
                try:
                    await client.map(name).clear(prefix=request["prefix"])  # type: ignore[call-arg]
                except TypeError as error:
                    raise synod.SynodError(synod.Code.INVALID, str(error)) from error
            case "value.set":
                await client.value(name).set(request["value"], if_version=request["ifVersion"])
            case "hash.set":
                key = request["key"]
                await client.hash(name).set(key, {key: request["value"]}, if_version=request["ifVersion"])
            case "keyspace.put":
                await client.keyspace(name).put(request["key"], request["value"])
            case "keyspace.remove":
                return {"removed": await client.keyspace(name).remove(prefix=request["prefix"])}
            case "stream.publish":
                await client.stream(name).publish(request["key"], request["value"])
            case "stream.purge":
                return {"removed": await client.stream(name).purge(request["filter"])}
            case "map.transact" if "ifVersion" in request:
                put_if = functools.partial(synod.MapOp.put, if_version=request["ifVersion"])
                await client.map(name).transact(*(put_if(*entry) for entry in request["inserts"].items()))
            case "map.transact":
                await client.map(name).transact(*(synod.MapOp.insert(*entry) for entry in request["inserts"].items()))
            case "map.watch":
                watch = self._watches[number] = await client.map(name).watch(after=request.get("cursor"))
                self._spawn(number, self._forward(number, watch))
            case "map.expire":
                return {"found": await client.map(name).expire(request["key"], request["ttlMs"] / 1000)}
            case "map.copy":
                limit = {"max_bytes": request["maxBytes"]} if "maxBytes" in request else {}
                self._copies[number] = await client.map(name).local_copy(prefix=request.get("prefix", ""), **limit)
            case "copy.read":
                local = self._copies[request["of"]]
                return {"current": local.current, "entries": {it.key: it.value.decode() for it in local.entries()}}
            case "watch.stale":
                return {"stale": self._watches[request["of"]].stale}
            case "queue.push":
                await client.queue(name).push(request["value"])
            case "queue.enqueue":
                enqueued = await client.queue(name).enqueue(
                    request["value"],
                    id=request.get("messageId") or None,
                    headers=request.get("headers"),
                    delay=request.get("delayMs", 0) / 1000 or None,
                )
                return {"messageId": enqueued.id, "duplicate": enqueued.duplicate}
            case "queue.job":
                job = await client.queue(name).job(request["messageId"])
                return {} if job is None else described(job)
            case "queue.cancel" | "queue.retry":
                change = client.queue(name).cancel if request["op"] == "queue.cancel" else client.queue(name).retry
                return {} if (previous := await change(request["messageId"])) is None else {"previous": previous}
            case "queue.move":
                moved = await client.queue(name).move_to(request["destination"])
                return {} if moved is None else {"value": moved.decode()}
            case "queue.take":
                visibility = request.get("visibilityMs", 30_000) / 1000
                return await self._acknowledge(
                    number, await client.queue(name).receive(wait=wait or 0, visibility=visibility)
                )
            case "stream.take":
                consumer = client.stream(name).consumer(request["consumer"])
                return await self._acknowledge(number, await consumer.fetch(wait=wait or 0))
            case "stream.consume":
                async with client.stream(name).consumer(request["consumer"]).consume(prefetch=16) as deliveries:
                    return await self._acknowledge(number, [await deliveries.next(wait)])
            case "queue.work":
                self._work(request, client.queue(name))
            case "stream.work":
                self._work(request, client.stream(name).consumer(request["consumer"]))
            case "job.finish" | "leader.finish":
                if (call := self._calls.pop((request["of"], request.get("value", "")), None)) is not None:
                    call.put_nowait(request)
            case "lock.acquire":
                return {"fence": self._keep(number, await client.lock(name).acquire(lease=lease, wait=wait))}
            case "lock.acquireAll":
                self._held[number] = await client.lock_all(*request["names"], lease=lease, wait=wait)
            case "semaphore.acquire":
                held = await client.semaphore(name).acquire(limit=request["limit"], lease=lease, wait=wait)
                return {"fence": self._keep(number, held)}
            case "lock.held":
                return {"held": self._held[request["of"]].held}
            case "lock.release" | "election.resign":
                if not await self._held[request["of"]].release():
                    raise synod.SynodError(synod.Code.NOT_HELD, "the lock was lost")
            case "election.campaign":
                held = await client.election(name).campaign(request["candidate"], timeout=lease)
                return {"term": self._keep(number, held)}
            case "election.lead":
                election, lead = client.election(name), functools.partial(self._lead, request)
                options = {"timeout": lease, **times(request)}
                self._loop(number, lambda stop: election.lead(request["candidate"], lead, stop=stop, **options))
            case "cancel":
                self._cancel.pop(request["of"], lambda: None)()
            case "state":
                return {"connected": client.connected}
            case "block":
                time.sleep(request["ms"] / 1000)  # noqa: ASYNC251
            case unknown:
                raise synod.SynodError(synod.Code.INVALID, f"unknown op {unknown!r}")
        return {}


async def bench(client: aio.Client, duration: float) -> None:
    """Prints the puts per second of 64 concurrent writers."""
    entries, value, start = client.map("bench"), bytes(256), time.monotonic()

    async def write() -> int:
        puts = 0
        while time.monotonic() < start + duration:
            await entries.put(f"key-{random.randrange(100_000)}", value)
            puts += 1
        return puts

    puts = sum(await asyncio.gather(*(write() for _ in range(64))))
    print(round(puts / (time.monotonic() - start)))


async def main() -> int:
    """Returns the exit code."""
    try:
        client = await aio.connect()
    except synod.SynodError as error:
        report(0, error)
        return 1
    async with client:
        await (bench(client, float(sys.argv[2])) if sys.argv[1:2] == ["bench"] else Driver(client).run())
    return 0


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    sys.exit(asyncio.run(main()))
