package synod_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// sweep runs a call with contexts that end at many points: before it, after a few yields, and all through its usual
// time. Half of them are canceled, and the others have a deadline.
func sweep(ctx context.Context, call func(ctx context.Context, round int)) {
	const rounds = 40
	call(ctx, rounds)
	began := time.Now()
	call(ctx, rounds+1)
	usual := min(time.Since(began), 50*time.Millisecond)
	for round := range rounds {
		delay := usual*time.Duration(round)/rounds + rand.N(usual/rounds+1)
		short, cancel := context.WithCancel(ctx)
		switch {
		case round == 0:
			cancel()
		case round < 8:
			go func() {
				for range 1 << round {
					runtime.Gosched()
				}
				cancel()
			}()
		case round%2 == 0:
			time.AfterFunc(delay, cancel)
		default:
			var stop context.CancelFunc
			short, stop = context.WithTimeout(short, delay)
			defer stop()
		}
		call(short, round)
		cancel()
	}
}

// pair returns a client for the canceled calls, and an observer of the same application. After the Close of the first,
// its cleanups have ended.
func pair(t *testing.T) (ctx context.Context, client, observer *synod.Client) {
	application := synod.WithApplication(t.Name())
	ctx, observer = start(t, application)
	return ctx, group.Client(t, application), observer
}

func TestCanceledAcquisitionsAndReleasesLeaveNothing(t *testing.T) {
	defer expect.Run(t)
	ctx, client, observer := pair(t)
	hour := synod.LeaseTime(time.Hour)
	for _, acquire := range []func(context.Context) (*synod.Guard, error){
		func(ctx context.Context) (*synod.Guard, error) { return client.Lock("a").Acquire(ctx, hour) },
		func(ctx context.Context) (*synod.Guard, error) {
			return client.Semaphore("s").Acquire(ctx, hour, synod.PermitLimit(1))
		},
		func(ctx context.Context) (*synod.Guard, error) {
			return client.AcquireAll(ctx, []synod.LockRequest{{Name: "b"}, {Name: "c"}}, hour)
		},
	} {
		sweep(ctx, func(ctx context.Context, _ int) {
			if guard, err := acquire(ctx); err == nil {
				_ = guard.Release(ctx)
			}
		})
	}
	expect.Must(observer.AcquireAll(ctx, []synod.LockRequest{{Name: "a"}, {Name: "b"}, {Name: "c"}}))
	expect.Must(observer.Semaphore("s").Acquire(ctx, synod.PermitLimit(1)))
}

func TestCanceledCampaignsLeaveNoCandidate(t *testing.T) {
	defer expect.Run(t)
	ctx, client, observer := pair(t)
	for range 3 {
		sweep(ctx, func(ctx context.Context, round int) {
			if leadership, err := client.Election("e").Campaign(ctx, fmt.Sprint(round), synod.LeaseTime(time.Hour)); err == nil {
				_ = leadership.Resign(ctx)
			}
		})
	}
	expect.OK(client.Close())
	expect.Eventually(func() bool { return expect.Must(observer.Election("e").Get(ctx)).Leader == "" })
}

func TestCanceledReceivesCountNoDelivery(t *testing.T) {
	defer expect.Run(t)
	ctx, client, observer := pair(t)
	queue, hour := client.Queue("q"), synod.Visibility(time.Hour)
	consumer := expect.Must(client.Stream("s").CreateConsumer(ctx, "c", synod.ConsumerConfig{AckWait: time.Hour}))
	acknowledge := func(deliveries int, ack func(context.Context, ...synod.Option) error) {
		expect.Equal(deliveries, 1)
		expect.OK(ack(ctx))
	}
	for range 3 {
		expect.Must(queue.PushAll(ctx, make([][]byte, 100)))
		messages := make([]synod.Publication[[]byte], 100)
		for i := range messages {
			messages[i].Subject = "a"
		}
		expect.Must(client.Stream("s").PublishAll(ctx, messages))
	}
	for _, wait := range []synod.Option{synod.Wait(0), synod.Wait(time.Hour)} {
		sweep(ctx, func(ctx context.Context, _ int) {
			messages, _ := queue.Receive(ctx, wait, hour)
			for _, message := range messages {
				acknowledge(message.Deliveries, message.Ack)
			}
		})
		sweep(ctx, func(ctx context.Context, _ int) {
			messages, _ := consumer.Fetch(ctx, wait)
			for _, message := range messages {
				acknowledge(message.Deliveries, message.Ack)
			}
		})
	}
	sweep(ctx, func(ctx context.Context, _ int) {
		if messages, err := queue.Consume(ctx, hour, synod.Count(3)); err == nil {
			defer messages.Close()
			if message, err := messages.Next(); err == nil {
				acknowledge(message.Deliveries, message.Ack)
			}
		}
	})
	sweep(ctx, func(ctx context.Context, _ int) {
		if messages, err := consumer.Consume(ctx, synod.Count(3)); err == nil {
			defer messages.Close()
			if message, err := messages.Next(); err == nil {
				acknowledge(message.Deliveries, message.Ack)
			}
		}
	})
	empty, cancel := context.WithCancel(ctx)
	defer cancel()
	result := inBackground(t, func() (error, error) {
		return expect.Err(client.Queue("empty").Receive(empty, synod.Wait(time.Hour))), nil
	})
	expect.Eventually(func() bool { return expect.Must(observer.Queue("empty").Status(ctx)).Waiting == 1 })
	cancel()
	expect.Is(expect.Receive(result), context.Canceled)
	expect.Eventually(func() bool {
		return expect.Must(observer.Queue("empty").Status(ctx)).Waiting == 0 &&
			expect.Must(observer.Queue("q").Status(ctx)).Running == 0
	})
	for _, message := range expect.All(observer.Queue("q").Jobs(ctx, synod.JobReady)) {
		expect.Equal(message.Record.Deliveries, 0)
	}
	expect.Eventually(func() bool {
		for _, message := range expect.Must(consumer.Fetch(ctx, synod.Count(100))) {
			acknowledge(message.Deliveries, message.Ack)
		}
		info := expect.Must(consumer.Info(ctx))
		return info.Pending == 0 && info.NextSequence == 301
	})
}

func TestCanceledGrantsLeaveNoLease(t *testing.T) {
	defer expect.Run(t)
	ctx, client, observer := pair(t)
	sweep(ctx, func(ctx context.Context, _ int) {
		if lease, err := client.Keyspace("k").GrantLease(ctx, time.Hour); err == nil {
			_ = lease.Revoke(ctx)
		}
	})
	expect.OK(client.Close())
	expect.Eventually(func() bool { return len(expect.All(observer.Keyspace("k").Leases(ctx))) == 0 })
}
