// The driver that docs/contributing/conformance.md describes. With the arguments `bench SECONDS`, it prints
// the puts per second of 64 concurrent calls instead.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

type request struct {
	ID, Of                                                 int64
	Op, Name, Key, Value, Destination, Candidate, Consumer string
	Names                                                  []string
	Cursor                                                 synod.Cursor
	Delta, TimeoutMs, Ms                                   int64
	WaitMs, LeaseMs, VisibilityMs, RetryDelayMs, GraceMs   *int64
	Limit, Concurrency, Prefetch                           *int
	IfVersion, Fence                                       *uint64
	Inserts                                                map[string]string
	Fail                                                   bool
	MessageID, Worker, Mode, Lock, How, Text               string
	Headers                                                map[string]string
	DelayMs, TimeLimitMs, CleanupMs                        *int64
	MaxBytes                                               *int
	TTLMs                                                  *int64
	KeepTTL                                                bool
	Prefix, Filter                                         string
	Wrap                                                   bool
}

// options returns the options of the fields that are set and apply to the operation.
func (r request) options() (options []synod.Option) {
	appliesTo := func(ops string) bool { return slices.Contains(strings.Fields(ops), r.Op) }
	addTime := func(field *int64, option func(time.Duration) synod.Option, ops string) {
		if field != nil && appliesTo(ops) {
			options = append(options, option(millis(*field)))
		}
	}
	addNumber := func(field *int, option func(int) synod.Option, ops string) {
		if field != nil && appliesTo(ops) {
			options = append(options, option(*field))
		}
	}
	const acquisitions, workers = "lock.acquire lock.acquireAll semaphore.acquire", "queue.work stream.work"
	addTime(r.WaitMs, synod.Wait, acquisitions+" queue.take stream.take")
	addTime(r.LeaseMs, synod.LeaseTime, acquisitions)
	addTime(r.VisibilityMs, synod.Visibility, "queue.take queue.work")
	addTime(r.RetryDelayMs, synod.RetryDelay, workers)
	addTime(r.GraceMs, synod.GracePeriod, workers)
	addNumber(r.Limit, synod.PermitLimit, "semaphore.acquire")
	addNumber(r.Concurrency, synod.Concurrency, workers)
	addNumber(r.Prefetch, synod.Prefetch, workers)
	addTime(r.TimeLimitMs, synod.TimeLimit, workers+" election.lead")
	addTime(r.CleanupMs, synod.CleanupTime, workers+" election.lead")
	addTime(&r.TimeoutMs, synod.LeaseTime, "election.lead")
	addTime(r.DelayMs, synod.Delay, "queue.enqueue")
	addTime(r.TTLMs, synod.TTL, "map.put")
	addNumber(r.MaxBytes, synod.MaxBytes, "map.copy")
	if r.KeepTTL {
		options = append(options, synod.KeepTTL())
	}
	if r.Worker != "" {
		options = append(options, synod.WorkerName(r.Worker))
	}
	if r.MessageID != "" {
		options = append(options, synod.JobID(r.MessageID))
	}
	for name, value := range r.Headers {
		options = append(options, synod.JobHeader(name, value))
	}
	if r.IfVersion != nil {
		options = append(options, synod.IfVersion(*r.IfVersion))
	}
	if r.Fence != nil {
		options = append(options, synod.IfFence(r.Lock, *r.Fence))
	}
	if r.Cursor != "" {
		options = append(options, synod.After(r.Cursor))
	}
	return options
}

type object = map[string]any

type driver struct {
	client *synod.Client
	output sync.Mutex
	// The keys are the IDs of requests.
	held, watchers, cancels sync.Map
	jobs                    jobs
}

func main() {
	ctx := context.Background()
	d := &driver{}
	var err error
	if d.client, err = synod.Connect(ctx); err != nil {
		d.fail(0, err)
		os.Exit(1)
	}
	defer d.client.Close()
	if len(os.Args) == 3 && os.Args[1] == "bench" {
		if err := bench(ctx, d.client, os.Args[2]); err != nil {
			log.Fatal(err)
		}
		return
	}
	d.print(object{"ready": true})
	for input := json.NewDecoder(bufio.NewReader(os.Stdin)); input.More(); {
		var r request
		if err := input.Decode(&r); err != nil {
			log.Fatal(err)
		}
		ctx, cancel := context.WithCancel(ctx)
		d.cancels.Store(r.ID, cancel)
		go func() {
			defer d.cancels.Delete(r.ID)
			defer cancel()
			d.serve(ctx, r)
		}()
	}
}

