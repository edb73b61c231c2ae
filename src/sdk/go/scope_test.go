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
