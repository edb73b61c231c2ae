package synod_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// deaf is a function that ignores its cancellation. Each call runs until the test sends to release.
type deaf struct {
	started chan context.Context
	release chan bool
	running atomic.Int32
}

func newDeaf(t *testing.T) *deaf {
	d := &deaf{started: make(chan context.Context, 100), release: make(chan bool)}
	t.Cleanup(func() { close(d.release) })
	return d
}

func (d *deaf) run(ctx context.Context, _ *synod.Message[[]byte]) error {
	d.running.Add(1)
	defer d.running.Add(-1)
	d.started <- ctx
	<-d.release
	return nil
}

func TestHungJobDiesWithoutSecondCall(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue, f := client.Queue("q"), newDeaf(t)
	expect.OK(queue.Push(ctx, nil, synod.JobID("a")))
	errorOf(t, func() error {
		return queue.Work(ctx, f.run, synod.TimeLimit(20*time.Millisecond), synod.CleanupTime(0), synod.RetryDelay(0), synod.MaxDeliveries(3))
	})
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Dead == 1 })
	job, _, err := queue.Job(ctx, "a")
	expect.OK(err)
	expect.Equal([]int{len(f.started), job.Record.Deliveries}, []int{1, 3})
	expect.True(strings.Contains(job.Record.LastError, "an earlier call"), job.Record.LastError)
}

func TestJobOfRunningCallIsPostponedWithoutTimeLimit(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue, f := client.Queue("q"), newDeaf(t)
	expect.OK(queue.Push(ctx, nil, synod.JobID("a")))
	errorOf(t, func() error {
		return queue.Work(ctx, func(ctx context.Context, m *synod.Message[[]byte]) error {
			if m.Deliveries == 1 {
				_ = m.Reject(ctx)
			}
			return f.run(ctx, m)
		}, synod.Concurrency(2), synod.MaxDeliveries(2))
	})
	expect.Receive(f.started)
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Delayed == 1 })
	expect.Equal(len(f.started), 0)
	f.release <- true
	expect.Must(queue.Retry(ctx, "a"))
	expect.Receive(f.started)
}

func TestOutageDoesNotExceedConcurrency(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, outage, client, direct := withOutage(t, logs.option())
	defer outage.end()
	queue, f := direct.Queue("q"), newDeaf(t)
	expect.OK(queue.Push(ctx, nil))
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := errorOf(t, func() error { return client.Queue("q").Work(running, f.run, synod.Visibility(time.Second)) })
	first := expect.Receive(f.started)
	outage.begin()
	expect.Receive(first.Done())
	outage.end()
	expect.OK(queue.Push(ctx, nil))
	expect.Eventually(func() bool { return logs.has("job abandoned") })
	time.Sleep(time.Second) // The job takes this much longer than its cleanup time.
	expect.Equal(counts(ctx, queue), synod.QueueStatus{Ready: 2})
	f.release <- true
	expect.Receive(f.started)
	stop()
	f.release <- true
	expect.OK(expect.Receive(ended))
}

func TestRemovedJobFreesItsSlotAndItsID(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue, f := client.Queue("q"), newDeaf(t)
	expect.OK(queue.Push(ctx, nil, synod.JobID("a")))
	errorOf(t, func() error { return queue.Work(ctx, f.run, synod.Visibility(9*time.Second)) })
	first := expect.Receive(f.started)
	expect.Must(queue.Cancel(ctx, "a"))
	expect.Receive(first.Done())
	expect.OK(queue.Push(ctx, nil, synod.JobID("a")))
	expect.Receive(f.started)
	expect.Equal(f.running.Load(), 2)
}

func TestWorkerWithoutCleanupLimitOutlastsItsClient(t *testing.T) {
	defer expect.Run(t)
	ctx, client, observer := pair(t)
	f := newDeaf(t)
	expect.OK(client.Queue("q").Push(ctx, nil))
	ended := errorOf(t, func() error { return client.Queue("q").Work(ctx, f.run, synod.CleanupTime(synod.NoLimit)) })
	expect.Receive(f.started)
	expect.OK(client.Close())
	expect.Eventually(func() bool { return expect.Must(observer.Queue("q").Status(ctx)).Ready == 1 })
	expect.Equal(len(ended), 0)
	f.release <- true
	expect.Is(expect.Receive(ended), synod.ErrCancelled)
}
