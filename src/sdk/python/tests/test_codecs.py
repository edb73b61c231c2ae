"""Codecs, and values that they reject."""

from decimal import Decimal

import pytest
from expect import fails, take

import synod
from synod import JSON, Client, MapOp


class Numbers:
    def encode(self, value: int) -> bytes:
        return b"%d" % value

    def decode(self, data: bytes) -> int:
        return int(data)


def test_each_type_uses_its_codec(synod_client: Client) -> None:
    client, value = synod_client, {"a": ["ä", None]}
    users = client.map("users", JSON)
    version = users.put("a", value).version
    assert users.get("a") == next(users.entries()) == synod.Entry("a", value, version)
    assert users.transact(MapOp.put("a", "text"))[0].previous.value == value
    assert (client.map("users").get("a").value, client.map("users", synod.TEXT).remove("a").value) == (
        b'"text"',
        '"text"',
    )

    motd, profiles, log = client.value("motd", JSON), client.hash("profiles", JSON), client.indexed_map("log", JSON)
    changes = profiles.watch()
    motd.set(value)
    profiles.set("a", {"b": value})
    assert motd.get().value == profiles.get("a", "b").value == take(changes).fields[0].value == value
    assert log.append("a", value).value == log.first().value == log.update(1, 2).previous.value == value

    numbers, jobs, orders = client.list("numbers", Numbers()), client.queue("jobs", JSON), client.stream("orders", JSON)
    changes = numbers.watch()
    numbers.append(1, 2, 3)
    assert (take(changes).values, numbers.set(0, 4), numbers.remove(1), list(numbers.values())) == (
        (1, 2, 3),
        1,
        [2],
        [4, 3],
    )
    jobs.push(value, 2)
    assert (jobs.receive()[0].value, jobs.pop()) == (value, [2])
    orders.publish("a", value)
    assert orders.get(1).payload == orders.create_consumer("c").fetch()[0].message.payload == value


def test_invalid_value_is_an_error_of_its_event_only(synod_client: Client) -> None:
    raw, users = synod_client.map("users"), synod_client.map("users", JSON)
    with users.watch("typo") as changes:
        raw.put("typo", "{oops")
        users.put("typo", 1)
        broken, repaired = take(changes), take(changes)
    assert (broken.key, repaired.value) == ("typo", 1)
    for record in (broken, repaired.previous):
        with fails("INVALID", 'key "typo" of "users"'):
            _ = record.value


def test_removed_values_are_in_the_error(synod_client: Client) -> None:
    synod_client.queue("jobs").push("1", "{oops")
    with pytest.raises(synod.DecodeError) as raised:
        synod_client.queue("jobs", JSON).pop(2)
    assert (raised.value.data, raised.value.may_have_happened) == ((b"1", b"{oops"), True)


def test_wrong_codec_or_value_is_named(synod_client: Client) -> None:
    with fails("INVALID", "synod.JSON"):
        synod_client.map("users", "json")
    with fails("INVALID", "type object"):
        synod_client.map("users", JSON).put("a", object())
    with fails("INVALID", "Decimal"):
        synod_client.map("users", JSON).put("a", {"price": Decimal(1)})
