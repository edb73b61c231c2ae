"""The leader loop, the worker, and functions that run while a lock is held."""

import asyncio
import queue
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from expect import PATIENCE, Run, counts, eventually, fails, take
from proxy import Proxy

import synod
from synod import Client, Stop, aio


def test_leader_loop_cancels_its_function_and_campaigns_again(synod_client: Client) -> None:
    election, stop, events = synod_client.election("scheduler"), Stop(), queue.SimpleQueue()

    def lead(leadership: synod.Held, canceled: Stop) -> None:
        events.put(leadership.fence)
        canceled.wait()
        # After a stop, the candidate resigns only when the function has ended.
        events.put(leadership.held and election.term().leader)

    with ThreadPoolExecutor() as pool:
        loop = pool.submit(election.lead, "a", lead, timeout=60, stop=stop)
        try:
            first = events.get(timeout=PATIENCE)
            election.evict("a")
            assert events.get(timeout=PATIENCE) is False
            assert events.get(timeout=PATIENCE) > first
        finally:
            stop.set()
        loop.result()
    assert (events.get_nowait(), election.term().leader) == ("a", None)


def test_leader_loop_resigns_after_a_failure_and_stops_while_it_waits(synod_client: Client) -> None:
    election, stop = synod_client.election("scheduler"), Stop()
    with pytest.raises(ZeroDivisionError):
        election.lead("a", lambda leadership, canceled: 1 / 0)
    with election.campaign("b", wait=0, timeout=60), ThreadPoolExecutor() as pool:
        loop = pool.submit(election.lead, "a", lambda *_: pytest.fail("a leads"), stop=stop)
        eventually(lambda: election.term().queue)
        stop.set()
        loop.result()
        eventually(lambda: not election.term().queue)


def test_campaign_waits_for_its_name_and_through_an_outage(proxy: Proxy, synod_client: Client) -> None:
    election = synod_client.election("scheduler")
    earlier = election.campaign("pod-0", timeout=60)
    with synod.connect(proxy.address, application=synod_client.application) as client, ThreadPoolExecutor() as pool:
        proxy.pause()
        restarted = pool.submit(client.election("scheduler").with_timeout(0.1).campaign, "pod-0", timeout=60)
        eventually(lambda: not client.connected)
        proxy.reset()
        assert not restarted.done()
        earlier.release()
        assert restarted.result().fence > earlier.fence


def test_candidate_enters_without_waiting_to_lead(synod_client: Client) -> None:
    election = synod_client.election("scheduler")
    with election.enter("a", timeout=60) as first, election.enter("b", timeout=60) as second:
        with fails("EXPIRED"):
            second.leadership(wait=0)
        assert election.term() == synod.Term(first.leadership().fence, "a", ("b",))
        first.withdraw()
        assert second.leadership().held
    assert election.term().leader is None


def test_function_is_canceled_at_the_loss_of_its_lock(run: Run, synod_client: Client) -> None:
    def blocking(held: synod.Held, canceled: Stop) -> bool:
        synod_client.lock("a").force_release(held.fence)
        return canceled.wait()

    held = synod_client.lock("a").acquire(lease=3)
    with fails("NOT_HELD", "lost"):
        held.run(blocking)
    assert held.release() is False

    async def scenario(client: aio.Client) -> None:
        ended = []

        async def function(held: aio.Held) -> None:
            try:
                await client.lock("b").force_release(held.fence)
                await asyncio.Event().wait()
            finally:
                ended.append(await client.counter("cleanups").increment())

        async with client.lock("b").acquire(lease=60) as held:
            assert await held.run(lambda _: asyncio.sleep(0, "result")) == "result"
        with fails("NOT_HELD", "lost"):
            await (await client.lock("b").acquire(lease=3)).run(function)
        assert ended == [1]

    run(scenario)


def test_stopped_worker_finishes_its_jobs_and_returns_the_others_uncounted(synod_client: Client) -> None:
    jobs, stop, both = synod_client.queue("jobs"), Stop(), threading.Barrier(2)
    jobs.configure(synod.QueueOptions(max_deliveries=1))
    jobs.push(*"abcdefgh")

    def job(message: synod.Message, canceled: Stop) -> None:
        eventually(lambda: jobs.status().running == 5)
        both.wait(PATIENCE)
        stop.set()
        eventually(lambda: jobs.status().ready == 6)

    jobs.work(job, concurrency=2, prefetch=3, grace=PATIENCE, stop=stop)
    assert [(message.value.decode(), message.record.deliveries) for message in jobs.jobs("ready")] == [
        (v, 0) for v in "cdefgh"
    ]
    assert counts(jobs) == {"ready": 6}


