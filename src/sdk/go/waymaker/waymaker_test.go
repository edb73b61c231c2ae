package waymaker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/synodtest"
	"github.com/synod-dev/synod/src/sdk/go/waymaker"
)

var group *synodtest.Group

func TestMain(m *testing.M) {
	var err error
	if group, err = synodtest.Start(context.Background()); err != nil {
		log.Fatal(err)
	}
	defer group.Close()
	os.Setenv("SYNOD_CONTROLLER", group.Controller)
	os.Setenv("SYNOD_TIMEOUT", expect.Patience.String())
	m.Run()
}

func connect(t *testing.T) *waymaker.Client {
	client := expect.Must(waymaker.ConnectMulti(t.Context(), group.Addresses, synod.WithApplication(t.Name())))
	t.Cleanup(func() { client.Close() })
	return client
}

func start(t *testing.T) (context.Context, *waymaker.Client) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*expect.Patience)
	t.Cleanup(cancel)
	return ctx, connect(t)
}

func hasCode(err error, code string) bool { return waymaker.IsServerCode(err, code) }

var hour = waymaker.LockConfig{LeaseTTL: time.Hour, Scope: waymaker.ScopeQuorum}

func TestLockReportsRenewalAndLoss(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	lock := expect.Must(client.AcquireLock(ctx, "leader:billing", hour))
	expect.True(hasCode(expect.Err(client.AcquireLock(ctx, "leader:billing", waymaker.LockConfig{MaxWait: 0})), "expired"))
	changed, before := lock.Watch(), lock.LeaseExpiresAtMs()
	renewal := lock.SpawnRenewal(20 * time.Millisecond)
	expect.Receive(changed)
	renewal.Stop()
	expect.True(lock.LeaseExpiresAtMs() > before && !lock.IsLost())

	expect.OK(client.Synod().Lock("leader:billing").ForceRelease(ctx, lock.FenceToken()))
	expect.Eventually(lock.IsLost)
	expect.Receive(lock.Watch())
	expect.Receive(lock.Watch())
	expect.OK(lock.Unlock(ctx))
}

func TestLockIsRecoveredByRequestID(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	config := waymaker.LockConfig{LeaseTTL: time.Hour, RequestID: "pod-1"}
	fence := expect.Must(client.AcquireLock(ctx, "l", config)).FenceToken()
	expect.OK(client.Close())
	client = connect(t)
	expect.True(hasCode(expect.Err(client.AcquireLock(ctx, "l", hour)), "expired"))
	recovered := expect.Must(client.AcquireLock(ctx, "l", config))
	expect.Equal(recovered.FenceToken(), fence)
	expect.OK(recovered.Unlock(ctx))
	expect.Equal([]bool{recovered.State().Released, recovered.IsLost()}, "[true false]")
	expect.True(expect.Must(client.AcquireLock(ctx, "l", config)).FenceToken() > fence)
}

func TestDroppedLockIsHeldUntilItsLeaseEnds(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	begin := time.Now()
	dropped := expect.Must(client.AcquireLock(ctx, "l", waymaker.LockConfig{LeaseTTL: 2 * time.Second}))
	expect.Must(client.AcquireLock(ctx, "l", waymaker.LockConfig{MaxWait: expect.Patience}))
	expect.True(time.Since(begin) > 1950*time.Millisecond && dropped.IsLost())
}

func TestReadLocksAndMultiLocks(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	expect.Must(client.AcquireReadLock(ctx, "a", hour))
	expect.True(hasCode(expect.Err(client.MultiLock(ctx, []waymaker.LockRequest{{Key: "a", Read: true}, {Key: "b"}, {Key: "a"}}, hour)), "expired"))
	both := expect.Must(client.MultiLock(ctx, []waymaker.LockRequest{{Key: "a", Read: true}, {Key: "b"}, {Key: "c"}}, hour))
	expect.OK(client.Synod().Lock("b").ForceRelease(ctx, both.FenceTokens()["b"]))
	expect.Must(client.AcquireLock(ctx, "c", waymaker.LockConfig{MaxWait: expect.Patience}))
	expect.True(both.IsLost())
}

