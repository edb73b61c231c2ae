package synod_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestCounter(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	counter := client.Counter("hits")
	events := expect.Must(counter.Watch(ctx))
	expect.Equal(expect.Must(counter.Increment(ctx, 5)), 5)
	expect.Equal(expect.Must(counter.Set(ctx, 7)), 5)
	expect.Is(counter.CompareAndSet(ctx, 5, 9), synod.ErrConflict)
	expect.OK(counter.CompareAndSet(ctx, 7, 9))
	expect.Equal(expect.Must(counter.Decrement(ctx, 2)), 7)
	expect.Equal(expect.Must(events.Next()), synod.CounterEvent{Value: 5})
	expect.OK(counter.Persist(ctx))
	expect.OK(counter.Expire(ctx, 0))
	expect.Equal(expect.Must(counter.Get(ctx)), 0)
	expect.OK(counter.Configure(ctx, synod.TTLConfig{DefaultTTL: time.Hour}))
	expect.Equal(expect.Must(counter.Config(ctx)).DefaultTTL, time.Hour)
	expect.Equal(expect.All(client.Primitives(ctx)), "[{hits counter}]")
	expect.OK(counter.Delete(ctx))
	expect.Equal(expect.Must(counter.Exists(ctx)), false)
	expect.Equal(expect.Must(counter.Create(ctx)), true)
	expect.Equal(expect.Must(counter.Exists(ctx)), true)
}

func TestValue(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	value := synod.ValueOf(client, "motd", synod.Text)
	events := expect.Must(value.Watch(ctx))
	expect.Is(expect.Err(value.Get(ctx)), synod.ErrNotFound)
	expect.Is(expect.Err(value.Set(ctx, "a", synod.IfVersion(3))), synod.ErrConflict)
	version := expect.Must(value.Set(ctx, "a", synod.IfVersion(0)))
	expect.Is(expect.Err(value.Set(ctx, "b", synod.IfVersion(0))), synod.ErrConflict)
	expect.Is(expect.Err(value.Insert(ctx, "b")), synod.ErrAlreadyExists)
	expect.Must(value.Update(ctx, "b", synod.IfVersion(version)))
	expect.Is(expect.Err(value.Remove(ctx, synod.IfVersion(version))), synod.ErrConflict)
	expect.Equal(expect.Must(value.Remove(ctx)).Value, "b")
	expect.Must(value.Set(ctx, "c", synod.TTL(100*time.Millisecond)))
	for _, want := range []string{"inserted a/", "updated b/a", "removed /b", "inserted c/", "expired /c"} {
		event := expect.Must(events.Next())
		expect.Equal(fmt.Sprintf("%s %s/%s", event.Change, event.Value, event.Previous.Value), want)
	}
}

func TestMap(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m := synod.MapOf(client, "prices", synod.Int)
	version := expect.Must(m.Put(ctx, "a", 1, synod.IfVersion(0)))
	expect.Is(expect.Err(m.Put(ctx, "a", 2, synod.IfVersion(0))), synod.ErrConflict)
	expect.Must(m.Put(ctx, "a", 2, synod.IfVersion(version)))
	expect.Is(expect.Err(m.Put(ctx, "a", 3, synod.IfVersion(version))), synod.ErrConflict)
	expect.Is(expect.Err(m.Insert(ctx, "a", 3)), synod.ErrAlreadyExists)
	expect.Is(expect.Err(m.Update(ctx, "b", 3)), synod.ErrNotFound)
	expect.Equal(expect.Must(m.Swap(ctx, "a", 3)).Value, 2)
	expect.Equal(expect.Must(m.Increment(ctx, "a", 2)), 5)
	for _, key := range strings.Fields("f e d c ba b") {
		expect.Must(m.Put(ctx, key, 0))
	}
	expect.Equal(expect.All(m.Keys(ctx)), "[a b ba c d e f]")
	expect.Equal(expect.All(m.Keys(ctx, synod.Prefix("b"))), "[b ba]")
	expect.Equal(expect.All(m.Keys(ctx, synod.From("c"), synod.Before("e"))), "[c d]")
	limited := m.Entries(ctx, synod.Limit(1))
	expect.Equal(expect.All(limited)[0].Value, 5)
	expect.Equal(len(expect.All(limited)), 1)
	expect.Equal(expect.Must(m.Remove(ctx, "a")).Value, 5)
	expect.Equal(expect.Must(m.Len(ctx)), 6)
	expect.Equal(expect.Must(m.Clear(ctx)), 6)
	expect.Equal(expect.Must(m.Len(ctx)), 0)
}