def test_worker_backs_off_after_failures_and_invalid_values(synod_client: Client) -> None:
    jobs, stop, starts = synod_client.queue("jobs", synod.JSON), Stop(), []
    jobs.configure(synod.QueueOptions(max_deliveries=3))
    synod_client.queue("jobs").push("{oops", "1")

    def job(message: synod.Message[Any], canceled: Stop) -> None:
        starts.append(time.monotonic())
        if message.deliveries < 3:
            raise KeyError
        eventually(lambda: jobs.status().dead)
        stop.set()

    jobs.work(job, concurrency=2, retry_delay=0.2, stop=stop)
    assert (len(starts), starts[1] - starts[0] >= 0.15, starts[2] - starts[1] >= 0.3) == (3, True, True)
    assert [message.value for message in synod_client.queue("jobs").jobs("dead")] == [b"{oops"]
    assert counts(jobs) == {"dead": 1}


def test_running_and_waiting_messages_are_extended_while_the_loop_blocks(run: Run, synod_client: Client) -> None:
    orders, seen, stop = synod_client.stream("orders"), [], Stop()
    for name in ("worker", "subscription"):
        orders.create_consumer(name, synod.ConsumerOptions(acknowledgment_wait=4))
    orders.publish_all(synod.NewMessage("a", ""), synod.NewMessage("b", ""))

    async def job(delivery: aio.Delivery) -> None:
        seen.append((delivery.message.subject, delivery.deliveries))
        if delivery.message.subject == "a":
            time.sleep(4.5)  # noqa: ASYNC251
        else:
            stop.set()

    with orders.consumer("subscription").consume() as deliveries:
        run(lambda client: client.stream("orders").consumer("worker").work(job, prefetch=1, stop=stop))
        assert ((first := take(deliveries)).deliveries, first.ack()) == (1, True)
    assert (seen, orders.consumer("worker").info().pending) == ([("a", 1), ("b", 1)], 0)
    assert [(rest.message.subject, rest.deliveries) for rest in orders.consumer("subscription").fetch(5)] == [("b", 1)]


def test_worker_cancels_a_lost_job_and_those_after_the_grace_period(run: Run, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(client: aio.Client) -> None:
        jobs, events = client.queue("jobs"), asyncio.Queue()

        async def job(message: aio.Message) -> None:
            events.put_nowait(message.value)
            try:
                await asyncio.Event().wait()
            finally:
                events.put_nowait("canceled")

        worker = asyncio.create_task(jobs.work(job, visibility=3, grace=0.05, retry_delay=600))
        await jobs.push("a")
        assert await events.get() == b"a"
        await jobs.clear()
        assert await events.get() == "canceled"
        await jobs.push("b")
        assert await events.get() == b"b"
        worker.cancel()
        await asyncio.wait([worker])
        assert (worker.cancelled(), events.get_nowait()) == (True, "canceled")
        assert [(message.value, message.record.deliveries) async for message in jobs.jobs("ready")] == [(b"b", 1)]

    run(scenario)
    assert 'lost a message of queue "jobs"' in caplog.text


def test_worker_continues_after_a_broken_connection(proxy: Proxy, synod_client: Client) -> None:
    jobs, stop = synod_client.queue("jobs"), Stop()
    with synod.connect(proxy.address, application=synod_client.application) as client, ThreadPoolExecutor() as pool:
        worker = pool.submit(client.queue("jobs").work, lambda *_: stop.set(), visibility=3, stop=stop)
        eventually(lambda: jobs.status().waiting)
        proxy.reset()
        jobs.push("a")
        worker.result()
    assert counts(jobs) == {}


def test_wrong_option_or_source_is_named(synod_client: Client) -> None:
    async def asynchronous(message: object, canceled: Stop) -> None:
        pass

    jobs, orders = synod_client.queue("jobs"), synod_client.stream("orders")
    for text, options in [
        ("concurrency 0: use an integer from 1 to 1000", {"concurrency": 0}),
        ("prefetch 1001: use an integer from 0 to 1000", {"prefetch": 1001}),
        ("visibility", {"visibility": 0.01}),
        ("retry_delay", {"retry_delay": -1}),
        ("max_retry_delay", {"max_retry_delay": 1e6}),
        ("grace", {"grace": "1s"}),
        ("synod.Stop", {"stop": threading.Event()}),
        ("second argument", {"function": lambda message: None}),
        ("`def`", {"function": asynchronous}),
    ]:
        with fails("INVALID", text):
            jobs.work(**{"function": print, **options})
    with fails("INVALID", "explicit"):
        orders.create_consumer("lossy", synod.ConsumerOptions(acknowledgment="none")).work(print)
    with fails("NOT_FOUND", "missing"):
        orders.consumer("missing").work(print)


def test_leader_loop_campaigns_again_after_an_outdated_write(synod_client: Client) -> None:
    value, terms = synod_client.value("v"), []

    def lead(leadership: synod.Held, canceled: Stop) -> None:
        terms.append(leadership.fence)
        if len(terms) == 1:
            value.fenced(synod.Fence("e", leadership.fence + 1)).set("later")
            value.fenced(leadership).set("outdated")

    synod_client.election("e").lead("a", lead)
    assert len(terms) == 2
