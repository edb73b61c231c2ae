"""Queues and streams."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from expect import PATIENCE, counts, eventually, fails, take

import synod
from synod import Client


def test_queue(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    changes = jobs.watch()
    assert (jobs.push("a", "b", "c", if_version=0), jobs.push("urgent", priority=9), jobs.push("later", delay=600)) == (
        3,
        4,
        4,
    )
    event = take(changes)
    assert (event.kind, event.count) == ("pushed", 3)
    assert [message.value for message in jobs.jobs("ready")] == [b"urgent", b"a", b"b", b"c"]
    assert (jobs.pop(back=True), jobs.move_to("other"), synod_client.queue("other").pop()) == (
        [b"c"],
        b"urgent",
        [b"urgent"],
    )
    first, second = jobs.receive(5, max_deliveries=1)
    first.extend(60)
    assert (first.value, first.ack(), first.ack()) == (b"a", True, False)
    with pytest.raises(KeyError), second:
        raise KeyError
    assert counts(jobs) == {"delayed": 1, "dead": 1}
    assert [message.value for message in jobs.jobs("dead")] == [b"b"]
    assert (jobs.redrive(), jobs.clear(), jobs.receive(), jobs.receive(wait=0.05)) == (1, 2, [], [])


def test_receive_waits_for_a_message(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    with ThreadPoolExecutor() as pool:
        received = pool.submit(jobs.receive, wait=PATIENCE)
        eventually(lambda: jobs.status().waiting)
        jobs.push("a")
        assert [message.value for message in received.result()] == [b"a"]


def test_consumer_gets_only_the_messages_that_it_asks_for(synod_client: Client) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push(*"abcde")
    with jobs.consume() as messages:
        for expected in (b"a", b"b", b"c"):
            with take(messages) as message:
                assert message.value == expected
    assert (jobs.status().running, jobs.pop(5)) == (0, [b"d", b"e"])


def test_stream(synod_client: Client) -> None:
    orders = synod_client.stream("orders")
    changes = orders.watch()
    assert orders.publish("eu.1", "book", headers={"a": "b"}, message_id="1") == synod.Published(1, False)
    assert orders.publish("eu.1", "book", message_id="1") == synod.Published(1, True)
    assert take(changes).last_sequence == 1
    with fails("CONFLICT"):
        orders.publish("eu.1", "", if_subject_sequence=0)
    orders.publish_all(synod.NewMessage("us.2", "lamp"), synod.NewMessage("eu.1", "pen"), if_sequence=1)
    assert (orders.get(1).headers, orders.get(subject="eu.1").payload, orders.get(9)) == ((("a", "b"),), b"pen", None)
    assert [message.sequence for message in orders.messages("eu.*")] == [1, 3]
    assert (orders.remove(2), orders.purge("eu.>", keep=1), orders.info().messages) == (True, 1, 1)


def test_stream_consumers(synod_client: Client) -> None:
    orders = synod_client.stream("orders")
    options = synod.ConsumerOptions(filters=("eu.*",), start_at="first", backoff=(60, 120), max_deliveries=5)
    billing = orders.create_consumer("billing", options)
    for subject in ("eu.1", "us.2", "eu.3"):
        orders.publish(subject, subject)
    first, second = billing.fetch(5)
    first.extend()
    assert (first.ack(), second.reject()) == (True, True)
    info = billing.info()
    assert (info.options.filters, info.options.backoff, info.pending) == (("eu.*",), (60, 120), 1)
    with orders.consumer("billing").consume() as deliveries:
        again = take(deliveries)
        assert (again.message.subject, again.deliveries, again.fail()) == ("eu.3", 2, True)
        orders.publish("eu.4", "")
        with take(deliveries) as delivery:
            assert delivery.message.sequence == 4
    assert (billing.info().pending, billing.fetch(wait=0.05), billing.delete()) == (0, [], True)
    with fails("NOT_FOUND"):
        billing.consume().next(PATIENCE)


def test_messages_are_settled_by_their_receipts(synod_client: Client) -> None:
    jobs, orders = synod_client.queue("jobs"), synod_client.stream("orders")
    jobs.push(*"abcd")
    a, b, c, d = (message.receipt for message in jobs.receive(4, max_deliveries=1))
    jobs.extend(a, 60)
    assert (jobs.ack(a, b), jobs.ack(a), jobs.reject(c, d)) == (2, 0, 2)
    first, second = (f"@dead-{letter.dead_letter_id}" for letter in jobs.jobs("dead"))
    assert jobs.job(second).value == b"d"
    assert (jobs.retry(second), jobs.cancel(first), jobs.retry(first), jobs.job(first)) == ("dead", "dead", None, None)
    assert jobs.retry(f"@dead-{2**64}") is None
    assert (jobs.pop(5), jobs.status().dead) == ([b"d"], 0)

    billing = orders.create_consumer("billing")
    orders.publish_all(*(synod.NewMessage(subject, "") for subject in "abcde"))
    a, b, c, d = (delivery.receipt for delivery in billing.fetch(4))
    assert (billing.backlog(), billing.ack(billing.extend(a)), billing.fail(b, c), billing.reject(d, delay=600)) == (
        1,
        1,
        2,
        1,
    )
    assert [(failed.message.subject, failed.deliveries) for failed in billing.failed()] == [("b", 1), ("c", 1)]
    assert (billing.redrive(2), billing.redrive(3, discard=True), billing.redrive(3)) == (True, True, False)
    assert [delivery.message.subject for delivery in billing.fetch(5)] == ["b", "e"]


def test_stream_is_followed_without_a_consumer(synod_client: Client) -> None:
    orders = synod_client.stream("orders")
    orders.publish_all(synod.NewMessage("eu.1", ""), synod.NewMessage("us.2", ""))
    with orders.follow("eu.*") as european, orders.follow(start=None) as new:
        for subject in ("us.3", "eu.4"):
            orders.publish(subject, "")
        assert [take(feed).sequence for feed in (european, european, new, new)] == [1, 4, 3, 4]
        orders.delete()
        with fails("COMPACTED", "deleted"):
            take(new)
