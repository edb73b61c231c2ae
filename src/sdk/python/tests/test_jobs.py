"""The records of messages, and the answers of a function."""

import json
from concurrent.futures import ThreadPoolExecutor

from expect import PATIENCE, counts, eventually, fails
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from proxy import Proxy
from test_programs import output

import synod
from synod import Client, Stop
from synod._core import records
from synod._wire import queue_pb2
from synod.testing import Group

TRACER = TracerProvider(shutdown_on_exit=False).get_tracer("synod")
ANSWERS = {"later": synod.Later(600), "never": synod.Never("no address"), "error": KeyError("street")}


def answer_each(source: synod.Queue | synod.Consumer, **options: object) -> None:
    stop, answers = Stop(), list(ANSWERS.values())

    def job(*_: object) -> None:
        if len(answers) == 1:
            stop.set()
        raise RuntimeError from answers.pop(0)

    source.work(job, name="pod-0", stop=stop, **options)


def test_job_is_found_retried_and_canceled_by_its_id(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs", synod.JSON)
    for duplicate in (False, True):
        assert jobs.enqueue([1], id="a", headers={"to": "é"}, delay=600) == synod.Enqueued("a", duplicate)
    job = jobs.job("a")
    assert (job.value, job.state, job.record.headers, 0 < job.due_in <= 601) == ([1], "delayed", {"to": "é"}, True)
    assert (jobs.retry("a"), jobs.status().oldest_ready_age is not None) == ("delayed", True)
    (message,) = jobs.receive()
    assert (message.id, message.headers, message.record.pushed) == ("a", {"to": "é"}, job.record.pushed)
    assert (jobs.cancel("a"), jobs.cancel("a"), jobs.retry("a"), jobs.job("a")) == ("running", None, None, None)
    assert jobs.job(jobs.enqueue(2).id).value == 2


def test_wrong_record_or_state_is_named(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    for text, options in [("one value", {"id": "a"}), ("headers", {"headers": "a"}), ("string", {"headers": {1: 2}})]:
        with fails("INVALID", text):
            jobs.push("a", "b", **options)
    for wrong in ({"id": 17}, {"id": 0}, {"headers": {"a": 1}}, {"headers": {"a": None}}):
        with fails("INVALID", "use a string"):
            jobs.enqueue("v", **wrong)
    with fails("INVALID", "retrying"):
        list(jobs.jobs("failed"))


def test_answers_are_recorded_in_a_queue(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push(*ANSWERS)
    answer_each(jobs, retry_delay=200)
    assert counts(jobs) == {"delayed": 1, "retrying": 1, "dead": 1}
    (later,), (never,), (failed,) = map(jobs.jobs, ("delayed", "dead", "retrying"))
    assert (later.record.deliveries, later.record.excused, later.record.last_error) == (1, 1, None)
    assert (never.record.last_failure.cause, jobs.retry(never.record.id)) == ("terminated", "dead")
    assert (failed.worker, failed.record.last_error) == ("pod-0", "RuntimeError; caused by KeyError: 'street'")


def test_answers_are_recorded_in_a_consumer_and_follow_its_backoff(synod_client: Client) -> None:
    orders = synod_client.stream("orders")
    billing = orders.create_consumer("billing", synod.ConsumerOptions(backoff=(3600,)))
    orders.publish_all(*(synod.NewMessage(subject, "") for subject in ANSWERS))
    answer_each(billing)
    (later, failed), (never,) = billing.pending(), billing.failed()
    assert (later.state, later.excused, failed.state, failed.due_in > 3000) == ("delayed", 1, "retrying", True)
    assert (never.last_error, never.failure.cause) == ("RuntimeError; caused by Never: no address", "terminated")
    time = orders.get(1).time
    assert [message.sequence for message in orders.messages(newest_first=True, since=time)] == [3, 2, 1]
    assert list(orders.messages(since=time + 600)) == []


def test_lost_response_uses_no_delivery(proxy: Proxy, synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    with synod.connect(proxy.address, application=synod_client.application) as client, ThreadPoolExecutor() as pool:
        received = pool.submit(client.queue("jobs").receive, wait=PATIENCE, visibility=600)
        eventually(lambda: jobs.status().waiting)
        proxy.replies = False
        jobs.push("a")
        eventually(lambda: jobs.status().running)
        proxy.reset()
        assert [message.deliveries for message in received.result()] == [1]


def test_trace_passes_from_producer_to_worker(synod_group: Group, synod_client: Client) -> None:
    spans, stop, full = [], Stop(), {str(number): "" for number in range(64)}
    with synod.connect(synod_group.addresses, application=synod_client.application, tracer=TRACER) as client:
        jobs = client.queue("jobs")
        with TRACER.start_as_current_span("request") as request:
            jobs.push("a")
        jobs.work(lambda *_: (spans.append(trace.get_current_span()), stop.set()), stop=stop)
        for headers in (full, {"traceparent": "own"}):
            assert jobs.job(jobs.enqueue("b", headers=headers).id).record.headers == headers
    expected = "process jobs", trace.SpanKind.CONSUMER, request.get_span_context().trace_id
    assert [(span.name, span.kind, span.parent.trace_id) for span in spans] == [expected]


def test_trace_passes_through_a_stream(synod_group: Group, synod_client: Client) -> None:
    spans, stop = [], Stop()
    with synod.connect(synod_group.addresses, application=synod_client.application, tracer=TRACER) as client:
        orders = client.stream("orders")
        orders.configure(synod.StreamOptions(max_message_bytes=100))
        with TRACER.start_as_current_span("request") as request:
            orders.publish("a", "")
        orders.create_consumer("c").work(lambda *_: (spans.append(trace.get_current_span()), stop.set()), stop=stop)
        for payload, headers in ((bytes(99), {}), (b"", {"traceparent": "own"})):
            assert dict(orders.get(orders.publish("a", payload, headers=headers).sequence).headers) == headers
    assert [span.get_span_context().trace_id for span in spans] == [request.get_span_context().trace_id]


def test_group_at_level_5_records_answers_and_rejects_a_newer_feature() -> None:
    spec = {"replicas": 1, "partitions": 1, "featureLevel": 5}
    held = {"apiVersion": "synod.dev/v1alpha1", "kind": "PartitionGroup", "metadata": {"name": "held"}, "spec": spec}
    with Group(manifests=json.dumps(held)) as group, group.connect() as client:
        jobs = client.queue("jobs")
        jobs.push(*ANSWERS)
        answer_each(jobs, retry_delay=200)
        states = ("delayed", "dead", "retrying")
        assert [job.value for state in states for job in jobs.jobs(state)] == [b"later", b"never", b"error"]
        with fails("NOT_SUPPORTED", "needs Synod 0.1.3 or later"):
            client.stream("orders").configure(synod.StreamOptions(max_messages=1, discard_old=True))


def test_dead_letter_without_id_is_listed_by_its_number() -> None:
    assert records.info(queue_pb2.Message(state="MESSAGE_STATE_DEAD", dead_letter_id=7)).record.id == "@dead-7"


def test_example(synod_group: Group) -> None:
    assert output(synod_group, "examples/jobs.py") == ["mail/17 Never: invalid address"]
