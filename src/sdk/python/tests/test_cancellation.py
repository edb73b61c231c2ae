"""Cancels each operation that can hold something, at every tick of both event loops and after random delays."""

import asyncio
import contextlib
import itertools
import random
import threading
import time
from collections.abc import Awaitable, Callable

import pytest
from expect import Run, eventually

import synod
from synod import Client, aio
from synod._core.runtime import current

LONG = 600
Operation = Callable[[aio.Client, str], Awaitable[object]]


async def use(resource: contextlib.AbstractAsyncContextManager) -> None:
    async with resource:
        pass


async def nothing(_: object) -> None:
    pass


async def run_locked(client: aio.Client, name: str) -> None:
    async with client.lock(name).acquire(lease=LONG) as held:
        await held.run(nothing)


async def in_steps(function: Callable[[], object], steps: int) -> None:
    """Calls a function while the thread of the clients stands still after a number of its ticks."""
    runtime, reached, resume = current(), threading.Event(), threading.Event()

    def tick(left: int) -> None:
        if left:
            asyncio.get_running_loop().call_soon(tick, left - 1)
        else:
            reached.set()
            resume.wait()

    runtime.post(lambda: tick(steps))
    reached.wait()
    function()
    await asyncio.sleep(0)
    resume.set()


async def sweep(start: Callable[[str], Awaitable[object]], prepare: Callable[[str], object] = str) -> list[str]:
    """Returns the names that the canceled operations have used."""
    names, numbers = [], itertools.count()

    async def begin() -> asyncio.Future[object]:
        names.append(name := f"name-{next(numbers)}")
        prepare(name)
        task = asyncio.ensure_future(start(name))
        await asyncio.sleep(0)
        return task

    async def end(task: asyncio.Future[object]) -> None:
        await asyncio.wait([task])
        assert task.cancelled() or task.exception() is None

    for steps in range(8):
        await in_steps((task := await begin()).cancel, steps)
        await end(task)
    started = time.monotonic()
    await (await begin())
    duration = min(time.monotonic() - started, 0.1)
    for blocks in (False, True) * 6:
        task, delay = await begin(), random.uniform(0, duration)
        # A loop that blocks leaves a finished result untaken.
        await asyncio.sleep(0 if blocks else delay)
        time.sleep(delay * blocks)  # noqa: ASYNC251
        task.cancel()
        await end(task)
    return names


def lock_is_free(client: Client, name: str) -> bool:
    return not (info := client.lock(name).info()).holders and not info.queue


def election_is_empty(client: Client, name: str) -> bool:
    return client.election(name).term().leader is None


HOLDERS: dict[str, tuple[Operation, Callable[[Client, str], bool]]] = {
    "lock": (run_locked, lock_is_free),
    "lock_all": (
        lambda client, name: use(client.lock_all(name, f"{name}-2", lease=LONG)),
        lambda client, name: lock_is_free(client, name) and lock_is_free(client, f"{name}-2"),
    ),
    "semaphore": (
        lambda client, name: use(client.semaphore(name).acquire(limit=1, lease=LONG)),
        lambda client, name: not client.semaphore(name).info().holders,
    ),
    "campaign": (lambda client, name: use(client.election(name).campaign("a", timeout=LONG)), election_is_empty),
    "enter": (lambda client, name: use(client.election(name).enter("a", timeout=LONG)), election_is_empty),
    "lead": (lambda client, name: client.election(name).lead("a", nothing, timeout=LONG), election_is_empty),
    "lease": (
        lambda client, name: use(client.keyspace(name).lease(LONG)),
        lambda client, name: not list(client.keyspace(name).leases()),
    ),
    "watch": (lambda client, name: use(client.map(name).watch(initial=True)), lambda client, name: True),
    "follow": (lambda client, name: use(client.stream(name).follow()), lambda client, name: True),
}


async def settled(client: aio.Client, condition: Callable[[], object]) -> None:
    link = client._link
    await asyncio.to_thread(
        eventually, lambda: not (link.resources or link.calls._running or link.cleanup._running) and condition()
    )


@pytest.mark.parametrize("kind", HOLDERS)
def test_canceled_operation_holds_nothing(run: Run, synod_client: Client, kind: str) -> None:
    operation, is_free = HOLDERS[kind]

    async def scenario(client: aio.Client) -> None:
        names = await sweep(lambda name: operation(client, name))
        await settled(client, lambda: all(is_free(synod_client, name) for name in names))

    run(scenario)


def test_release_that_has_begun_cannot_be_canceled(run: Run, synod_client: Client) -> None:
    async def work(lock: aio.Lock) -> None:
        async with lock.acquire(lease=LONG):
            asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)

    async def scenario(client: aio.Client) -> None:
        for number in range(10):
            await asyncio.wait([asyncio.create_task(work(client.lock(str(number))))])
        await settled(client, lambda: all(lock_is_free(synod_client, str(number)) for number in range(10)))

    run(scenario)


@pytest.mark.parametrize("kind", ["receive", "wait", "consume", "work", "fetch"])
def test_message_that_the_program_has_not_seen_is_not_delivered(run: Run, synod_client: Client, kind: str) -> None:
    seen = set()

    def prepare(name: str) -> None:
        if kind == "fetch":
            synod_client.stream(name).create_consumer("c", synod.ConsumerOptions(acknowledgment_wait=LONG))
            synod_client.stream(name).publish("a", name)
        else:
            synod_client.queue(name).push(name)

    async def receive(client: aio.Client, name: str) -> None:
        jobs, stop = client.queue(name), synod.Stop()

        async def see(_: object) -> None:
            seen.add(name)
            stop.set()

        if kind == "work":
            await jobs.work(see, visibility=LONG, stop=stop)
        elif kind == "consume":
            async with jobs.consume(visibility=LONG) as messages:
                await see(await messages.next())
        elif kind == "fetch":
            await see(await client.stream(name).consumer("c").fetch(wait=LONG))
        else:
            await see(await jobs.receive(visibility=LONG, wait=LONG if kind == "wait" else 0))

    async def scenario(client: aio.Client) -> None:
        names = await sweep(lambda name: receive(client, name), prepare)
        await settled(client, lambda: True)
        for name in set(names) - seen:
            source = client.stream(name).consumer("c").fetch if kind == "fetch" else client.queue(name).receive
            assert [message.deliveries for message in await source(wait=30)] == [1], name

    run(scenario)


def test_canceled_upload_leaves_no_chunks(run: Run, synod_client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(client: aio.Client) -> None:
        monkeypatch.setattr("uuid.uuid4", lambda: type("Id", (), {"hex": "known"}))
        names = await sweep(lambda name: client.objects(name).put("a", b"abc", chunk_size=1))
        # A committed upload has no chunks of its own either.
        await settled(
            client,
            lambda: all((files := synod_client.objects(n)).info("a") or not files.uploaded("known") for n in names),
        )

    run(scenario)
