package synod_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestCutOffWorkerCancelsJobByItsOwnClock(t *testing.T) {
	defer expect.Run(t)
	ctx, outage, client, direct := withOutage(t)
	defer outage.end()
	expect.OK(direct.Queue("q").Push(ctx, nil))
	causes := make(chan error, 100)
	errorOf(t, func() error {
		return client.Queue("q").Work(ctx, func(ctx context.Context, _ *synod.Message[[]byte]) error {
			outage.begin()
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return nil
		}, synod.Visibility(time.Second))
	})
	expect.Is(expect.Receive(causes), synod.ErrNotHeld)
	expect.Equal(len(expect.Must(direct.Queue("q").Receive(ctx, synod.Wait(time.Hour)))), 1)
}

func TestWorkerTreatsGoexitAsFailure(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, client := start(t, logs.option())
	expect.OK(client.Queue("q").Push(ctx, nil))
	running, stop := context.WithCancel(ctx)
	defer stop()
	expect.OK(expect.Receive(errorOf(t, func() error {
		return client.Queue("q").Work(running, func(_ context.Context, m *synod.Message[[]byte]) error {
			if m.Deliveries == 1 {
				runtime.Goexit()
			}
			stop()
			return nil
		}, synod.RetryDelay(time.Millisecond))
	})))
	expect.True(logs.has("job failed") && logs.has("scope_test.go"), logs)
}

func TestCloseReturnsMessageOfHungJob(t *testing.T) {
	defer expect.Run(t)
	ctx, client, observer := pair(t)
	expect.OK(client.Queue("q").Push(ctx, nil))
	started := make(chan bool, 1)
	ended := errorOf(t, func() error {
		return client.Queue("q").Work(ctx, func(context.Context, *synod.Message[[]byte]) error {
			started <- true
			<-ctx.Done()
			return nil
		}, synod.Visibility(time.Hour), synod.MaxDeliveries(1))
	})
	expect.Receive(started)
	expect.OK(client.Close())
	expect.Is(expect.Receive(ended), synod.ErrCancelled)
	expect.Eventually(func() bool { return expect.Must(observer.Queue("q").Status(ctx)).Ready == 1 })
}

func TestTimeLimitFailsJob(t *testing.T) {
	withInboxes(t, time.Hour, func(ctx context.Context, in *inbox) {
		in.push("a")
		in.work(ctx, synod.TimeLimit(100*time.Millisecond), synod.RetryDelay(time.Millisecond))
		first := in.next("a", 1)
		in.next("a", 2)
		expect.Equal(context.Cause(first.ctx), "time limit of 100ms exceeded")
	})
}

func TestWorkerAbandonsAtMost100Functions(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue, release := client.Queue("q"), make(chan bool)
	defer close(release)
	expect.Must(queue.PushAll(ctx, make([][]byte, 128)))
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := errorOf(t, func() error {
		return queue.Work(running, func(context.Context, *synod.Message[[]byte]) error {
			<-release
			return nil
		}, synod.Concurrency(20), synod.TimeLimit(time.Millisecond), synod.CleanupTime(0), synod.MaxDeliveries(1))
	})
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Dead >= 120 })
	release <- true
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Dead >= 121 })
	stop()
	expect.OK(expect.Receive(ended))
	expect.Equal(counts(ctx, queue), synod.QueueStatus{Ready: 7, Dead: 121})
}

func TestCanceledJobCountsOnlyIfItAcknowledges(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := client.Queue("q")
	expect.OK(queue.Push(ctx, nil))
	for _, ready := range []int{1, 1, 0} {
		running, stop := context.WithCancel(ctx)
		defer stop()
		expect.OK(queue.Work(running, func(ctx context.Context, m *synod.Message[[]byte]) error {
			stop()
			if <-ctx.Done(); ready == 0 {
				return m.Ack(context.WithoutCancel(ctx))
			}
			return nil
		}, synod.GracePeriod(0), synod.CleanupTime(time.Hour), synod.MaxDeliveries(1)))
		expect.Equal(counts(ctx, queue), synod.QueueStatus{Ready: ready})
	}
}

func TestLeaderIsAbandonedAfterTimeLimitAndCleanupTime(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	election, terms := client.Election("e"), make(chan uint64, 200)
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := errorOf(t, func() error {
		return election.Lead(running, "a", func(_ context.Context, l *synod.Leadership) error {
			terms <- l.Term()
			<-ctx.Done()
			return nil
		}, synod.TimeLimit(50*time.Millisecond), synod.CleanupTime(0))
	})
	first := expect.Receive(terms)
	expect.True(expect.Receive(terms) != first)
	stop()
	expect.OK(expect.Receive(ended))
	expect.Eventually(func() bool { return expect.Must(election.Get(ctx)).Leader == "" })
}

func TestLeaderResignsAndContinuesPanicOrExit(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, client := start(t, logs.option())
	for _, option := range []synod.Option{synod.LeaseTime(time.Hour), synod.CleanupTime(time.Hour)} {
		for want, end := range map[any]func(){"broken": func() { panic("broken") }, nil: runtime.Goexit} {
			got := make(chan any, 2)
			go func() {
				defer func() { got <- recover() }()
				_ = client.Election("e").Lead(ctx, "a", func(context.Context, *synod.Leadership) error { end(); return nil }, option)
				got <- "returned"
			}()
			expect.Equal(expect.Receive(got), want)
			expect.Equal(expect.Must(client.Election("e").Get(ctx)).Leader, "")
		}
	}
	expect.True(logs.has("panic: broken") && logs.has("scope_test.go"), logs)
}