func TestBucket(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	for _, config := range []waymaker.KVConfig{{Name: "plain", History: 2}, {Name: "cache", Cache: true}} {
		expect.True(hasCode(expect.Err(client.KV(ctx, config.Name)), "not_found"))
		expect.Must(client.CreateKV(ctx, config))
		expect.Must(client.CreateKV(ctx, config))
		expect.True(hasCode(expect.Err(client.CreateKV(ctx, waymaker.KVConfig{Name: config.Name, History: 3})), "already_exists"))
		bucket := expect.Must(client.GetOrCreateKV(ctx, waymaker.KVConfig{Name: config.Name}))
		revision := expect.Must(bucket.Create(ctx, "user.1", []byte("a")))
		expect.True(hasCode(expect.Err(bucket.Create(ctx, "user.1", nil)), "already_exists"))
		expect.Must(bucket.Update(ctx, "user.1", []byte("b"), revision))
		expect.True(hasCode(expect.Err(bucket.Update(ctx, "user.1", nil, revision)), "conflict"))
		expect.Equal(string(expect.Must(bucket.Get(ctx, "user.1"))), "b")

		watcher := expect.Must(bucket.Watch(ctx, "user.*"))
		expect.Must(bucket.Put(ctx, "user.1.city", nil))
		expect.Must(bucket.Put(ctx, "user.1", []byte("c")))
		history := expect.Must(bucket.History(ctx, "user.1"))
		expect.Equal([]any{len(history), string(history[len(history)-1].Value)}, []any{max(config.History, 1), "c"})
		expect.OK(bucket.Delete(ctx, "user.1"))
		expect.OK(bucket.Delete(ctx, "user.1"))
		expect.Equal(string(expect.Must(watcher.Next()).Put.Value), "b")
		expect.Equal(string(expect.Must(watcher.Next()).Put.Value), "c")
		expect.Equal(expect.Must(watcher.Next()).Delete.Key, "user.1")
		watcher.Stop()
		expect.Is(expect.Err(watcher.Next()), synod.ErrCancelled)
		expect.True(hasCode(expect.Err(bucket.Get(ctx, "user.1")), "not_found"))
		expect.Equal(expect.Must(bucket.Keys(ctx)), "[user.1.city]")
		expect.OK(client.DeleteKV(ctx, config.Name))
		expect.Equal(expect.Must(expect.Must(client.CreateKV(ctx, config)).Keys(ctx)), "[]")
	}
}

func TestWatchLoopsFollowChanges(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	for i, config := range []waymaker.KVConfig{{Name: "a"}, {Name: "b"}, {Name: "c", Cache: true}, {Name: "d", Cache: true}} {
		// The loop of waymaker's README leaves at a zero event. Other loops skip it.
		leavesAtZero := i%2 == 0
		bucket := expect.Must(client.CreateKV(ctx, config))
		expect.Must(bucket.Put(ctx, "existing", nil))
		watcher := expect.Must(bucket.WatchAll(ctx))
		expect.Must(bucket.Put(ctx, "later", nil))
		var keys []string
		for {
			event, err := watcher.Next()
			if err != nil || leavesAtZero && event == (waymaker.KVEvent{}) {
				break
			}
			if event == (waymaker.KVEvent{}) {
				continue
			}
			if keys = append(keys, event.Put.Key); len(keys) == 2 {
				watcher.Stop()
			}
		}
		expect.Equal(keys, "[existing later]")
	}
}

func TestBucketExpiresKeys(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	expect.Must(client.CreateKV(ctx, waymaker.KVConfig{Name: "b", TTL: time.Second}))
	bucket := expect.Must(client.KV(ctx, "b"))
	watcher := expect.Must(bucket.WatchAll(ctx))
	watcher.MarkExisting()
	expect.Eventually(func() bool { return expect.Err(bucket.Put(ctx, "key", nil)) == nil })
	expect.True(expect.Must(watcher.Next()) == waymaker.KVEvent{})
	expect.Equal(expect.Must(watcher.Next()).Put.Key, "key")
	expect.Equal(expect.Must(watcher.Next()).Delete.Key, "key")
}

func TestConsumers(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	expect.Must(client.CreateStream(ctx, waymaker.StreamConfig{Name: "s", Subjects: []string{"s.>"}, MaxMsgs: -1}))
	stream := expect.Must(client.GetStream(ctx, "s"))
	expect.Equal(expect.Must(stream.Publish(ctx, "s.a", []byte("1"))), "{s 1 false}")
	expect.Must(stream.Publish(ctx, "s.b", []byte("2")))
	consumer := expect.Must(stream.GetOrCreateConsumer(ctx, waymaker.ConsumerConfig{FilterSubject: "s.b", AckWait: time.Hour}))
	expect.OK(expect.Must(consumer.Fetch(ctx, 10, time.Second))[0].Nak(ctx))
	messages := expect.Must(consumer.Messages(ctx))
	message := expect.Must(messages.Next())
	expect.Equal([]any{message.Subject, message.Deliveries}, "[s.b 2]")
	expect.OK(message.InProgress(ctx))
	expect.OK(message.Ack(ctx))
	expect.OK(message.Ack(ctx))
	messages.Stop()
	expect.True(expect.Must(messages.Next()) == nil)
}

