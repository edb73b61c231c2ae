"""The types that store data, and what all types share."""

import hashlib
import io
from collections.abc import Iterator
from datetime import timedelta

import pytest
from expect import eventually, fails, take

import synod
from synod import Client, Compare, KeyspaceOp, MapOp
from synod._core.streams import parse_cursor


def test_counter(synod_client: Client) -> None:
    hits = synod_client.counter("hits")
    with hits.watch() as changes:
        assert (hits.get(), hits.increment(5), hits.decrement(), hits.set(9)) == (0, 5, 4, 4)
        event = take(changes)
    assert (event.previous, event.value) == (0, 5)
    with fails("CONFLICT"):
        hits.set(1, if_value=8)
    assert hits.set(1, if_value=9) == 9
    hits.expire(0)
    assert hits.get() == 0


def test_value(synod_client: Client) -> None:
    motd = synod_client.value("motd")
    changes = motd.watch()
    assert (motd.get(), motd.remove()) == (None, None)
    with fails("NOT_FOUND"):
        motd.update("a")
    with fails("CONFLICT"):
        motd.set("a", if_version=7)
    first = motd.set("ä", if_version=0)
    with fails("CONFLICT"):
        motd.set("b", if_version=0)
    with fails("ALREADY_EXISTS"):
        motd.insert("b")
    second = motd.set(b"b", if_version=first.version)
    assert second.previous == synod.Versioned("ä".encode(), first.version)
    assert motd.get() == motd.remove(if_version=second.version) == synod.Versioned(b"b", second.version)
    motd.set("c", ttl=timedelta(milliseconds=100))
    events = [take(changes) for _ in range(5)]
    assert [event.kind for event in events] == ["created", "updated", "deleted", "created", "deleted"]
    assert (events[1].previous, events[4].value, events[4].expired) == (second.previous, b"c", True)


def test_map(synod_client: Client) -> None:
    prices = synod_client.map("prices")
    assert (prices.get("a"), prices.remove("a")) == (None, None)
    first = prices.insert("a", "1")
    for version in (0, first.version + 1):
        with fails("CONFLICT"):
            prices.put("a", "2", if_version=version)
    second = prices.update("a", "2", if_version=first.version)
    assert prices.get("a") == synod.Entry("a", b"2", second.version)
    assert prices.increment("a", 3) == 5
    for key in ("b", "c", "ca", "d", "e", "f"):
        prices.put(key, key)
    assert list(prices.keys()) == ["a", "b", "c", "ca", "d", "e", "f"]
    assert [entry.value for entry in prices.entries(prefix="c")] == [b"c", b"ca"]
    assert list(prices.keys(start="b", end="d")) == list(prices.keys(start="b", limit=3)) == ["b", "c", "ca"]
    assert (prices.len(), prices.clear(), prices.len()) == (7, 7, 0)


def test_map_transaction_covers_all_partitions_or_changes_nothing(synod_client: Client) -> None:
    accounts = synod_client.map("accounts")
    assert len(accounts.transact(*(MapOp.insert(key, "1") for key in "abcdef"))) == 6
    with fails("CONFLICT"):
        accounts.transact(*(MapOp.put(key, "2") for key in "abcde"), MapOp.check("f", 0))
    results = accounts.transact(MapOp.get("a"), MapOp.update("b", "3"), MapOp.remove("c"))
    assert [result.previous.value for result in results] == [b"1"] * 3
    assert [entry.value for entry in accounts.entries(end="e")] == [b"1", b"3", b"1"]


def test_watch_continues_after_the_cursor_of_a_listing_or_event(synod_client: Client) -> None:
    users = synod_client.map("users")
    users.put("old", "")
    listing = users.keys()
    assert list(listing) == ["old"]
    for key in "abcdef":
        users.put(key, key)
    with users.watch(after=listing.cursor) as changes:
        first = [take(changes) for _ in range(2)]
    after, taken = parse_cursor(changes.cursor), parse_cursor(first[1].cursor)
    assert all(after[partition] >= position for partition, position in taken.items())
    assert list(changes) == []
    with users.watch(after=changes.cursor) as changes:
        rest = [take(changes) for _ in range(4)]
        assert changes.next(0.05) is None
    assert sorted((event.kind, event.key) for event in first + rest) == [("inserted", key) for key in "abcdef"]
    with users.watch("b") as changes:
        users.remove("a")
        users.remove("b")
        event = take(changes)
    assert (event.kind, event.key, event.value) == ("removed", "b", b"b")


