"""What is special about asyncio: concurrency, cancellation, and a loop that blocks."""

import asyncio
import io
import time
from collections.abc import AsyncIterator

import grpc
import pytest
from expect import Run, eventually

from synod import Client, aio
from synod._core.runtime import current
from synod.testing import Group


def background_tasks() -> int:
    return len(asyncio.all_tasks(current().mailbox.loop))


def test_concurrent_writes_count_once(run: Run) -> None:
    async def scenario(client: aio.Client) -> None:
        values = await asyncio.gather(*(client.counter("hits").increment() for _ in range(1200)))
        assert sorted(values) == list(range(1, 1201))

    run(scenario)


def test_renewal_continues_while_the_loop_blocks(run: Run) -> None:
    async def scenario(client: aio.Client) -> None:
        lock, election, keys = client.lock("deploy"), client.election("scheduler"), client.keyspace("keys")
        async with lock.acquire(lease=4) as held, election.campaign("a", timeout=4) as leads, keys.lease(4) as lease:
            time.sleep(4.5)  # noqa: ASYNC251
            assert (held.held, leads.held, lease.held) == (True, True, True)
            assert await lock.check_fence(held.fence)
            assert (await election.term()).leader == "a"
            assert await keys.renew_lease(lease.id)

    run(scenario)


def test_canceled_wait_for_an_event_loses_none(run: Run) -> None:
    async def scenario(client: aio.Client) -> None:
        async with client.counter("hits").watch() as changes:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(changes), 0.05)
            await client.counter("hits").increment()
            assert (await anext(changes)).value == 1
            waiter = asyncio.create_task(changes.next())
            await asyncio.sleep(0)
        assert await waiter is None

    run(scenario)


def test_tasks_share_a_consumer(run: Run) -> None:
    async def scenario(client: aio.Client) -> None:
        async with client.queue("jobs").consume() as messages:
            taken = asyncio.gather(*(anext(messages) for _ in range(3)))
            await client.queue("jobs").push(*"abc")
            assert sorted(message.value for message in await taken) == [b"a", b"b", b"c"]

    run(scenario)


def test_canceled_calls_and_dropped_streams_leak_nothing(run: Run, synod_client: Client) -> None:
    lock, jobs, election = synod_client.lock("deploy"), synod_client.queue("jobs"), synod_client.election("scheduler")
    lock.acquire(lease=600)
    election.campaign("a", timeout=600)
    synod_client.map("users").put("a", "")

    def waiting() -> tuple[int, int, int]:
        return len(lock.info().queue), jobs.status().waiting, len(election.term().queue)

    async def scenario(client: aio.Client) -> None:
        await client.counter("hits").increment()
        calls = [
            asyncio.create_task(client.lock("deploy").acquire()),
            asyncio.create_task(client.queue("jobs").receive(wait=600)),
            asyncio.create_task(client.election("scheduler").campaign("b", timeout=600)),
        ]
        feeds = [await client.map("users").watch(), await client.queue("jobs").consume(), client.map("users").keys()]
        assert await feeds[2].next() == "a"
        await asyncio.to_thread(eventually, lambda: waiting() == (1, 2, 1))
        feeds.clear()
        for call in calls:
            call.cancel()
        await asyncio.to_thread(eventually, lambda: waiting() == (0, 0, 0) and not client._link.resources)

    run(scenario)
    synod_client.close()
    eventually(lambda: background_tasks() == 0)


def test_lock_that_arrives_after_the_cancellation_is_released(run: Run, synod_client: Client) -> None:
    async def scenario(client: aio.Client) -> None:
        acquisition = asyncio.create_task(client.lock("deploy").acquire(lease=600))
        await asyncio.sleep(0)
        # The loop is blocked, so the task cannot take its result.
        eventually(lambda: client._link.resources)
        acquisition.cancel()
        await asyncio.to_thread(eventually, lambda: not synod_client.lock("deploy").info().holders)

    run(scenario)


def test_dropped_client_closes(synod_group: Group) -> None:
    assert synod_group.connect(application="dropped").counter("hits").increment() == 1
    eventually(lambda: background_tasks() == 0)


def test_object_from_an_asynchronous_source(run: Run) -> None:
    async def source() -> AsyncIterator[bytes]:
        yield b"ab"
        yield b"c"

    class Upload:
        file = io.BytesIO(b"abc")

        async def read(self, size: int) -> bytes:
            return self.file.read(size)

    async def scenario(client: aio.Client) -> None:
        for content in (source(), Upload()):
            await client.objects("files").put("a", content, chunk_size=2)
            assert await client.objects("files").get("a") == b"abc"

    run(scenario)


def test_program_can_use_grpc_itself(run: Run, synod_group: Group, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(client: aio.Client) -> None:
        async with grpc.aio.insecure_channel(synod_group.addresses[0], [("grpc.enable_http_proxy", 0)]) as channel:
            describe = channel.unary_unary("/synod.group.v1.Group/Describe")
            for _ in range(20):
                description, _ = await asyncio.gather(describe(b""), client.counter("hits").get())
                assert client.group.encode() in description

    run(scenario)
    assert [record.getMessage() for record in caplog.records if record.levelname == "ERROR"] == []