func (d *driver) print(line object) {
	d.output.Lock()
	defer d.output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func (d *driver) fail(id int64, err error) {
	e := &synod.Error{Code: synod.ErrInvalid, Message: err.Error()}
	errors.As(err, &e)
	d.print(object{"id": id, "error": object{
		"code": e.Code.String(), "mayHaveHappened": e.MayHaveHappened, "retryable": e.Retryable(), "message": e.Message,
	}})
}

func (d *driver) serve(ctx context.Context, r request) {
	var later func()
	ok, err := d.execute(ctx, r, &later)
	if err != nil {
		d.fail(r.ID, err)
		return
	}
	d.print(object{"id": r.ID, "ok": ok})
	if later != nil {
		later()
	}
}

// execute returns the result of a request. It sets later to a function that prints further lines.
func (d *driver) execute(ctx context.Context, r request, later *func()) (object, error) {
	m, queue := synod.MapOf(d.client, r.Name, synod.Text), synod.QueueOf(d.client, r.Name, synod.Text)
	options, consumer := r.options(), synod.StreamOf(d.client, r.Name, synod.Text).Consumer(r.Consumer)
	uncanceled := context.WithoutCancel(ctx)
	switch r.Op {
	case "counter.increment":
		if r.TimeoutMs > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, millis(r.TimeoutMs))
			defer cancel()
		}
		value, err := d.client.Counter(r.Name).Increment(ctx, r.Delta)
		return object{"value": value}, err
	case "counter.get":
		value, err := d.client.Counter(r.Name).Get(ctx)
		return object{"value": value}, err
	case "map.put":
		version, err := m.Put(ctx, r.Key, r.Value, options...)
		return object{"version": version}, err
	case "map.get":
		entry, err := m.Get(ctx, r.Key)
		if errors.Is(err, synod.ErrNotFound) {
			return object{}, nil
		}
		return object{"value": entry.Value, "version": entry.Version}, err
	case "map.keys":
		keys, err := synod.Collect(m.Keys(ctx))
		return object{"keys": append([]string{}, keys...)}, err
	case "map.len":
		length, err := m.Len(ctx)
		return object{"len": length}, err
	case "map.create":
		return done(m.Create(ctx, options...))
	case "map.clear":
		return done(m.Clear(ctx, synod.Prefix(r.Prefix)))
	case "value.set":
		return done(d.client.Value(r.Name).Set(ctx, []byte(r.Value), options...))
	case "hash.set":
		return done(d.client.Hash(r.Name).Set(ctx, r.Key, map[string][]byte{r.Key: []byte(r.Value)}, options...))
	case "keyspace.put":
		return done(d.client.Keyspace(r.Name).Put(ctx, r.Key, []byte(r.Value)))
	case "keyspace.remove":
		removed, err := d.client.Keyspace(r.Name).RemoveRange(ctx, synod.Prefix(r.Prefix))
		return object{"removed": removed}, err
	case "stream.publish":
		return done(d.client.Stream(r.Name).Publish(ctx, r.Key, []byte(r.Value)))
	case "stream.purge":
		removed, err := d.client.Stream(r.Name).Purge(ctx, synod.Purge{Filter: r.Filter})
		return object{"removed": removed}, err
	case "map.transact":
		transaction := m.Transaction()
		for key, value := range r.Inserts {
			if r.IfVersion == nil {
				transaction.Insert(key, value)
			} else {
				transaction.Put(key, value, options...)
			}
		}
		_, err := transaction.Commit(ctx)
		return object{}, err
	case "map.watch":
		watcher, err := m.Watch(ctx, options...)
		d.watchers.Store(r.ID, watcher)
		*later = func() { d.forward(r.ID, watcher) }
		return object{}, err
	case "map.expire":
		err := m.Expire(ctx, r.Key, millis(*r.TTLMs))
		if errors.Is(err, synod.ErrNotFound) {
			return object{"found": false}, nil
		}
		return object{"found": true}, err
	case "map.copy":
		local, err := m.LocalCopy(ctx, append(options, synod.Prefix(r.Prefix))...)
		d.watchers.Store(r.ID, local)
		return object{}, err
	case "copy.read":
		local, _ := d.watchers.Load(r.Of)
		return readCopy(local.(*synod.LocalCopy[string]))
	case "watch.stale":
		watcher, ok := d.watchers.Load(r.Of)
		if !ok {
			return nil, fmt.Errorf("request %d is no watch", r.Of)
		}
		return object{"stale": watcher.(*synod.Watcher[synod.MapEvent[string]]).Stale()}, nil
	case "queue.push":
		return object{}, queue.Push(ctx, r.Value)
	case "queue.enqueue":
		enqueued, err := queue.Enqueue(ctx, r.Value, options...)
		return object{"messageId": enqueued.ID, "duplicate": enqueued.Duplicate}, err
	case "queue.job":
		return describeJob(queue.Job(ctx, r.MessageID))
	case "queue.cancel":
		return previous(queue.Cancel(ctx, r.MessageID))
	case "queue.retry":
		return previous(queue.Retry(ctx, r.MessageID))
	case "queue.move":
		value, moved, err := queue.Move(ctx, r.Destination)
		if !moved {
			return object{}, err
		}
		return object{"value": value}, err
	case "queue.take":
		messages, err := queue.Receive(ctx, options...)
		if len(messages) == 0 {
			return object{}, err
		}
		return object{"value": messages[0].Value}, messages[0].Ack(uncanceled)
	case "stream.take":
		messages, err := consumer.Fetch(ctx, options...)
		if len(messages) == 0 {
			return object{}, err
		}
		return object{"value": messages[0].Value}, messages[0].Ack(uncanceled)
	case "stream.consume":
		messages, err := consumer.Consume(ctx, synod.Count(16))
		if err != nil {
			return nil, err
		}
		defer messages.Close()
		message, err := messages.Next()
		if err != nil {
			return nil, err
		}
		return object{"value": message.Value}, message.Ack(uncanceled)
	case "queue.work":
		*later = func() {
			d.ended(r.ID, queue.Work(ctx, func(ctx context.Context, m *synod.Message[string]) error {
				return d.runJob(ctx, r, m.Value, m.Ack, object{"deliveries": m.Deliveries, "messageId": m.ID(), "headers": m.Record().Headers})
			}, options...))
		}
		return object{}, nil
	case "stream.work":
		*later = func() {
			d.ended(r.ID, consumer.Work(ctx, func(ctx context.Context, m *synod.Delivery[string]) error {
				return d.runJob(ctx, r, m.Value, m.Ack, object{"deliveries": m.Deliveries})
			}, options...))
		}
		return object{}, nil
	case "job.finish", "leader.finish":
		d.jobs.finish(r)
		return object{}, nil
	case "lock.acquire", "semaphore.acquire":
		acquire := d.client.Lock(r.Name).Acquire
		if r.Op == "semaphore.acquire" {
			acquire = d.client.Semaphore(r.Name).Acquire
		}
		guard, err := acquire(ctx, options...)
		if err != nil {
			return nil, err
		}
		*later = d.hold(r.ID, guard, guard.Release)
		return object{"fence": guard.Fence()}, nil
	case "lock.acquireAll":
		var locks []synod.LockRequest
		for _, name := range r.Names {
			locks = append(locks, synod.LockRequest{Name: name})
		}
		guard, err := d.client.AcquireAll(ctx, locks, options...)
		if err != nil {
			return nil, err
		}
		*later = d.hold(r.ID, guard, guard.Release)
		return object{}, nil
	case "election.lead":
		*later = func() { d.lead(ctx, r) }
		return object{}, nil
	case "cancel":
		if cancel, ok := d.cancels.Load(r.Of); ok {
			cancel.(context.CancelFunc)()
		}
		return object{}, nil
	case "state":
		return object{"connected": d.client.Connected()}, nil
	case "election.campaign":
		leadership, err := d.client.Election(r.Name).Campaign(ctx, r.Candidate, synod.LeaseTime(millis(r.TimeoutMs)))
		if err != nil {
			return nil, err
		}
		*later = d.hold(r.ID, leadership, leadership.Resign)
		return object{"term": leadership.Term()}, nil
	case "lock.held", "lock.release", "election.resign":
		held, ok := d.held.Load(r.Of)
		if !ok {
			return nil, fmt.Errorf("request %d holds nothing", r.Of)
		}
		if r.Op == "lock.held" {
			return object{"held": held.(holding).Held()}, nil
		}
		return object{}, held.(holding).release(ctx)
	case "block":
		for start := time.Now(); time.Since(start) < millis(r.Ms); {
		}
		return object{}, nil
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

// done is the result of a request that prints no fields.
func done[T any](_ T, err error) (object, error) { return object{}, err }

func readCopy(local *synod.LocalCopy[string]) (object, error) {
	current, values := local.Current(), object{}
	entries, err := local.Entries()
	for _, entry := range entries {
		values[entry.Key] = entry.Value
	}
	return object{"current": current, "entries": values}, err
}

// ended reports the end of a worker or leader loop.
func (d *driver) ended(id int64, err error) {
	if err != nil {
		d.fail(id, err)
	} else {
		d.print(object{"id": id, "ended": true})
	}
}

func (d *driver) forward(id int64, watcher *synod.Watcher[synod.MapEvent[string]]) {
	for event, err := range watcher.All() {
		if err != nil {
			d.fail(id, err)
			return
		}
		d.print(object{"id": id, "event": object{"key": event.Key, "version": event.Version, "cursor": watcher.Cursor()}})
	}
}

type ownership interface {
	Held() bool
	Lost() <-chan struct{}
}

type holding struct {
	ownership
	release func(context.Context) error
}

// hold remembers an ownership, and returns the function that reports its loss.
func (d *driver) hold(id int64, owned ownership, release func(context.Context) error) func() {
	d.held.Store(id, holding{owned, release})
	return func() {
		<-owned.Lost()
		d.print(object{"id": id, "lost": true})
	}
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
