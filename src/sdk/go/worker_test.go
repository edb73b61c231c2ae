package synod_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// job is a running function of a worker. It ends with the result that the test sends, or with its context.
type job struct {
	ctx        context.Context
	value      string
	deliveries int
	result     chan error
}

// inbox lets one test cover a queue and a consumer.
type inbox struct {
	push func(values ...string)
	// work starts a worker, and returns the channel of its result.
	work func(ctx context.Context, options ...synod.Option) <-chan error
	jobs chan job
	// held counts the messages that are delivered and not settled, or wait for their retry.
	held func() int
	// remove takes the messages away from the worker.
	remove func()
}

func (in *inbox) run(ctx context.Context, value string, deliveries int) error {
	j := job{ctx, value, deliveries, make(chan error, 1)}
	in.jobs <- j
	select {
	case err := <-j.result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (in *inbox) next(value string, deliveries int) job {
	j := expect.Receive(in.jobs)
	expect.Equal([]any{j.value, j.deliveries}, []any{value, deliveries})
	return j
}

func errorOf(t *testing.T, call func() error) <-chan error {
	return inBackground(t, func() (error, error) { return call(), nil })
}

func withInboxes(t *testing.T, timeout time.Duration, test func(context.Context, *inbox)) {
	t.Parallel()
	t.Run("queue", func(t *testing.T) {
		defer expect.Run(t)
		ctx, client := start(t)
		queue, in := synod.QueueOf(client, "q", synod.Text), &inbox{jobs: make(chan job, 100)}
		in.push = func(values ...string) { expect.Must(queue.PushAll(ctx, values)) }
		in.held = func() int { s := expect.Must(queue.Status(ctx)); return s.Running + s.Delayed + s.Retrying }
		in.remove = func() { expect.Must(queue.Clear(ctx)) }
		in.work = func(ctx context.Context, options ...synod.Option) <-chan error {
			f := func(ctx context.Context, m *synod.Message[string]) error { return in.run(ctx, m.Value, m.Deliveries) }
			return errorOf(t, func() error { return queue.Work(ctx, f, append(options, synod.Visibility(timeout))...) })
		}
		test(ctx, in)
	})
	t.Run("stream", func(t *testing.T) {
		defer expect.Run(t)
		ctx, client := start(t)
		stream, in := synod.StreamOf(client, "s", synod.Text), &inbox{jobs: make(chan job, 100)}
		consumer := expect.Must(stream.CreateConsumer(ctx, "c", synod.ConsumerConfig{Backoff: []time.Duration{timeout, time.Hour}}))
		in.push = func(values ...string) {
			for _, value := range values {
				expect.Must(stream.Publish(ctx, "a", value))
			}
		}
		in.held = func() int { return expect.Must(consumer.Info(ctx)).Pending }
		in.remove = func() { expect.OK(consumer.Delete(ctx)) }
		in.work = func(ctx context.Context, options ...synod.Option) <-chan error {
			f := func(ctx context.Context, m *synod.Delivery[string]) error { return in.run(ctx, m.Value, m.Deliveries) }
			return errorOf(t, func() error { return consumer.Work(ctx, f, options...) })
		}
		test(ctx, in)
	})
}

func TestWorkerRetriesWithDelayAndAcknowledges(t *testing.T) {
	withInboxes(t, time.Hour, func(ctx context.Context, in *inbox) {
		in.push("a")
		in.work(ctx, synod.RetryDelay(200*time.Millisecond))
		for deliveries := 1; deliveries <= 2; deliveries++ {
			j, failed := in.next("a", deliveries), time.Now()
			j.result <- errors.New("failed")
			expect.Eventually(func() bool { return len(in.jobs) == 1 })
			expect.True(time.Since(failed) > time.Duration(deliveries)*150*time.Millisecond)
		}
		in.next("a", 3).result <- nil
		expect.Eventually(func() bool { return in.held() == 0 })
	})
}

func TestRetryDelayDoublesUpToItsMaximum(t *testing.T) {
	defer expect.Run(t)
	for deliveries, delay := range map[int]string{1: "1s", 2: "2s", 3: "4s", 10: "5m0s", 1 << 30: "5m0s"} {
		expect.Equal(synod.RetryDelayAfter(deliveries), delay)
	}
	expect.Equal(synod.RetryDelayAfter(3, synod.RetryDelay(time.Hour)), time.Hour)
}

func TestStoppedWorkerFinishesJobsAndReturnsOthersUncounted(t *testing.T) {
	withInboxes(t, time.Hour, func(ctx context.Context, in *inbox) {
		in.push("a", "b", "c", "d", "e", "f")
		running, stop := context.WithCancel(ctx)
		defer stop()
		ended := in.work(running, synod.Concurrency(2), synod.Prefetch(2), synod.GracePeriod(time.Hour))
		first, second := expect.Receive(in.jobs), expect.Receive(in.jobs)
		expect.Eventually(func() bool { return in.held() == 4 })
		stop()
		expect.True(first.ctx.Err() == nil && len(ended) == 0)
		first.result <- nil
		second.result <- nil
		expect.OK(expect.Receive(ended))
		expect.Equal(len(in.jobs), 0)
		in.work(ctx)
		for _, value := range []string{"c", "d", "e", "f"} {
			in.next(value, 1).result <- nil
		}
	})
}

func TestWorkerCancelsJobsAfterGracePeriod(t *testing.T) {
	withInboxes(t, time.Hour, func(ctx context.Context, in *inbox) {
		in.push("a")
		running, stop := context.WithCancel(ctx)
		defer stop()
		ended := in.work(running, synod.GracePeriod(50*time.Millisecond), synod.RetryDelay(time.Hour))
		j := in.next("a", 1)
		stop()
		expect.OK(expect.Receive(ended))
		expect.Is(j.ctx.Err(), context.Canceled)
		in.work(ctx)
		in.next("a", 2)
	})
}

func TestWorkerExtendsRunningAndWaitingMessages(t *testing.T) {
	const timeout = 4 * time.Second
	withInboxes(t, timeout, func(ctx context.Context, in *inbox) {
		in.push("a", "b")
		in.work(ctx, synod.Prefetch(1))
		j := in.next("a", 1)
		time.Sleep(timeout + time.Second) // The job takes this long.
		expect.OK(j.ctx.Err())
		j.result <- nil
		in.next("b", 1).result <- nil
		expect.Eventually(func() bool { return in.held() == 0 })
		expect.Equal(len(in.jobs), 0)
	})
}

func TestWorkerCancelsJobOfLostMessage(t *testing.T) {
	withInboxes(t, 3*time.Second, func(ctx context.Context, in *inbox) {
		in.push("a")
		in.work(ctx, synod.GracePeriod(time.Hour))
		j := in.next("a", 1)
		in.remove()
		expect.Receive(j.ctx.Done())
		expect.OK(ctx.Err())
	})
}

func TestWorkerRejectsUndecodableMessageAndLetsJobsSettle(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, client := start(t, logs.option())
	queue := synod.QueueOf(client, "q", synod.Int)
	expect.Must(synod.QueueOf(client, "q", synod.Text).PushAll(ctx, []string{"secret", "1"}))
	running, stop := context.WithCancel(ctx)
	defer stop()
	expect.OK(queue.Work(running, func(ctx context.Context, m *synod.Message[int64]) error {
		defer stop()
		return m.Ack(ctx)
	}, synod.RetryDelay(time.Hour)))
	expect.Equal(counts(ctx, queue), synod.QueueStatus{Retrying: 1})
	expect.True(logs.has("job failed") && !logs.has("secret") && !logs.has("cannot settle"), logs)
}

func TestWorkerNamesWhatStopsIt(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	nothing := func(context.Context, *synod.Message[[]byte]) error { return nil }
	for text, option := range map[string]synod.Option{
		"Concurrency is 0: use 1 to 1000":  synod.Concurrency(0),
		"Prefetch is -1: use 0 to 1000":    synod.Prefetch(-1),
		"GracePeriod is -1s: use 0s to 24": synod.GracePeriod(-time.Second),
		"Visibility is 1ms: use 100ms":     synod.Visibility(time.Millisecond),
		"Count does not apply":             synod.Count(1),
	} {
		err := client.Queue("q").Work(ctx, nothing, option)
		expect.Is(err, synod.ErrInvalid)
		expect.True(strings.Contains(err.Error(), text), err)
	}
	expect.Is(synod.Existing(client.Queue("q")).Work(ctx, nothing), synod.ErrNotFound)
	stream, ignore := client.Stream("s"), func(context.Context, *synod.Delivery[[]byte]) error { return nil }
	expect.Is(stream.Consumer("c").Work(ctx, ignore), synod.ErrNotFound)
	consumer := expect.Must(stream.CreateConsumer(ctx, "c", synod.ConsumerConfig{Acknowledgment: synod.AckNone}))
	expect.Is(consumer.Work(ctx, ignore), synod.ErrInvalid)

	ended := errorOf(t, func() error { return client.Queue("q").Work(ctx, nothing) })
	expect.Eventually(func() bool { return expect.Must(client.Queue("q").Status(ctx)).Waiting == 1 })
	expect.OK(client.Close())
	expect.Is(expect.Receive(ended), synod.ErrCancelled)
}

func TestWorkerTreatsPanicAsFailure(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, client := start(t, logs.option())
	queue := synod.QueueOf(client, "q", synod.Text)
	expect.OK(queue.Push(ctx, "a"))
	running, stop := context.WithCancel(ctx)
	defer stop()
	expect.OK(queue.Work(running, func(_ context.Context, message *synod.Message[string]) error {
		if message.Deliveries == 1 {
			panic("broken")
		}
		stop()
		return nil
	}, synod.RetryDelay(time.Millisecond)))
	expect.Equal(logs.has("panic: broken"), true)
}
