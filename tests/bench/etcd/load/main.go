// A load generator for etcd over its Go client, with the workloads and the output of `synod bench`.
//
// Clients are distributed over connections, as etcd's documentation recommends.
//
// It also measures Synod, which serves clients of etcd.
package main

import (
	"context"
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
	"synod.dev/bench/measure"
)

const fillAhead = 256

var (
	endpoints    = flag.String("endpoints", "127.0.0.1:2379", "host:port of every member, separated by commas")
	operation    = flag.String("operation", "put", "put, get, get-sequential (serializable), lock, update (conditional put)")
	clients      = flag.Int("clients", 64, "number of concurrent operations; 0 for none")
	connections  = flag.Int("connections", 16, "number of connections")
	names        = flag.Int("names", 0, "number of locks; 0 for one per client")
	keys         = flag.Int64("keys", 10000, "number of keys")
	keyBytes     = flag.Int("key-bytes", 64, "size of a key in bytes")
	fill         = flag.Bool("fill", false, "write all keys before the measurement")
	ranged       = flag.Int64("range", 1, "number of keys that a get reads")
	compact      = flag.Bool("compact", false, "write all keys again, and compact the old revisions during the measurement")
	versions     = flag.Int("versions", 0, "compact, then write all keys until each has this many versions")
	leases       = flag.Int("leases", 0, "number of leases that are kept alive during the measurement")
	leaseTTL     = flag.Int64("lease-ttl", 60, "TTL of the leases, in seconds")
	watchers     = flag.Int("watchers", 0, "number of watches during the measurement")
	watchPrefix  = flag.String("watch-prefix", "0", "key prefix of the watches")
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
	if *fill || *compact {
		if err := fillKeys(ctx, connected); err != nil {
			return err
		}
	}
	if err := addVersions(ctx, connected); err != nil {
		return err
	}
	if err := keepLeases(ctx, connected); err != nil {
		return err
	}
	for i := range *watchers {
		watch(ctx, connected[i%len(connected)])
	}
	if err := startKubernetes(ctx, connected[0]); err != nil {
		return err
	}
	workers := make([]measure.Client, *clients)
	for i := range workers {
		w, err := newWorker(connected[i%len(connected)], i)
		if err != nil {
			return err
		}
		workers[i] = w.perform
	}
	return measure.Run(*operation, workers, func() error {
		if *compact {
			return compactAll(ctx, connected[0])
		}
		return nil
	})
}

func connect() ([]*clientv3.Client, error) {
	connected := make([]*clientv3.Client, *connections)
	for i := range connected {
		client, err := dial(strings.Split(*endpoints, ",")...)
		if err != nil {
			return nil, err
		}
		connected[i] = client
	}
	return connected, nil
}

func dial(endpoints ...string) (*clientv3.Client, error) {
	config, err := tlsConfig()
	if err != nil {
		return nil, err
	}
	return clientv3.New(clientv3.Config{
		Endpoints:   endpoints,
		DialTimeout: 5 * time.Second,
		TLS:         config,
		// Failures are counted. Operations canceled at the end are not logged.
		Logger: zap.NewNop(),
	})
}

func fillKeys(ctx context.Context, connected []*clientv3.Client) error {
	return forEach(*keys, connected, func(client *clientv3.Client, random *rand.Rand, number int64) error {
		_, err := client.Put(ctx, key(number), measure.Value(random))
		return err
	})
}

func addVersions(ctx context.Context, connected []*clientv3.Client) error {
	if *versions == 0 {
		return nil
	}
	err := compactAll(ctx, connected[0])
	for version := 1; version < *versions && err == nil; version++ {
		err = fillKeys(ctx, connected)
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

func watch(ctx context.Context, client *clientv3.Client, options ...clientv3.OpOption) {
	changes := client.Watch(ctx, *watchPrefix, append(options, clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
	last := <-changes
	go func() {
		for last = range changes {
			measure.Events.Add(int64(len(last.Events)))
		}
		measure.Fail(fmt.Errorf("a watch has ended: %v", last.Err()))
	}()
}

type worker struct {
	client *clientv3.Client
	random *rand.Rand
	mutex  *concurrency.Mutex
}

func newWorker(client *clientv3.Client, number int) (*worker, error) {
	w := &worker{client: client, random: rand.New(rand.NewPCG(2, uint64(number)))}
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

func (w *worker) perform(ctx context.Context) error {
	switch *operation {
	case "put":
		_, err := w.client.Put(ctx, w.key(), measure.Value(w.random))
		return err
	case "update":
		return update(ctx, w.client, w.random.Int64N(*keys), measure.Value(w.random))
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