func TestMapTransactionIsAtomicOverPartitions(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m := synod.MapOf(client, "accounts", synod.Int)
	expect.Must(m.Transaction().Insert("a", 1).Insert("b", 2).Put("c", 3).Put("d", 4).Check("e", 0).Commit(ctx))
	expect.Is(expect.Err(m.Transaction().Put("a", 9).Put("b", 9).Insert("c", 9).Commit(ctx)), synod.ErrAlreadyExists)
	results := expect.Must(m.Transaction().Get("a").Update("b", 5).Remove("c").Commit(ctx))
	expect.Equal([]int64{results[0].Previous.Value, results[1].Previous.Value, results[2].Previous.Value}, "[1 2 3]")
	expect.Equal(expect.All(m.Keys(ctx)), "[a b d]")
}

func TestMapWatchStartsWithEntriesAndContinuesAfterCursor(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m := synod.MapOf(client, "m", synod.Text)
	expect.Must(m.Put(ctx, "a", "1"))
	expect.Must(m.Put(ctx, "b", "2"))
	watcher := expect.Must(m.Watch(ctx, synod.Initial()))
	expect.Must(m.Put(ctx, "a", "3"))
	expect.Must(m.Remove(ctx, "a"))
	expect.Equal(watcher.Cursor(), "")
	for _, want := range []string{"present a 1", "present b 2", "synced  ", "updated a 3"} {
		event := expect.Must(watcher.Next())
		expect.Equal(fmt.Sprintf("%s %s %s", event.Change, event.Key, event.Value), want)
	}
	watcher.Close()
	expect.Is(expect.Err(watcher.Next()), synod.ErrCancelled)
	event := expect.Must(expect.Must(m.Watch(ctx, synod.After(watcher.Cursor()))).Next())
	expect.Equal([]any{event.Change, event.Previous.Value}, "[removed 3]")

	one := expect.Must(m.Watch(ctx, synod.Key("b"), synod.Initial()))
	expect.Must(m.Put(ctx, "bb", "4"))
	expect.Must(m.Put(ctx, "b", "5"))
	expect.Equal([]string{expect.Must(one.Next()).Value, expect.Must(one.Next()).Value, expect.Must(one.Next()).Value}, "[2  5]")
	expect.Is(expect.Err(m.Watch(ctx, synod.After("yesterday"))), synod.ErrInvalid)
}

func TestCacheEvicts(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m, config := client.Map("cache"), synod.CacheConfig{MaxEntries: 3, Policy: synod.Oldest, DefaultTTL: time.Hour}
	expect.OK(m.Configure(ctx, config))
	expect.Equal(expect.Must(m.Config(ctx)), config)
	for i := range 12 {
		expect.Must(m.Put(ctx, fmt.Sprint(i), nil))
	}
	expect.Eventually(func() bool { return expect.Must(m.Stats(ctx)).Evictions >= 9 })
}

func TestFencedWriteRejectsOlderToken(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	value := client.Value("release")
	expect.Must(value.Set(ctx, nil, synod.IfFence("deploy", 5)))
	expect.Is(expect.Err(value.Set(ctx, nil, synod.IfFence("deploy", 4))), synod.ErrNotHeld)
}

func TestSet(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	set := client.Set("online")
	expect.OK(set.Configure(ctx, synod.TTLConfig{DefaultTTL: time.Hour}))
	expect.Equal(expect.Must(set.Add(ctx, "a")), true)
	events := expect.Must(set.Watch(ctx, synod.Initial()))
	expect.Equal(expect.Must(set.Add(ctx, "a")), false)
	expect.Is(expect.Err(set.Remove(ctx, "a", synod.IfVersion(0))), synod.ErrConflict)
	expect.Equal(expect.Must(set.Contains(ctx, "a")), true)
	expect.Equal(expect.All(set.Keys(ctx)), "[a]")
	expect.Equal(expect.Must(set.Remove(ctx, "a", synod.IfVersion(expect.Must(set.Version(ctx, "a"))))), true)
	expect.Equal([]any{expect.Must(events.Next()), expect.Must(events.Next()), expect.Must(events.Next())}, "[{present a} {synced } {removed a}]")
}