def test_cache_evicts_entries(synod_client: Client) -> None:
    cache = synod_client.map("cache")
    cache.configure(synod.CacheOptions(max_entries=3, policy="oldest"))
    for key in range(12):
        cache.put(str(key), "")
    eventually(lambda: cache.len() <= 3)
    assert cache.stats().evictions >= 9


def test_set(synod_client: Client) -> None:
    online = synod_client.set("online")
    changes = online.watch("a")
    assert (online.add("a"), online.add("a"), online.add("b", ttl=600)) == (True, False, True)
    with fails("CONFLICT"):
        online.remove("a", if_version=online.version("a") + 1)
    assert (list(online.keys()), online.remove("a"), online.contains("a"), online.len()) == (["a", "b"], True, False, 1)
    assert [take(changes).kind for _ in range(2)] == ["added", "removed"]


def test_multimap(synod_client: Client) -> None:
    teams = synod_client.multimap("teams")
    changes = teams.watch("ops")
    assert (teams.add("ops", "a", "b"), teams.add("dev", "b", "c", "d"), teams.remove("dev", "d")) == (2, 3, 1)
    assert take(changes).values == ("a", "b")
    assert list(teams.union("ops", "dev")) == ["a", "b", "c"]
    assert list(teams.intersection("ops", "dev")) == ["b"]
    assert list(teams.difference("ops", "dev")) == ["a"]
    assert list(teams.intersection("ops", "none")) == []
    assert teams.replace("ops", "z", if_version=teams.version("ops")) == 2
    assert (teams.sample("ops"), teams.sample("none"), teams.contains("ops", "z")) == ("z", None, True)
    many = [f"{number:04}" for number in range(1100)]
    for start in range(0, 1100, 110):
        teams.add("many", *many[start : start + 110])
    assert (list(teams.values("many")), teams.count("many")) == (many, 1100)
    teams.expire("many", 0.1)
    eventually(lambda: list(teams.keys()) == ["dev", "ops"])


def test_hash(synod_client: Client) -> None:
    profiles = synod_client.hash("profiles")
    changes = profiles.watch()
    version = profiles.set("alice", {"city": "Oslo", "logins": "1"})
    assert profiles.get("alice", "city") == take(changes).fields[0] == synod.Field("city", b"Oslo", version)
    with fails("CONFLICT"):
        profiles.set("alice", {"city": "Rome"}, if_version=0)
    with fails("ALREADY_EXISTS"):
        profiles.set("alice", {"city": "Rome"}, if_absent=True)
    assert (profiles.increment("alice", "logins"), profiles.get("alice", "none")) == (2, None)
    assert [field.value for field in profiles.fields("alice")] == [b"Oslo", b"2"]
    assert (profiles.remove("alice", "city", if_version=version), profiles.count("alice")) == (1, 1)
    assert [take(changes).names for _ in range(2)] == [(), ("city",)]
    profiles.expire("alice", 600)
    assert (list(profiles.keys()), profiles.remove_key("alice"), profiles.len()) == (["alice"], 1, 0)


def test_list(synod_client: Client) -> None:
    steps = synod_client.list("steps")
    changes = steps.watch()
    assert (steps.append("a", "c", if_version=0), steps.insert(1, "b"), steps.set(2, "d")) == (2, 3, b"c")
    events = [take(changes) for _ in range(3)]
    assert [(event.position, event.values) for event in events] == [(0, (b"a", b"c")), (1, (b"b",)), (2, (b"d",))]
    with fails("CONFLICT"):
        steps.clear(if_version=steps.version() + 1)
    assert (list(steps.values(1)), steps.get(0), steps.get(3), steps.len()) == ([b"b", b"d"], b"a", None, 3)
    assert [steps.move_to(name) for name in ("x", "y", "z", "x")] == [b"a", b"b", b"d", None]
    for start in range(0, 1100, 110):
        steps.append(*map(str, range(start, start + 110)))
    assert list(map(int, steps.values())) == list(range(1100))
    assert (steps.trim(1, 5), steps.remove(1, 2), steps.clear()) == (1096, [b"2", b"3"], 2)


