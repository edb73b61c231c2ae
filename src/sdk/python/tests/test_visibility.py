"""Logs, the state of the connection, stale watches, and traces."""

import pytest
from expect import PATIENCE, eventually, fails, take
from hpack.huffman import HuffmanEncoder
from hpack.huffman_constants import REQUEST_CODES, REQUEST_CODES_LENGTH
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode
from proxy import Proxy

import synod
from synod import Client
from synod._core.streams import parse_cursor


def test_outage_is_visible(proxy: Proxy, synod_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "synod")
    with synod.connect(proxy.address, application=synod_client.application) as client:
        feeds = [client.map("users").watch(), client.queue("jobs").consume(), client.stream("orders").follow()]
        states = client.watch_connection()
        assert (take(states), client.connected, any(feed.stale for feed in feeds)) == (True, True, False)
        proxy.refuses = True
        proxy.reset()
        assert (take(states), client.connected) == (False, False)
        eventually(lambda: all(feed.stale for feed in feeds))
        proxy.refuses = False
        assert take(states) is True
        eventually(lambda: not any(feed.stale for feed in feeds))
    for level, text in [
        ("WARNING", "connection lost"),
        ("WARNING", 'watch of "users" is stale'),
        ("INFO", "connected again"),
        ("INFO", 'watch of "users" has resumed'),
    ]:
        assert [record.levelname for record in caplog.records if text in record.getMessage()][:1] == [level], text


def test_idle_client_connects_again(proxy: Proxy) -> None:
    with synod.connect(proxy.address) as client, client.watch_connection() as states:
        proxy.reset()
        assert [take(states) for _ in range(3)] == [True, False, True]


def test_late_acknowledgment_in_a_block_is_a_warning(synod_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    jobs = synod_client.queue("jobs")
    jobs.push("a")
    with jobs.receive()[0]:
        jobs.clear()
    assert [(record.name, record.levelname) for record in caplog.records] == [("synod", "WARNING")]
    assert "late acknowledgment" in caplog.text


def test_cursor_advances_without_events(synod_client: Client) -> None:
    users = synod_client.map("users")
    with users.watch("quiet") as changes:
        start = sum(parse_cursor(changes.cursor).values())

        def has_advanced() -> bool:
            # The same key of another map is in the same partition.
            synod_client.map("others").put("quiet", "")
            assert changes.next(0.2) is None
            return sum(parse_cursor(changes.cursor).values()) > start

        eventually(has_advanced)


def test_each_operation_is_one_span(proxy: Proxy, synod_client: Client) -> None:
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("synod")
    with (
        synod.connect(proxy.address, application=synod_client.application, tracer=tracer, timeout=PATIENCE) as client,
        tracer.start_as_current_span("request") as parent,
    ):
        proxy.reset()
        client.map("users").put("a", "")
        with fails("ALREADY_EXISTS"):
            client.map("users").insert("a", "")
        client.lock("deploy").acquire(lease=60).release()
        assert client.map("users").get("b") is None
    put, insert, acquire, release, get, _ = exporter.get_finished_spans()
    assert (get.attributes["error.type"], get.status.status_code) == ("NOT_FOUND", StatusCode.UNSET)
    assert (put.name, put.kind, put.parent) == ("synod.map.v1.Map/Put", SpanKind.CLIENT, parent.get_span_context())
    assert put.attributes == {"db.system.name": "synod", "db.collection.name": "users"}
    assert (insert.attributes["error.type"], insert.status.status_code) == ("ALREADY_EXISTS", StatusCode.ERROR)
    assert (acquire.name, release.name) == ("synod.lock.v1.Lock/Acquire", "synod.lock.v1.Lock/Release")
    trace_id = put.context.trace_id.to_bytes(16, "big")
    assert trace_id in proxy.sent
    assert (
        HuffmanEncoder(REQUEST_CODES, REQUEST_CODES_LENGTH).encode(
            f"00-{trace_id.hex()}-{acquire.context.span_id:016x}-{acquire.context.trace_flags:02x}".encode()
        )
        in proxy.sent
    )
