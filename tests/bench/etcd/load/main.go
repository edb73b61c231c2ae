// A load generator for etcd over its Go client, with the workloads and the output of `synod bench`.
//
// Closed loop: each client executes one operation after another. Clients are distributed over connections, as etcd's
// documentation recommends. Only operations that complete between the warm-up and the end of the run count.
//
// It also measures Synod, which serves clients of etcd.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const fillAhead = 256

var (
	endpoints    = flag.String("endpoints", "127.0.0.1:2379", "host:port of every member, separated by commas")
	operation    = flag.String("operation", "put", "put, get, get-sequential (serializable), lock")
	clients      = flag.Int("clients", 64, "number of concurrent operations; 0 for none")
	connections  = flag.Int("connections", 16, "number of connections")
	names        = flag.Int("names", 0, "number of locks; 0 for one per client")
	keys         = flag.Int64("keys", 10000, "number of keys")
	keyBytes     = flag.Int("key-bytes", 64, "size of a key in bytes")
	valueBytes   = flag.Int("value-bytes", 256, "size of a value in bytes")
	fill         = flag.Bool("fill", false, "write all keys before the measurement")
	ranged       = flag.Int64("range", 1, "number of keys that a get reads")
	compact      = flag.Bool("compact", false, "write all keys again, and compact the old revisions during the measurement")
	versions     = flag.Int("versions", 0, "compact, then write all keys until each has this many versions")
	leases       = flag.Int("leases", 0, "number of leases that are kept alive during the measurement")
	leaseTTL     = flag.Int64("lease-ttl", 60, "TTL of the leases, in seconds")
	watchers     = flag.Int("watchers", 0, "number of watches during the measurement")
	watchPrefix  = flag.String("watch-prefix", "0", "key prefix of the watches")
	warmup       = flag.Duration("warmup", 2*time.Second, "duration of the warm-up")
	duration     = flag.Duration("duration", 10*time.Second, "duration of the measurement")
	pids         = flag.String("pids", "", "process IDs of the servers, separated by commas")
	measuring    atomic.Bool
	failed       atomic.Int64
	firstFailure atomic.Pointer[string]
	events       atomic.Int64
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run() error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	connected, err := connect()
	if err != nil {
		return err
	}
	values := newValues(*valueBytes)
	if *fill || *compact {
		if err := fillKeys(ctx, connected, values); err != nil {
			return err
		}
	}
	if err := addVersions(ctx, connected, values); err != nil {
		return err
	}
	if err := keepLeases(ctx, connected); err != nil {
		return err
	}
	for i := range *watchers {
		watch(ctx, connected[i%len(connected)])
	}
	workers := make([]*worker, *clients)
	for i := range workers {
		if workers[i], err = newWorker(connected[i%len(connected)], values, i); err != nil {
			return err
		}
	}
	var running sync.WaitGroup
	for _, w := range workers {
		running.Go(func() { w.loop(ctx) })
	}
	time.Sleep(*warmup)
	before, seen, begin := usages(), events.Load(), time.Now()
	measuring.Store(true)
	if *compact {
		if err := compactAll(ctx, connected[0]); err != nil {
			return err
		}
	}
	time.Sleep(*duration - time.Since(begin))
	measuring.Store(false)
	took, after, seenAfter := time.Since(begin), usages(), events.Load()
	cancel()
	running.Wait()
	return report(workers, took, before, after, seenAfter-seen)
}

func connect() ([]*clientv3.Client, error) {
	connected := make([]*clientv3.Client, *connections)
	for i := range connected {
		client, err := clientv3.New(clientv3.Config{
			Endpoints:   strings.Split(*endpoints, ","),
			DialTimeout: 5 * time.Second,
			// Failures are counted. Operations canceled at the end are not logged.
			Logger: zap.NewNop(),
		})
		if err != nil {
			return nil, err
		}
		connected[i] = client
	}
	return connected, nil
}

func fillKeys(ctx context.Context, connected []*clientv3.Client, values *values) error {
	return forEach(*keys, connected, func(client *clientv3.Client, random *rand.Rand, number int64) error {
		_, err := client.Put(ctx, key(number), values.choose(random))
		return err
	})
}

func addVersions(ctx context.Context, connected []*clientv3.Client, values *values) error {
	if *versions == 0 {
		return nil
	}
	err := compactAll(ctx, connected[0])
	for version := 1; version < *versions && err == nil; version++ {
		err = fillKeys(ctx, connected, values)
	}
	return err
}

// A member of etcd rejects writes while it lags behind with applying them. They time out if its disk is slow.
func isOverloaded(err error) bool {
	return err != nil && slices.ContainsFunc(
		[]string{"too many requests", "request timed out", "leader changed", "no leader"},
		func(text string) bool { return strings.HasPrefix(err.Error(), "etcdserver: "+text) })
}

