package synod

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/queuepb"
)

// JobInfo is a message of a queue in any state. Fields that are unknown or do not apply are zero.
type JobInfo[V any] struct {
	Value    V
	Priority int
	Record   JobRecord
	State    JobState
	// Age is the time since the message has entered its state.
	Age time.Duration
	// DueIn is the time until a delayed or retrying message is ready, or until the visibility of a running one ends.
	DueIn   time.Duration
	TTLLeft time.Duration
	// Worker has the running message, or has last had the retrying or dead one.
	Worker       string
	DeadLetterID uint64
}

func (q *Queue[V]) jobInfo(o *operation, m *queuepb.Message) JobInfo[V] {
	return JobInfo[V]{
		decode(o, q.codec, m.Value), int(m.Priority), jobRecord(m), nameOf(jobStates, m.State),
		duration(m.GetAgeMs()), duration(m.GetDueInMs()), duration(m.GetTtlLeftMs()), m.Worker, m.DeadLetterId,
	}
}

// Job returns the message with an ID, and reports whether the queue has it. A queue does not keep finished jobs.
func (q *Queue[V]) Job(ctx context.Context, id string) (JobInfo[V], bool, error) {
	o := q.plain(ctx)
	m := read[queuepb.GetResponse](o, "Get", &queuepb.GetRequest{Primitive: o.ref, Id: id}).Message
	if m == nil {
		return JobInfo[V]{}, false, o.failure()
	}
	return q.jobInfo(o, m), true, o.failure()
}

// Jobs lists the messages in a state. Options: [Limit].
func (q *Queue[V]) Jobs(ctx context.Context, state JobState, options ...Option) iter.Seq2[JobInfo[V], error] {
	o := q.begin(ctx, options, optLimit)
	if !slices.Contains(jobStates[1:], state) {
		o.invalid("unknown state %q: use one of %q", state, jobStates[1:])
	}
	return listing(o, messagesIn(state), q.jobInfo)
}

func messagesIn(state JobState) func(*operation) iter.Seq2[*queuepb.Message, error] {
	return paged(nil, func(o *operation, after []byte) ([]*queuepb.Message, []byte, bool) {
		wireState := primitivepb.MessageState(slices.Index(jobStates, state))
		request := &queuepb.ListRequest{Primitive: o.ref, State: wireState, After: after, Limit: o.pageLimit()}
		response := read[queuepb.ListResponse](o, "List", request)
		return response.Messages, response.Next, len(response.Next) > 0
	})
}

// Cancel removes the message with an ID, and returns the state that it had, or "" if there is none. A worker cancels its
// function at the next extension.
func (q *Queue[V]) Cancel(ctx context.Context, id string, options ...Option) (JobState, error) {
	o := q.beginWrite(ctx, options, 0)
	response := write[queuepb.CancelResponse](o, "Cancel", &queuepb.CancelRequest{Primitive: o.ref, Id: id})
	return result(o, nameOf(jobStates, response.Previous))
}

// Retry makes a delayed, retrying or dead message ready. It returns the state that the message had, or "" if there is none.
func (q *Queue[V]) Retry(ctx context.Context, id string, options ...Option) (JobState, error) {
	o := q.beginWrite(ctx, options, 0)
	response := write[queuepb.RetryResponse](o, "Retry", &queuepb.RetryRequest{Primitive: o.ref, Id: id})
	return result(o, nameOf(jobStates, response.Previous))
}

// QueueSummary has the number of messages in each [JobState].
type QueueSummary struct {
	Ready, Delayed, Running, Retrying, Dead int
	// Waiting counts the requests that wait for a message.
	Waiting int
	// OldestReadyAge is 0 if no message is ready, or the time is unknown.
	OldestReadyAge time.Duration
}

// Summary is like Status, but separates the retrying messages from the delayed ones, and has the age of the backlog.
func (q *Queue[V]) Summary(ctx context.Context) (QueueSummary, error) {
	o := q.plain(ctx)
	s := read[queuepb.LenResponse](o, "Len", &queuepb.LenRequest{Primitive: o.ref})
	return result(o, QueueSummary{
		int(s.Ready), int(s.Delayed - s.Retrying), int(s.Received), int(s.Retrying), int(s.Dead), int(s.Waiting),
		duration(s.GetOldestReadyAgeMs()),
	})
}
