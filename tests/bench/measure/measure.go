// Package measure runs the clients of a load generator, and prints the result as `synod bench --output json` does.
//
// By default, each client executes one operation after another. With --rate, operations start on a schedule, and latency
// is measured from the scheduled start. Only operations that complete between the warm-up and the end of the run count.
package measure

import (
	"context"
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	valueBytes   = flag.Int("value-bytes", 256, "size of a value in bytes")
	rate         = flag.Int("rate", 0, "number of operations to start per second; 0 for no limit")
	warmup       = flag.Duration("warmup", 2*time.Second, "duration of the warm-up")
	duration     = flag.Duration("duration", 10*time.Second, "duration of the measurement")
	pids         = flag.String("pids", "", "process IDs of the servers, separated by commas")
	measuring    atomic.Bool
	over         atomic.Bool
	failed       atomic.Int64
	firstFailure atomic.Pointer[string]
)

// Events is the number of events that all watchers have received.
var Events atomic.Int64

// A Client performs one operation. It must return when the context ends.
type Client func(context.Context) error

// Run warms up, measures, and prints the result. It calls onStart, unless that is nil, when the measurement starts.
func Run(operation string, clients []Client, onStart func() error) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	next := pace(ctx)
	samples := make([][]time.Duration, len(clients))
	var running sync.WaitGroup
	for i, client := range clients {
		running.Go(func() { samples[i] = loop(ctx, client, next) })
	}
	time.Sleep(*warmup)
	before, seen, begin := usages(), Events.Load(), time.Now()
	ownBefore := ownCPU()
	measuring.Store(true)
	if onStart != nil {
		if err := onStart(); err != nil {
			return err
		}
	}
	time.Sleep(*duration - time.Since(begin))
	measuring.Store(false)
	over.Store(true)
	took, after, seenAfter := time.Since(begin), usages(), Events.Load()
	own := ownCPU() - ownBefore
	cancel()
	running.Wait()
	return report(operation, slices.Concat(samples...), took, before, after, seenAfter-seen, own)
}

// Fail counts a failure, unless the measurement is over.
func Fail(err error) {
	if !over.Load() {
		text := err.Error()
		firstFailure.CompareAndSwap(nil, &text)
		failed.Add(1)
	}
}

func loop(ctx context.Context, client Client, next func() time.Time) (samples []time.Duration) {
	for begin := next(); ctx.Err() == nil; begin = next() {
		err := client(ctx)
		took := time.Since(begin)
		switch {
		case !measuring.Load():
		case err == nil:
			samples = append(samples, took)
		default:
			Fail(err)
		}
	}
	return samples
}

// pace returns a function that waits for the next operation, and returns its scheduled start.
func pace(ctx context.Context) func() time.Time {
	if *rate <= 0 {
		return time.Now
	}
	starts := make(chan time.Time)
	go func() {
		defer close(starts)
		begin := time.Now()
		for number := time.Duration(0); ; number++ {
			start := begin.Add(number * time.Second / time.Duration(*rate))
			// The timers of Go can be 1 ms late, which would count as latency. A signal ends this sleep early.
			for left := time.Until(start); left > 0; left = time.Until(start) {
				span := syscall.NsecToTimespec(left.Nanoseconds())
				_ = syscall.Nanosleep(&span, nil)
			}
			select {
			case starts <- start:
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() time.Time { return <-starts }
}

const poolBytes = 1 << 20

var pool = sync.OnceValue(func() string {
	bytes := make([]byte, poolBytes+*valueBytes)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(bytes)
	return string(bytes)
})

// Value returns a value that cannot be compressed.
func Value(random *rand.Rand) string {
	start := random.IntN(poolBytes)
	return pool()[start : start+*valueBytes]
}