func TestMultiMap(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m := client.MultiMap("teams")
	events := expect.Must(m.Watch(ctx, synod.Key("ops")))
	expect.Equal(expect.Must(m.Add(ctx, "ops", []string{"a", "b"})), 2)
	expect.Equal(expect.Must(m.Replace(ctx, "dev", []string{"b", "c", "d"})), 0)
	expect.Equal(expect.Must(m.Remove(ctx, "dev", []string{"d"})), 1)
	expect.Equal(expect.All(m.Union(ctx, "ops", "dev")), "[a b c]")
	expect.Equal(expect.All(m.Intersection(ctx, "ops", "dev")), "[b]")
	expect.Equal(expect.All(m.Difference(ctx, "ops", "dev")), "[a]")
	expect.Equal(expect.All(m.Values(ctx, "ops")), "[a b]")
	expect.Equal(expect.All(m.Keys(ctx)), "[dev ops]")
	expect.Equal(expect.Must(m.Count(ctx, "ops")), 2)
	expect.True(expect.Must(m.Contains(ctx, "ops", expect.Must(m.Sample(ctx, "ops")))))
	expect.OK(m.Expire(ctx, "ops", time.Hour))
	expect.OK(m.Persist(ctx, "ops"))
	expect.Equal(expect.Must(events.Next()), "{added ops [a b]}")
	expect.OK(m.Configure(ctx, synod.CollectionConfig{MaxLen: 2}))
	expect.Is(expect.Err(m.Add(ctx, "ops", []string{"z"})), synod.ErrResourceExhausted)
}

func TestHash(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	h := synod.HashOf(client, "profiles", synod.Text)
	events := expect.Must(h.Watch(ctx))
	expect.Equal(expect.Must(h.Set(ctx, "alice", map[string]string{"city": "Oslo", "logins": "1"}, synod.KeyTTL(time.Hour))).Added, 2)
	expect.Is(expect.Err(h.Set(ctx, "alice", map[string]string{"city": "Rome"}, synod.IfAbsent())), synod.ErrAlreadyExists)
	expect.Equal(expect.Must(h.Increment(ctx, "alice", "logins", 1)), 2)
	expect.Equal(expect.Must(h.Get(ctx, "alice", "city")).Value, "Oslo")
	expect.Is(expect.Err(h.Get(ctx, "alice", "age")), synod.ErrNotFound)
	expect.Equal(expect.All(h.Fields(ctx, "alice"))[1].Value, "2")
	expect.Equal(expect.Must(h.Count(ctx, "alice")), 2)
	expect.OK(h.Persist(ctx, "alice"))
	expect.Equal(expect.Must(h.Remove(ctx, "alice", []string{"city"})), 1)
	expect.Equal(expect.Must(h.RemoveKey(ctx, "alice")), 1)
	expect.Equal(expect.Must(events.Next()).Fields[0].Value, "Oslo")
	expect.Equal([]any{expect.Must(events.Next()).Change, expect.Must(events.Next()).Names, expect.Must(events.Next()).Change}, "[updated [city] deleted]")
}

func TestList(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	list := synod.ListOf(client, "steps", synod.Text)
	events := expect.Must(list.Watch(ctx))
	expect.Equal(expect.Must(list.Append(ctx, []string{"a", "c", "d", ""})), 4)
	version := expect.Must(list.Version(ctx))
	expect.Must(list.Insert(ctx, 1, []string{"b"}, synod.IfVersion(version)))
	expect.Is(list.Set(ctx, 0, "x", synod.IfVersion(version)), synod.ErrConflict)
	expect.OK(list.Set(ctx, 0, "x"))
	expect.Equal(expect.Must(list.Get(ctx, 0)), "x")
	expect.Is(expect.Err(list.Get(ctx, 9)), synod.ErrNotFound)
	for _, destination := range []string{"done", "failed"} {
		_, moved, err := list.Move(ctx, destination, synod.FromBack())
		expect.True(expect.Must(moved, err))
		expect.Equal(expect.Must(client.List(destination).Len(ctx)), 1)
	}
	expect.Equal(expect.Must(list.Remove(ctx, 0)), "[x]")
	expect.Equal(expect.Must(list.Trim(ctx, 0, 1)), 1)
	expect.Equal(expect.All(list.Values(ctx, 0)), "[b]")
	expect.Equal(expect.Must(list.Clear(ctx)), 1)
	_, moved, err := list.Move(ctx, "done")
	expect.True(!expect.Must(moved, err))
	expect.Equal(expect.Must(events.Next()), "{inserted 0 0 [a c d ]}")
}