// Calls do for the numbers below count, many at a time.
func forEach(count int64, connected []*clientv3.Client, do func(*clientv3.Client, *rand.Rand, int64) error) error {
	var next atomic.Int64
	var running sync.WaitGroup
	var failure atomic.Pointer[error]
	for i := range fillAhead * len(connected) {
		random := rand.New(rand.NewPCG(1, uint64(i)))
		running.Go(func() {
			for failure.Load() == nil {
				number := next.Add(1) - 1
				if number >= count {
					return
				}
				client := connected[i%len(connected)]
				err := do(client, random, number)
				for attempt := 0; attempt < 600 && isOverloaded(err); attempt++ {
					time.Sleep(100 * time.Millisecond)
					err = do(client, random, number)
				}
				if err != nil {
					failure.Store(&err)
				}
			}
		})
	}
	running.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Grants the leases. The client keeps them alive.
func keepLeases(ctx context.Context, connected []*clientv3.Client) error {
	return forEach(int64(*leases), connected, func(client *clientv3.Client, _ *rand.Rand, _ int64) error {
		lease, err := client.Grant(ctx, *leaseTTL)
		if err != nil {
			return err
		}
		// With another context, the client starts a goroutine for each lease.
		_, err = client.KeepAlive(context.Background(), lease.ID)
		return err
	})
}

// Compacts all revisions before the current one. The servers continue in the background.
func compactAll(ctx context.Context, client *clientv3.Client) error {
	current, err := client.Get(ctx, key(0))
	if err != nil {
		return err
	}
	_, err = client.Compact(ctx, current.Header.Revision)
	return err
}

func watch(ctx context.Context, client *clientv3.Client) {
	changes := client.Watch(ctx, *watchPrefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-changes
	go func() {
		for change := range changes {
			events.Add(int64(len(change.Events)))
		}
	}()
}

type worker struct {
	client  *clientv3.Client
	random  *rand.Rand
	values  *values
	mutex   *concurrency.Mutex
	samples []time.Duration
}

func newWorker(client *clientv3.Client, values *values, number int) (*worker, error) {
	w := &worker{client: client, values: values, random: rand.New(rand.NewPCG(2, uint64(number)))}
	if *operation == "lock" {
		// One session per client, because clients that share a session do not exclude each other.
		session, err := concurrency.NewSession(client)
		if err != nil {
			return nil, err
		}
		locks := *names
		if locks == 0 {
			locks = *clients
		}
		w.mutex = concurrency.NewMutex(session, fmt.Sprintf("/lock-%d/", number%locks))
	}
	return w, nil
}

func (w *worker) loop(ctx context.Context) {
	for ctx.Err() == nil {
		begin := time.Now()
		err := w.perform(ctx)
		took := time.Since(begin)
		switch {
		case !measuring.Load():
		case err == nil:
			w.samples = append(w.samples, took)
		default:
			text := err.Error()
			firstFailure.CompareAndSwap(nil, &text)
			failed.Add(1)
		}
	}
}

func (w *worker) perform(ctx context.Context) error {
	switch *operation {
	case "put":
		_, err := w.client.Put(ctx, w.key(), w.values.choose(w.random))
		return err
	case "get":
		if *ranged == 1 {
			_, err := w.client.Get(ctx, w.key())
			return err
		}
		first := w.random.Int64N(max(1, *keys-*ranged+1))
		_, err := w.client.Get(ctx, key(first), clientv3.WithRange(key(first+*ranged)))
		return err
	case "get-sequential":
		_, err := w.client.Get(ctx, w.key(), clientv3.WithSerializable())
		return err
	case "lock":
		if err := w.mutex.Lock(ctx); err != nil {
			return err
		}
		return w.mutex.Unlock(ctx)
	}
	return fmt.Errorf("%q is no operation", *operation)
}

func (w *worker) key() string {
	return key(w.random.Int64N(*keys))
}

func key(number int64) string {
	digits := strconv.FormatInt(number, 10)
	return strings.Repeat("0", max(0, *keyBytes-len(digits))) + digits
}

// Returns values that cannot be compressed.
type values struct {
	pool  string
	bytes int
}

const poolBytes = 1 << 20

func newValues(bytes int) *values {
	random := rand.NewChaCha8([32]byte{1})
	pool := make([]byte, poolBytes+bytes)
	_, _ = random.Read(pool)
	return &values{string(pool), bytes}
}

func (v *values) choose(random *rand.Rand) string {
	start := random.IntN(poolBytes)
	return v.pool[start : start+v.bytes]
}

func printJSON(report any) error {
	encoder := json.NewEncoder(os.Stdout)
	encoder.SetIndent("", "  ")
	return encoder.Encode(report)
}
