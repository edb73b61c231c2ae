package synod_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// workOnce runs a worker for one job.
func workOnce[M any](
	ctx context.Context, work func(context.Context, func(context.Context, M) error, ...synod.Option) error, result error, options ...synod.Option,
) (message M) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	expect.OK(work(ctx, func(_ context.Context, m M) error {
		message = m
		stop()
		return result
	}, options...))
	return message
}

// counts returns the status with only the numbers of messages and of waiting requests.
func counts[V any](ctx context.Context, queue *synod.Queue[V]) synod.QueueStatus {
	s := expect.Must(queue.Status(ctx))
	return synod.QueueStatus{Ready: s.Ready, Delayed: s.Delayed, Running: s.Running, Retrying: s.Retrying, Dead: s.Dead, Waiting: s.Waiting}
}

func TestRecordFollowsJobThroughItsStates(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := synod.QueueOf(client, "q", synod.Text)
	expect.Equal(expect.Must(queue.Enqueue(ctx, "a", synod.JobID("id"), synod.JobHeader("k", "v"))), "{id false}")
	expect.Equal(expect.Must(queue.Enqueue(ctx, "b", synod.JobID("id"))), "{id true}")
	for i, step := range []struct {
		result error
		state  synod.JobState
		text   string
		counts synod.QueueStatus
	}{
		{fmt.Errorf("busy: %w", synod.Later(time.Hour)), synod.JobDelayed, "", synod.QueueStatus{Delayed: 1}},
		{errors.New("\xff" + strings.Repeat("é", 600)), synod.JobRetrying, "\uFFFD" + strings.Repeat("é", 510), synod.QueueStatus{Retrying: 1}},
		{fmt.Errorf("a: %w", synod.Never(errors.New("b"))), synod.JobDead, "a: b", synod.QueueStatus{Dead: 1}},
	} {
		m := workOnce(ctx, queue.Work, step.result, synod.RetryDelay(time.Hour), synod.WorkerName("w"))
		expect.Equal([]any{m.ID(), m.Record().Headers}, "[id map[k:v]]")
		j, found, err := queue.Job(ctx, "id")
		expect.True(found && err == nil && !j.Record.Pushed.IsZero() && (i == 0 || j.Worker == "w"), j, err)
		expect.Equal([]any{j.State, j.Record.Deliveries, j.Record.Excused, j.Record.LastError}, []any{step.state, i + 1, 1, step.text})
		expect.Equal(expect.All(queue.Jobs(ctx, step.state))[0].Record, j.Record)
		expect.Equal(counts(ctx, queue), step.counts)
		expect.Equal(expect.Must(queue.Retry(ctx, "id")), step.state)
	}
	expect.Equal(expect.Must(queue.Cancel(ctx, "id")), synod.JobReady)
	expect.Equal(expect.Must(queue.Cancel(ctx, "id")), "")
	expect.Equal(expect.Must(queue.Cancel(ctx, expect.Must(queue.Enqueue(ctx, "c")).ID)), synod.JobReady)
}

func TestRecordsOfStreamHaveBackoffErrorsAndTimes(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	stream := client.Stream("s")
	consumer := expect.Must(stream.CreateConsumer(ctx, "c", synod.ConsumerConfig{Backoff: []time.Duration{time.Hour}}))
	for _, result := range []error{errors.New("again"), synod.Never(errors.New("never"))} {
		sequence := expect.Must(stream.Publish(ctx, "a", nil))
		expect.Equal(workOnce(ctx, consumer.Work, result, synod.WorkerName("w")).Record().ID, sequence)
	}
	pending, failed := expect.All(consumer.Pending(ctx))[0], expect.All(consumer.Failed(ctx))[0]
	expect.Equal([]any{pending.State, pending.Worker, pending.LastError, pending.DueIn > 50*time.Minute}, "[retrying w again true]")
	expect.Equal([]any{failed.LastError, failed.Failure.Cause}, "[never terminated]")
	expect.Equal(expect.All(stream.Messages(ctx, 0, "", synod.NewestFirst()))[0].Sequence, 2)
	expect.Equal(expect.All(stream.Messages(ctx, 0, "", synod.Since(time.Now().Add(time.Hour)))), "[]")
}