func TestListingsContinueOverPages(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	list, multimap := synod.ListOf(client, "list", synod.Text), client.MultiMap("multimap")
	var all []string
	for range 9 {
		for range 120 {
			all = append(all, fmt.Sprintf("%04d", len(all)))
		}
		expect.Must(list.Append(ctx, all[len(all)-120:]))
		expect.Must(multimap.Add(ctx, "key", all[len(all)-120:]))
	}
	expect.Equal(expect.All(list.Values(ctx, 0)), all)
	expect.Equal(expect.All(multimap.Values(ctx, "key", synod.Limit(1010))), all[:1010])
}

func TestIndexedMap(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m := synod.IndexedMapOf(client, "releases", synod.Text)
	events := expect.Must(m.Watch(ctx))
	expect.Equal(expect.Must(m.Append(ctx, "v1", "stable")).Index, 1)
	expect.Must(m.Append(ctx, "v2", "beta"))
	expect.Must(m.UpdateAt(ctx, 2, "rc"))
	expect.Equal(expect.Must(m.Get(ctx, "v2")).Value, "rc")
	expect.Equal(expect.Must(m.GetAt(ctx, 1)).Key, "v1")
	expect.Equal(expect.All(m.Entries(ctx, 0, synod.Reverse()))[0].Key, "v2")
	expect.Equal(expect.Must(m.Remove(ctx, "v1")).Value, "stable")
	expect.Equal(expect.Must(m.Len(ctx)), 1)
	expect.Equal(expect.Must(m.Clear(ctx)), 1)
	event := expect.Must(events.Next())
	expect.Equal([]any{event.Change, event.Index, event.Value}, "[appended 1 stable]")
}

func TestKeyspace(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	k := synod.KeyspaceOf(client, "settings", synod.Text)
	expect.OK(k.Configure(ctx, synod.KeyspaceConfig{History: 2}))
	events := expect.Must(k.Watch(ctx, synod.Prefix("a/")))
	first := expect.Must(k.Put(ctx, "a/1", "red", synod.IfVersion(0)))
	expect.Is(expect.Err(k.Put(ctx, "a/1", "green", synod.IfVersion(0))), synod.ErrConflict)
	expect.Must(k.Put(ctx, "a/1", "blue", synod.IfVersion(uint64(first))))
	expect.Equal(expect.Must(k.Get(ctx, "a/1", synod.AtRevision(first))).Value, "red")
	result := expect.Must(k.Transact(ctx, synod.Txn{
		If:   []synod.Condition{k.ValueIs("a/1", synod.Equal, "blue"), synod.WritesAre("b", synod.Equal, 0)},
		Then: []synod.Op{k.OpPut("a/2", "x"), k.OpPut("b", "y"), k.OpPut("\xff\xff", "z"), k.OpGet("a/1")},
	}))
	expect.Equal([]any{result.Succeeded, result.Results[3].Keys[0].Value}, "[true blue]")
	expect.Equal(expect.All(k.Keys(ctx, synod.Prefix("a/"), synod.Reverse())), "[a/2 a/1]")
	expect.Equal(expect.All(k.Range(ctx, synod.Prefix("\xff")))[0].Value, "z")
	expect.Equal(expect.Must(k.Count(ctx)), 4)
	expect.Equal(expect.Must(k.RemoveRange(ctx, synod.Before(""))), 0)
	expect.Is(expect.Err(k.RemoveRange(ctx)), synod.ErrInvalid)
	expect.Equal(expect.Must(k.RemoveRange(ctx, synod.Prefix("a/"))), 2)
	expect.True(expect.Must(k.Remove(ctx, "b")))
	expect.Equal(len(expect.All(k.History(ctx, "a/1"))), 3)
	for _, want := range []string{"inserted 1", "updated 1", "inserted 1", "removed 2"} {
		event := expect.Must(events.Next())
		expect.Equal(fmt.Sprintf("%s %d", event.Changes[0].Change, len(event.Changes)), want)
	}
	expect.Equal(expect.Must(expect.Must(k.Watch(ctx, synod.AfterRevision(first))).Next()).Changes[0].Previous.Value, "red")
	expect.OK(k.Compact(ctx, expect.Must(k.Revision(ctx))))
	expect.Is(expect.Err(k.Watch(ctx, synod.AfterRevision(first))), synod.ErrCompacted)
}

