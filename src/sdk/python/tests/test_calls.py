"""A worker keeps its concurrency, and never runs two calls for one job."""

import contextlib
import queue
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest
from expect import PATIENCE, eventually, fails
from proxy import Proxy

import synod
from synod import Client, Stop
from synod.testing import Group


class Deaf:
    """A function that ignores its cancellation. Each call runs until the test releases one."""

    def __init__(self) -> None:
        self.started: queue.SimpleQueue[tuple[Any, Stop]] = queue.SimpleQueue()
        self.ends = threading.Semaphore(0)

    def __call__(self, message: Any, canceled: Stop) -> None:
        self.started.put((message, canceled))
        self.ends.acquire()

    def next(self) -> tuple[Any, Stop]:
        return self.started.get(timeout=PATIENCE)


@contextlib.contextmanager
def working(source: synod.Queue | synod.Consumer, **options: Any) -> Iterator[tuple[Deaf, Future[None]]]:
    deaf, stop = Deaf(), options.pop("stop", Stop())
    with ThreadPoolExecutor() as pool:
        try:
            yield deaf, pool.submit(source.work, deaf, stop=stop, **options)
        finally:
            stop.set()
            deaf.ends.release(100)


def test_hung_job_dies_without_a_second_call(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push("", id="a")
    with working(jobs, time_limit=0.02, cleanup_time=0, retry_delay=0, max_deliveries=3) as (deaf, _):
        eventually(lambda: jobs.status().dead)
        record = jobs.job("a").record
        assert (deaf.started.qsize(), record.deliveries, "an earlier call" in record.last_error) == (1, 3, True)


def test_job_of_a_running_call_is_postponed_without_a_time_limit(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push("", id="a")
    with working(jobs, concurrency=2, max_deliveries=2) as (deaf, _):
        deaf.next()[0].reject()
        eventually(lambda: jobs.status().delayed)
        assert deaf.started.empty()
        deaf.ends.release()
        jobs.retry("a")
        deaf.next()


def test_delivery_waits_for_the_earlier_call_or_the_stop(synod_client: Client) -> None:
    jobs, stop = synod_client.queue("jobs"), Stop()
    jobs.push("", id="a")
    with working(jobs, concurrency=2, time_limit=600, grace=600, stop=stop) as (deaf, _):
        deaf.next()[0].reject()
        eventually(lambda: jobs.job("a").record.deliveries == 2)
        deaf.ends.release()
        second = deaf.next()[0]
        assert second.deliveries == 2
        second.reject()
        eventually(lambda: jobs.job("a").record.deliveries == 3)
        stop.set()
        eventually(lambda: jobs.status().ready)
        assert (jobs.job("a").record.deliveries, deaf.started.empty()) == (2, True)


def test_outage_does_not_exceed_the_concurrency(
    proxy: Proxy, synod_client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push("a")
    with (
        synod.connect(proxy.address, application=synod_client.application, timeout=PATIENCE) as client,
        working(client.queue("jobs"), visibility=1) as (deaf, _),
    ):
        canceled = deaf.next()[1]
        proxy.pause()
        assert canceled.wait(PATIENCE)
        proxy.reset()
        jobs.push("b")
        eventually(lambda: "abandoned" in caplog.text)
        time.sleep(1)  # The job takes this much longer than its cleanup time.
        assert (deaf.started.empty(), jobs.status().ready) == (True, 2)
        deaf.ends.release()
        deaf.next()


def test_removed_job_frees_its_slot_and_its_id(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push("old", id="a")
    with working(jobs, visibility=9) as (deaf, _):
        canceled = deaf.next()[1]
        jobs.cancel("a")
        assert canceled.wait(PATIENCE)
        jobs.push("new", id="a")
        assert deaf.next()[0].value == b"new"


def test_worker_without_a_cleanup_limit_outlasts_its_client(synod_group: Group, synod_client: Client) -> None:
    jobs, client = synod_client.queue("jobs"), synod_group.connect(application=synod_client.application)
    jobs.push("a")
    with working(client.queue("jobs"), cleanup_time=None) as (deaf, worker):
        deaf.next()
        client.close()
        eventually(lambda: jobs.status().ready)
        assert not worker.done()
        deaf.ends.release()
        with fails("CANCELLED", "closed"):
            worker.result(PATIENCE)