def test_indexed_map(synod_client: Client) -> None:
    releases = synod_client.indexed_map("releases")
    changes = releases.watch()
    one, two = releases.append("v1", "a"), releases.append("v2", "b")
    assert releases.get(1) == releases.get("v1") == releases.first() == take(changes).entry == one
    assert (releases.last(), releases.first(after=2), releases.last(before=2), releases.get(3)) == (
        two,
        None,
        one,
        None,
    )
    assert list(releases.entries(backward=True)) == [two, one]
    assert releases.update(2, "c", if_version=two.version).previous.value == b"b"
    assert (releases.remove("v1"), releases.remove("v1"), releases.len(), releases.clear()) == (one, None, 1, 1)


def test_keyspace(synod_client: Client) -> None:
    keys = synod_client.keyspace("settings")
    changes = keys.watch(prefix="a/")
    start = changes.cursor
    red, blue = keys.put("a/color", "red"), keys.put("a/color", "blue")
    keys.put("b", "other")
    assert (keys.get("a/color").value, keys.get("a/color", revision=red).value, keys.get("a")) == (
        b"blue",
        b"red",
        None,
    )
    assert [version.mod_revision for version in keys.history("a/color")] == [blue, red]
    assert [found.key for found in keys.entries(descending=True)] == [b"b", b"a/color"]
    assert (keys.count(), keys.count(prefix="a/"), keys.count(start="a0"), keys.revision()) == (2, 1, 1, blue + 1)
    then, otherwise = [KeyspaceOp.put("a/new", "1"), KeyspaceOp.remove("a/color")], [KeyspaceOp.get("a/color")]
    failed = keys.transact(Compare.value("a/color", "==", "red"), then=then, otherwise=otherwise)
    assert (failed.succeeded, failed.results[0][0].value) == (False, b"blue")
    assert keys.transact(
        Compare.mod_revision("a/color", ">", red), Compare.version("a/new", "==", 0), then=then
    ).succeeded
    events = [take(changes) for _ in range(3)]
    assert [(change.key, change.current is None) for change in events[2].changes] == [
        (b"a/new", False),
        (b"a/color", True),
    ]
    assert take(keys.watch(prefix="a/", after=start)).revision == red
    assert take(keys.watch(prefix="a/", after=events[0].cursor)).changes[0].previous.value == b"red"
    keys.compact(keys.revision())
    with fails("COMPACTED"):
        keys.watch(after=red).next(60)
    assert (keys.clear(), keys.count()) == (2, 0)


def test_empty_argument_never_removes_everything(synod_client: Client) -> None:
    keys, orders = synod_client.keyspace("keys"), synod_client.stream("orders")
    for name in ("a", "a.b"):
        keys.put(name, "")
        orders.publish(name, "")
    for empty in ({"prefix": ""}, {"prefix": b""}, {"key": "", "end": "\0"}, {}):
        for remove in (keys.remove, KeyspaceOp.remove):
            with fails("INVALID", "clear"):
                remove(**empty)
    for empty in ("", None):
        with fails("INVALID", "filter"):
            orders.purge(empty)
    assert (keys.remove(end="a"), keys.clear(), orders.purge()) == (0, 2, 2)


def test_keyspace_listing_has_all_pages(synod_client: Client) -> None:
    keys = synod_client.keyspace("large")
    for key in "abcdef":
        keys.put(key, bytes(400_000))
    assert b"".join(found.key for found in keys.entries()) == b"abcdef"
    assert b"".join(found.key for found in keys.entries(limit=5)) == b"abcde"


def test_keyspace_lease_removes_its_keys(synod_client: Client) -> None:
    keys = synod_client.keyspace("members")
    with keys.lease(60) as lease:
        keys.put("a", "", lease=lease.id)
        assert (keys.lease_info(lease.id).keys, list(keys.leases())) == ((b"a",), [lease.id])
    assert (keys.get("a"), keys.renew_lease(lease.id), keys.revoke_lease(lease.id)) == (None, False, False)
    assert keys.renew_lease(keys.grant_lease(60))
    lease = keys.lease(3)
    keys.revoke_lease(lease.id)
    assert lease.wait_lost(60)