func TestKeyspaceLease(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	k := client.Keyspace("members")
	lease := expect.Must(k.GrantLease(ctx, time.Hour))
	expect.Must(k.Put(ctx, "a", nil, synod.AttachTo(lease.ID())))
	expiry := lease.Expiry()
	expect.OK(lease.Renew(ctx))
	expect.True(lease.Expiry().After(expiry))
	expect.Equal(expect.Must(k.LeaseInfo(ctx, lease.ID())).Keys, "[a]")
	expect.Equal(expect.All(k.Leases(ctx)), []int64{lease.ID()})
	expect.OK(lease.Revoke(ctx))
	expect.Is(expect.Err(k.Get(ctx, "a")), synod.ErrNotFound)

	lease = expect.Must(k.GrantLease(ctx, time.Hour))
	expect.OK(k.RevokeLease(ctx, lease.ID()))
	expect.Is(lease.Renew(ctx), synod.ErrNotHeld)
	expect.Receive(lease.Lost())
}

func TestObjects(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	store, content := client.Objects("files"), bytes.Repeat([]byte("0123456789a"), 100_000)
	events := expect.Must(store.Watch(ctx))
	object := expect.Must(store.Put(ctx, "report", iotest.HalfReader(bytes.NewReader(content)), synod.Metadata("text")))
	expect.Equal([]any{object.Size, object.Metadata}, "[1100000 text]")
	expect.True(bytes.Equal(expect.Must(io.ReadAll(expect.Must(store.Get(ctx, "report")))), content))
	expect.Is(expect.Err(store.Put(ctx, "report", strings.NewReader("x"), synod.IfVersion(0))), synod.ErrConflict)
	broken := errors.New("broken")
	expect.Is(expect.Err(store.Put(ctx, "report", io.MultiReader(strings.NewReader("x"), iotest.ErrReader(broken)))), broken)
	expect.Equal(expect.Must(store.Info(ctx, "report")).Version, object.Version)
	expect.Must(store.Put(ctx, "empty", strings.NewReader("")))
	expect.Equal(expect.Must(io.ReadAll(expect.Must(store.Get(ctx, "empty")))), "[]")
	expect.Equal(len(expect.All(store.List(ctx))), 2)
	expect.True(expect.Must(store.Remove(ctx, "report")))
	expect.Is(expect.Err(store.Get(ctx, "report")), synod.ErrNotFound)
	expect.Equal([]any{expect.Must(events.Next()).Size, expect.Must(events.Next()).Change, expect.Must(events.Next()).Name}, "[1100000 stored report]")
}

func TestSketches(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	bloom, otherBloom := client.Bloom("bloom"), client.Bloom("bloom-2")
	events := expect.Must(bloom.Watch(ctx))
	expect.OK(otherBloom.Configure(ctx, synod.BloomConfig{Capacity: 100, ErrorRate: 0.001}))
	expect.Equal(expect.Must(otherBloom.AddAll(ctx, []string{"a", "\xff", "a"})), "[true true false]")
	expect.OK(bloom.Merge(ctx, otherBloom))
	expect.Equal(expect.Must(bloom.ContainsEach(ctx, "a", "b")), "[true false]")
	expect.Equal(expect.Must(bloom.Info(ctx)).ErrorRate, 0.001)
	expect.Equal(expect.Must(events.Next()).Change, synod.Added)

	hll, otherHLL := client.HyperLogLog("hll"), client.HyperLogLog("hll-2")
	expect.Must(hll.Add(ctx, "a"))
	expect.Must(otherHLL.AddAll(ctx, []string{"a", "b"}))
	expect.OK(hll.Merge(ctx, otherHLL))
	expect.Equal(expect.Must(hll.Count(ctx)), 2)

	counts, otherCounts := client.CountMin("counts"), client.CountMin("counts-2")
	expect.Equal(expect.Must(counts.Increment(ctx, "a", 3)), 3)
	expect.Must(otherCounts.Increment(ctx, "a", 4))
	expect.OK(counts.Merge(ctx, otherCounts))
	expect.Equal(expect.Must(counts.Count(ctx, "a")), 7)

	top, otherTop := client.TopK("top"), client.TopK("top-2")
	expect.OK(top.Configure(ctx, synod.TopKConfig{K: 2}))
	expect.Must(top.AddAll(ctx, []synod.Counted{{Item: "a", Count: 2}, {Item: "b", Count: 1}}))
	expect.Must(otherTop.AddAll(ctx, []synod.Counted{{Item: "b", Count: 4}}))
	expect.OK(top.Merge(ctx, otherTop))
	expect.Equal(expect.Must(top.List(ctx)), "[{b 5} {a 2}]")

	digest, otherDigest := client.TDigest("digest"), client.TDigest("digest-2")
	expect.Is(expect.Err(digest.Quantile(ctx, 0.5)), synod.ErrNotFound)
	expect.OK(digest.Add(ctx, []float64{10, 20, 30}))
	expect.OK(otherDigest.Add(ctx, []float64{40, 500}))
	expect.OK(digest.Merge(ctx, otherDigest, synod.IfVersion(expect.Must(digest.Version(ctx)))))
	expect.Equal(expect.Must(digest.Quantile(ctx, 0.5)), 30)
	expect.Equal(expect.Must(digest.Info(ctx)), "{5 10 500}")
	expect.Equal(expect.Must(digest.Values(ctx, 0)), "[10]")
	expect.Equal(expect.Must(digest.Ranks(ctx, 1000)), "[{5 1}]")
	expect.Equal(expect.Must(digest.TrimmedMean(ctx, 0, 1)), 120)
}

