"""Local copies of maps, and the TTLs of entries."""

import gc

from expect import Run, eventually, fails, take

import synod
from synod import Client, MapOp, aio
from synod._core.local_copy import _Table
from synod._wire import map_pb2


def test_copy_follows_its_map_until_it_is_closed(synod_client: Client) -> None:
    prices = synod_client.map("prices", synod.JSON)
    prices.put("apple", 3)
    synod_client.map("prices").put("broken", "{")
    with prices.local_copy() as local:
        assert (local.current, local.get("apple").value, local.get("pear")) == (True, 3, None)
        with fails("INVALID", "broken"):
            _ = local.get("broken").value
        prices.delete()
        prices.put("pear", 4)
        eventually(lambda: [entry.key for entry in local.entries()] == ["pear"])
    assert not local.current
    with fails("CANCELLED", "closed"):
        local.get("pear")
    with fails("INVALID", "max_bytes"):
        prices.local_copy(max_bytes=0)


def test_copy_ignores_changes_of_earlier_versions() -> None:
    table = _Table()
    table.set("k", map_pb2.Versioned(value=b"new", version=9))
    for kind in ("inserted", "updated", "removed"):
        change = map_pb2.Event(key="k")
        getattr(change, kind).value.version = 7
        table.apply(change)
        assert table.entries == {"k": (b"new", 9)}


def test_copy_survives_changes_that_exceed_its_limit_for_a_moment(synod_client: Client) -> None:
    prices = synod_client.map("exceeded")
    prices.put("old", "1")
    with prices.local_copy(max_bytes=150) as local:
        # Both keys are on one partition.
        prices.transact(MapOp.put("new7", "2"), MapOp.remove("old"))
        eventually(lambda: local.current and [entry.key for entry in local.entries()] == ["new7"])


def test_dropped_copy_ends(synod_client: Client) -> None:
    copier = synod_client.map("dropped").local_copy()._copier
    gc.collect()
    eventually(lambda: not copier.is_current())


def test_copy_ends_with_its_client(run: Run) -> None:
    async def scenario(client: aio.Client) -> None:
        await client.map("flags").put("sale", "on")
        local = await client.map("flags").local_copy()
        assert local.get("sale").value == b"on"
        await client.close()
        assert not local.current
        with fails("CANCELLED"):
            local.entries()

    run(scenario)


def test_ttl_and_value_change_separately(synod_client: Client) -> None:
    sessions = synod_client.map("sessions")
    assert not sessions.expire("ada", 3600)
    sessions.put("ada", "a", ttl=3600, keep_ttl=True)
    with fails("INVALID", "keep the TTL"):
        sessions.update("ada", "b", ttl=3600, keep_ttl=True)
    version = sessions.update("ada", "b", keep_ttl=True).version
    assert sessions.expire("ada", None)
    assert sessions.get("ada") == synod.Entry("ada", b"b", version)
    with sessions.watch() as changes:
        sessions.expire("ada", 0.001)
        assert take(changes).expired