func TestLostResponseUsesUpNoDelivery(t *testing.T) {
	defer expect.Run(t)
	first, second := newProxy(t), newProxy(t)
	ctx, client, direct := behind(t, first, second)
	messages := expect.Must(client.Queue("q").Consume(ctx, synod.Count(2), synod.Visibility(time.Hour)))
	expect.OK(direct.Queue("q").Push(ctx, []byte("seen")))
	seen := expect.Must(messages.Next())
	first.muted.Store(true)
	expect.OK(direct.Queue("q").Push(ctx, []byte("lost")))
	expect.Eventually(func() bool { return expect.Must(direct.Queue("q").Status(ctx)).Running == 2 })
	first.cut()
	lost := expect.Must(messages.Next())
	expect.Equal([]any{string(lost.Value), lost.Deliveries}, "[lost 1]")
	expect.OK(seen.Ack(ctx))
}

func TestAnswersOfTracedJobAcceptExtremeArguments(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t, synod.WithHook(func(context.Context, synod.Operation) (string, func(error)) {
		return "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", nil
	}))
	queue := client.Queue("q")
	expect.OK(queue.Push(ctx, nil))
	workOnce(ctx, queue.Work, synod.Later(-1), synod.MaxDeliveries(1))
	expect.Equal(len(expect.All(queue.Jobs(ctx, synod.JobReady))), 1)
	workOnce(ctx, queue.Work, synod.Never(nil), synod.MaxDeliveries(1))
	expect.True(!expect.All(queue.Jobs(ctx, synod.JobDead))[0].Record.LastFailure.Time.IsZero())
	expect.OK(queue.Push(ctx, nil))
	workOnce(ctx, queue.Work, synod.Later(1<<63-1))
	expect.Equal(counts(ctx, queue), synod.QueueStatus{Delayed: 1, Dead: 1})
}

func TestInvalidJobArgumentsAreRejected(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue, nothing := client.Queue("q"), func(context.Context, *synod.Message[[]byte]) error { return nil }
	expect.Is(queue.Push(ctx, nil, synod.JobID("")), synod.ErrInvalid)
	expect.Is(expect.Err(queue.PushAll(ctx, make([][]byte, 2), synod.JobID("a"))), synod.ErrInvalid)
	expect.Is(expect.Err(synod.Collect(queue.Jobs(ctx, ""))), synod.ErrInvalid)
	expect.Is(queue.Work(ctx, nothing, synod.TimeLimit(0)), synod.ErrInvalid)
	expect.Is(queue.Work(ctx, nothing, synod.WorkerName(strings.Repeat("a", 129))), synod.ErrInvalid)
}

func TestRetryDelayHasJitterWithinItsMaximum(t *testing.T) {
	defer expect.Run(t)
	for deliveries, least := range map[int]time.Duration{1: time.Second, 100: 4 * time.Minute} {
		seen := map[time.Duration]bool{}
		for range 100 {
			delay := synod.SpreadDelayAfter(deliveries)
			expect.True(delay >= least && delay <= least+least/4, delay)
			seen[delay] = true
		}
		expect.True(len(seen) > 10)
	}
}

func TestUnsupportedRequestNamesTheVersionToInstall(t *testing.T) {
	defer expect.Run(t)
	err := synod.NodeError(synod.ErrNotSupported, "unknown field")
	expect.Is(err, synod.ErrNotSupported)
	expect.Equal(err.Message, "unknown field (this client needs Synod 0.1.3 or later on all nodes, at feature level 5 or higher)")
	expect.Equal(synod.NodeError(synod.ErrInvalid, "invalid name").Message, "invalid name")
}

func TestDeadLetterWithoutIDIsListedByItsNumber(t *testing.T) {
	defer expect.Run(t)
	expect.Equal(synod.DeadLetterWithoutRecord(7).Record.ID, "@dead-7")
}