func TestBadInputNamesItsCause(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	m := client.Map("m")
	expect.Must(m.Put(ctx, "key", []byte("text")))
	// On a slow host, an attempt can time out before the node has read it. Then the client cannot know its outcome.
	putLarge := func(bytes int) error {
		var e *synod.Error
		expect.Eventually(func() bool {
			err := expect.Err(m.Put(ctx, "a", make([]byte, bytes)))
			expect.Is(err, synod.ErrInvalid)
			return errors.As(err, &e) && !e.MayHaveHappened
		})
		return e
	}
	for _, c := range []struct {
		err  error
		code synod.Code
		text string
	}{
		{expect.Err(m.Insert(ctx, "a", nil, synod.IfVersion(1))), synod.ErrInvalid, "IfVersion"},
		{expect.Err(m.Remove(ctx, "key", synod.IfVersion(0))), synod.ErrInvalid, "IfVersion(0)"},
		{expect.Err(m.Put(ctx, "a", nil, synod.TTL(-1))), synod.ErrInvalid, "TTL"},
		{expect.Err(m.Put(ctx, "\xff", nil)), synod.ErrInvalid, "UTF-8"},
		{expect.Err(m.Watch(ctx, synod.Prefix("\xff"))), synod.ErrInvalid, "UTF-8"},
		{expect.Err(m.Put(ctx, "", nil)), synod.ErrInvalid, "key"},
		{putLarge(2 << 20), synod.ErrInvalid, "bytes"},
		{putLarge(20 << 20), synod.ErrInvalid, "bytes"},
		{expect.Err(synod.MapOf(client, "m", synod.Int).Get(ctx, "key")), synod.ErrInvalid, "int64"},
		{expect.Err(client.Set("m").Add(ctx, "key")), synod.ErrForbidden, "map"},
		{expect.Err(client.Lock("").Acquire(ctx)), synod.ErrInvalid, "name"},
		{expect.Err(client.AcquireAll(ctx, nil)), synod.ErrInvalid, "empty"},
	} {
		var e *synod.Error
		expect.Is(c.err, c.code)
		expect.True(errors.As(c.err, &e) && strings.Contains(e.Message, c.text) && !e.MayHaveHappened && !e.Retryable(), c.err)
	}
	expect.Must(m.Put(ctx, "large", make([]byte, 500_000)))
	expect.Equal(expect.All(m.Keys(ctx)), "[key large]")
}

func TestExistingHandleCreatesNothing(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	plain := synod.MapOf(client, "m", synod.Text)
	existing := synod.Existing(plain)
	expect.Is(expect.Err(existing.Put(ctx, "key", "a")), synod.ErrNotFound)
	expect.Is(expect.Err(existing.Put(ctx, "key", "a", synod.IfFence("l", 1))), synod.ErrNotFound)
	expect.Is(expect.Err(synod.Existing(client.Lock("l")).Acquire(ctx)), synod.ErrNotFound)
	expect.Is(expect.Err(synod.Existing(client.Election("e")).Campaign(ctx, "a")), synod.ErrNotFound)
	expect.Must(plain.Create(ctx))
	version := expect.Must(existing.Put(ctx, "key", "a"))
	expect.Equal(expect.Must(existing.Put(ctx, "key", "a", synod.SkipIfEqual())), version)
	expect.True(expect.Must(existing.Put(ctx, "key", "a")) > version)
}