def test_objects(synod_client: Client) -> None:
    files, content = synod_client.objects("files"), bytes(range(256)) * 2500
    changes = files.watch()
    stored = files.put("big", io.BytesIO(content), metadata="m", if_version=0)
    assert (stored.size, stored.sha256, stored.metadata) == (len(content), hashlib.sha256(content).digest(), "m")
    assert (files.get("big"), files.info("big"), take(changes).object) == (content, stored, stored)
    with fails("CONFLICT"):
        files.put("big", "other", if_version=0)
    files.put("empty", b"")
    files.put("parts", [b"a", b"bcde", b"f"], chunk_size=4)
    assert (files.get("empty"), list(files.read("parts"))) == (b"", [b"abcd", b"ef"])

    def broken() -> Iterator[bytes]:
        yield content
        raise OSError

    with pytest.raises(OSError, match=r"^$"):
        files.put("parts", broken())
    assert [(found.name, found.size) for found in files.entries(start="e")] == [("empty", 0), ("parts", 6)]
    assert (files.remove("big"), files.remove("big"), files.info("big")) == (True, False, None)
    with fails("NOT_FOUND"):
        files.get("big")


def test_sketches(synod_client: Client) -> None:
    seen, more = synod_client.bloom("seen"), synod_client.bloom("more")
    changes = seen.watch()
    assert (seen.add("a", "b", if_version=0), more.add("c", "c")) == ([True, True], [True, False])
    seen.merge(more)
    assert (seen.contains("c"), seen.contains_each("a", "z"), seen.info().capacity) == (True, [True, False], 10_000)
    assert not take(changes).deleted

    visitors, others = synod_client.hyperloglog("visitors"), synod_client.hyperloglog("others")
    visitors.add("a", "b", "a")
    others.add("c", if_version=others.version())
    visitors.merge(others)
    assert visitors.count() == 3
    visitors.expire(0)
    assert visitors.count() == 0

    views, old = synod_client.count_min("views"), synod_client.count_min("old")
    assert (views.add("a", count=3), old.add("a", "b")) == ([3], [1, 1])
    views.merge(old)
    assert (views.count("a"), views.counts("b", "c"), views.total()) == (4, [1, 0], 5)

    searches, earlier = synod_client.top_k("searches"), synod_client.top_k("earlier")
    searches.add("rust", "go", "rust")
    earlier.add("go", count=4)
    searches.merge(earlier)
    assert (list(searches.items().items()), searches.counts("c")) == ([(b"go", 5), (b"rust", 2)], [0])

    latency, slow = synod_client.t_digest("latency"), synod_client.t_digest("slow")
    assert (latency.quantile(0.5), latency.trimmed_mean(0, 1), latency.info().min) == (None, None, None)
    latency.add(0, 20, 30)
    slow.add(40, 500)
    latency.merge(slow)
    assert (latency.quantile(0.5), latency.values_at(4), latency.ranks(600), latency.shares(600)) == (
        30,
        [500],
        [5],
        [1],
    )
    assert (latency.trimmed_mean(0, 1), latency.info()) == (118, synod.TDigestInfo(5, 100, 0, 500))


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("counter", synod.TtlOptions(default_ttl=1.5)),
        ("set", synod.TtlOptions(default_ttl=60)),
        ("map", synod.CacheOptions(max_bytes=1 << 20, policy="least_frequently_used", default_ttl=60)),
        ("hash", synod.CacheOptions(max_entries=30)),
        ("hash", synod.CacheOptions()),
        ("multimap", synod.CollectionOptions(max_len=3)),
        ("list", synod.CollectionOptions(max_len=3, default_ttl=60)),
        ("indexed_map", synod.CollectionOptions(max_len=3)),
        ("objects", synod.CollectionOptions(max_len=3)),
        ("queue", synod.QueueOptions(max_len=3, default_ttl=60, max_deliveries=2)),
        ("semaphore", synod.SemaphoreOptions(limit=2)),
        ("keyspace", synod.KeyspaceOptions(history=5, max_age=60)),
        ("stream", synod.StreamOptions(subjects=("a.>",), retention="work_queue", max_age=60, reject_new=True)),
        ("stream", synod.StreamOptions(retention="interest", max_messages=5, discard_old=True)),
        ("bloom", synod.BloomOptions(capacity=100, errors_per_million=10)),
        ("hyperloglog", synod.HyperLogLogOptions(precision=10)),
        ("count_min", synod.CountMinOptions(width=10, depth=2)),
        ("top_k", synod.TopKOptions(k=3, width=64, depth=2, decay_percent=80)),
        ("t_digest", synod.TDigestOptions(compression=50)),
    ],
)
def test_options_are_stored_until_the_deletion(synod_client: Client, kind: str, options: object) -> None:
    primitive = getattr(synod_client, kind)("name")
    assert (primitive.configure(options), primitive.create(), primitive.options()) == (True, False, options)
    assert list(synod_client.primitives()) == [synod.PrimitiveInfo("name", kind)]
    assert (primitive.delete(), primitive.delete()) == (True, False)
    with fails("NOT_FOUND"):
        primitive.options()