func TestStoresOfDifferentKindsShareAName(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	hash := expect.Must(client.CreateHashStore(ctx, waymaker.HashStoreConfig{Name: "x"}))
	expect.True(expect.Must(hash.Set(ctx, "k", "empty", nil)) && expect.Must(hash.Exists(ctx, "k", "empty")) && !expect.Must(hash.SetNX(ctx, "k", "empty", nil)))
	expect.Equal(expect.Must(hash.IncrBy(ctx, "k", "n", 2)), 2)
	expect.Equal(expect.Must(hash.Delete(ctx, "k", "empty")), 1)
	expect.Equal(expect.Must(hash.GetAll(ctx, "k")), map[string][]byte{"n": []byte("2")})

	sets := expect.Must(client.CreateSetStore(ctx, waymaker.SetStoreConfig{Name: "x"}))
	expect.Must(sets.Add(ctx, "k", "a", "b"))
	expect.Must(sets.Add(ctx, "l", "b"))
	expect.Equal(expect.Must(sets.Diff(ctx, "k", "l")), "[a]")

	queue := expect.Must(client.CreateQueue(ctx, waymaker.QueueConfig{Name: "x"}))
	expect.Equal(expect.Must(queue.Push(ctx, []byte("a"), []byte("b"))), 2)
	expect.Equal(string(expect.Must(queue.Pop(ctx)))+string(expect.Must(queue.PopWait(ctx, time.Second))), "ab")
	expect.True(expect.Must(queue.Pop(ctx)) == nil)

	bloom := expect.Must(client.CreateBloom(ctx, waymaker.BloomConfig{Name: "x", Capacity: 100, ErrorRate: 0.01}))
	expect.True(expect.Must(bloom.Add(ctx, "a")) && expect.Must(bloom.Exists(ctx, "a")))
	hll := expect.Must(client.CreateHLL(ctx, waymaker.HLLConfig{Name: "x"}))
	expect.Must(hll.Add(ctx, "a", "b", "a"))
	expect.Equal(expect.Must(hll.Count(ctx)), 2)
	cms := expect.Must(client.CreateCMS(ctx, waymaker.CMSConfig{Name: "x"}))
	expect.Must(cms.IncrBy(ctx, "a", 3))
	expect.Equal(expect.Must(cms.Query(ctx, "a", "b")), "[3 0]")
	top := expect.Must(client.CreateTopK(ctx, waymaker.TopKConfig{Name: "x", K: 1}))
	expect.Must(top.Add(ctx, "a", "b", "a"))
	expect.Equal(expect.Must(top.List(ctx)), "[{a 2}]")
	digest := expect.Must(client.CreateTDigest(ctx, waymaker.TDigestConfig{Name: "x"}))
	expect.OK(digest.Add(ctx, 1, 2, 3))
	expect.Equal(expect.Must(digest.Quantile(ctx, 0.5)), 2)

	objects, content := expect.Must(client.GetOrCreateObjectStore(ctx, waymaker.ObjectStoreConfig{Name: "x"})), bytes.Repeat([]byte("abc"), 200_000)
	expect.Must(objects.Put(ctx, "o", content))
	expect.True(bytes.Equal(expect.Must(objects.Get(ctx, "o")), content))
	expect.Equal(len(expect.Must(objects.List(ctx))), 1)
	expect.OK(objects.Delete(ctx, "o"))
	expect.True(hasCode(objects.Delete(ctx, "o"), "not_found"))
}

func TestCachePolicyEvicts(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	bucket := expect.Must(client.CreateKV(ctx, waymaker.KVConfig{Name: "bucket", Cache: true}))
	hash := expect.Must(client.CreateHashStore(ctx, waymaker.HashStoreConfig{Name: "hash"}))
	for i := range 12 {
		expect.Must(bucket.Put(ctx, fmt.Sprint(i), nil))
		expect.Must(hash.Set(ctx, fmt.Sprint(i), "f", nil))
	}
	for _, name := range []string{"bucket", "hash"} {
		expect.OK(client.CacheAttachPolicy(ctx, name, waymaker.CachePolicy{MaxEntries: 3, Policy: waymaker.EvictLRU}))
		expect.Eventually(func() bool { return expect.Must(client.CacheStats(ctx, name)).Evictions >= 9 })
		expect.OK(client.CacheDetachPolicy(ctx, name))
		expect.Equal(expect.Must(client.CacheStats(ctx, name)), waymaker.CacheStats{})
	}
}

func TestErrorKinds(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	kind := func(err error) string {
		var e *waymaker.Error
		expect.True(errors.As(err, &e), err)
		return e.Kind + " " + e.Code
	}
	expect.Equal(kind(expect.Err(waymaker.ConnectMulti(ctx, nil))), "invalid invalid")
	expect.Equal(kind(expect.Err(client.AcquireLock(ctx, "", hour))), "invalid invalid")
	expect.Equal(kind(expect.Err(client.CreateKV(ctx, waymaker.KVConfig{Name: "b", History: 65}))), "invalid invalid")
	expect.Must(client.CreateKV(ctx, waymaker.KVConfig{Name: "b"}))
	expect.Equal(kind(client.CacheAttachPolicy(ctx, "b", waymaker.CachePolicy{MaxEntries: 1})), "invalid invalid")
	expect.Equal(kind(expect.Err(client.GetStream(ctx, "missing"))), "server not_found")
	expect.OK(client.Close())
	expect.Equal(kind(expect.Err(client.KV(ctx, "b"))), "rpc cancelled")
}