func TestWatchNamesKeyOfUndecodableValueAndContinues(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	texts := synod.MapOf(client, "m", synod.Text)
	events := expect.Must(synod.MapOf(client, "m", synod.Int).Watch(ctx, synod.Key("typo")))
	for _, value := range []string{"oops", "1", "2"} {
		expect.Must(texts.Put(ctx, "typo", value))
	}
	for _, value := range []int64{0, 1} {
		event, err := events.Next()
		expect.Is(err, synod.ErrInvalid)
		expect.True(event.Key == "typo" && event.Value == value && strings.Contains(err.Error(), `key "typo"`), event, err)
	}
	expect.Equal(expect.Must(events.Next()).Value, 2)
}

func TestKeyspaceCursorTellsKeyspaceFromLaterOne(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	keyspace := client.Keyspace("k")
	events := expect.Must(keyspace.Watch(ctx))
	expect.Must(keyspace.Put(ctx, "a", nil))
	second := expect.Must(keyspace.Put(ctx, "b", nil))
	expect.Must(events.Next())
	after := synod.After(events.Cursor())
	expect.Equal(expect.Must(expect.Must(keyspace.Watch(ctx, after)).Next()).Revision, second)
	expect.OK(keyspace.Delete(ctx))
	for range 3 {
		expect.Must(keyspace.Put(ctx, "c", nil))
	}
	expect.Is(expect.Err(keyspace.Watch(ctx, after)), synod.ErrCompacted)
	expect.Is(expect.Err(keyspace.Watch(ctx, synod.After("0:17"))), synod.ErrInvalid)
}

func TestUploadResumes(t *testing.T) {
	defer expect.Run(t)
	var appends atomic.Int64
	ctx, client := start(t, synod.WithHook(func(_ context.Context, o synod.Operation) (string, func(error)) {
		if strings.HasSuffix(o.Method, "/Append") {
			appends.Add(1)
		}
		return "", nil
	}))
	store, content, id := client.Objects("o"), strings.Repeat("0123456789", 70_000), synod.UploadID("1")
	broken := io.MultiReader(strings.NewReader(content[:600_000]), iotest.ErrReader(io.ErrClosedPipe))
	expect.Is(expect.Err(store.Put(ctx, "a", broken, id)), io.ErrClosedPipe)
	expect.Is(expect.Err(store.Put(ctx, "a", strings.NewReader("short"), id)), synod.ErrInvalid)
	expect.Must(store.Put(ctx, "a", strings.NewReader(content), id))
	expect.Equal(appends.Load(), 2)
	expect.True(string(expect.Must(io.ReadAll(expect.Must(store.Get(ctx, "a"))))) == content)
}

func TestEmptyArgumentNeverRemovesEverything(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	k, stream := client.Keyspace("k"), client.Stream("s")
	for _, name := range []string{"a", "a.b"} {
		expect.Must(k.Put(ctx, name, nil))
		expect.Must(stream.Publish(ctx, name, nil))
	}
	for _, empty := range []synod.Option{synod.Prefix(""), synod.From("")} {
		expect.Is(expect.Err(k.RemoveRange(ctx, empty)), synod.ErrInvalid)
		expect.Is(expect.Err(k.Transact(ctx, synod.Txn{Then: []synod.Op{k.OpRemoveRange(empty)}})), synod.ErrInvalid)
	}
	expect.Is(expect.Err(stream.Purge(ctx, synod.Purge{Keep: 1})), synod.ErrInvalid)
	expect.Equal(expect.Must(stream.Purge(ctx, synod.Purge{Filter: ">"})), 2)
	expect.Equal(expect.Must(k.Clear(ctx)), 2)
}

func TestTransactionPutsOnlyMissingKeyWithVersionZero(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	transaction := client.Map("m").Transaction().Put("a", nil, synod.IfVersion(0))
	expect.Must(transaction.Commit(ctx))
	expect.Is(expect.Err(transaction.Commit(ctx)), synod.ErrAlreadyExists)
}