def test_existing_handle_does_not_create_the_primitive(synod_client: Client) -> None:
    users = synod_client.map("users").existing()
    with fails("NOT_FOUND"):
        users.put("a", "")
    with fails("NOT_FOUND"):
        users.get("a")
    synod_client.map("users").create()
    assert [users.get(key) for key in "abcdef"] == [None] * 6
    for key in "abcdef":
        users.put(key, "")
    assert users.len() == 6


def test_bad_input_names_its_cause_and_leaves_the_client_usable(synod_client: Client) -> None:
    users = synod_client.map("users")
    users.put("a", "1")
    for text, call in [
        ("key", lambda: users.put(7, "")),
        ("key", lambda: users.put("\ud800", "")),
        ("key", lambda: users.put("", "")),
        ("value", lambda: users.put("a", 7)),
        ("ttl", lambda: users.put("a", "", ttl=-1)),
        ("ttl", lambda: users.put("a", "", ttl=float("nan"))),
        ("delta", lambda: users.increment("a", 1 << 63)),
        ("if_version", lambda: users.remove("a", if_version=0)),
        ("cursor", lambda: users.watch(after="")),
        ("MapOp", lambda: users.transact("a")),
        ("CacheOptions", lambda: users.configure(synod.QueueOptions())),
        ("oldest", lambda: users.configure(synod.CacheOptions(policy="random"))),
        ("count", lambda: synod_client.queue("jobs").pop(0)),
        ("name", lambda: synod_client.map(None).get("a")),
        ("key", lambda: synod_client.keyspace("keys").remove()),
    ]:
        with fails("INVALID", text):
            call()

    # On a slow host, an attempt can time out before the node has read it. Then the client cannot know its outcome.
    def is_not_executed(size: int, text: str) -> bool:
        with pytest.raises(synod.SynodError, match=f"^INVALID: .*{text}") as raised:
            users.put("a", bytes(size))
        return not raised.value.may_have_happened

    eventually(lambda: is_not_executed(5 << 18, "value"))
    eventually(lambda: is_not_executed(20 << 20, "large"))
    with fails("FORBIDDEN", "map"):
        synod_client.counter("users").increment()
    assert users.get("a").value == b"1"


def test_put_skips_an_equal_value(synod_client: Client) -> None:
    users = synod_client.map("users")
    version = users.put("a", "1").version
    assert users.put("a", "1", skip_if_equal=True).version == version < users.put("a", "1").version


def test_watch_starts_with_the_existing_entries(synod_client: Client) -> None:
    users, online = synod_client.map("users"), synod_client.set("online")
    for key in ("a", "ab"):
        users.put(key, key)
        online.add(key)
    with users.watch("a", initial=True) as changes, online.watch(initial=True) as elements:
        users.remove("a")
        assert (changes.stale, changes.cursor) == (True, "")
        events = [take(changes) for _ in range(2)]
        assert [(event.kind, event.value, event.initial) for event in events] == [
            ("inserted", b"a", True),
            ("removed", b"a", False),
        ]
        assert (changes.stale, [take(elements).element for _ in range(2)]) == (False, ["a", "ab"])
    with fails("INVALID", "initial"):
        users.watch(initial=True, after=changes.cursor)


def test_upload_continues_after_a_failure(synod_client: Client) -> None:
    def broken() -> Iterator[bytes]:
        yield b"abcd"
        raise OSError

    files = synod_client.objects("files")
    for upload in ("first", "second"):
        with pytest.raises(OSError):  # noqa: PT011
            files.put("a", broken(), chunk_size=2, upload_id=upload)
    assert (files.uploaded("first"), files.abort_upload("second"), files.uploaded("second")) == (4, True, 0)
    with fails("CONFLICT"):
        files.put("a", b"ABCD", upload_id="first")
    files.put("a", b"abcdefg", chunk_size=3, upload_id="first")
    assert files.get("a") == b"abcdefg"
