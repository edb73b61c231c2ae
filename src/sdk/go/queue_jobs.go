package synod

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"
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
	Worker string
	// DeadLetterID is the number N of a dead letter. While it is dead, it also has the ID "@dead-N".
	DeadLetterID uint64
}

// deadLetterPrefix starts the ID that names a dead letter by its number. One from before feature level 4 can have no other.
const deadLetterPrefix = "@dead-"

func deadLetterNumber(id string) (uint64, bool) {
	digits, hasPrefix := strings.CutPrefix(id, deadLetterPrefix)
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, hasPrefix && err == nil
}

func (q *Queue[V]) jobInfo(o *operation, m *queuepb.Message) JobInfo[V] {
	record := jobRecord(m)
	state := nameOf(jobStates, m.State)
	if state == JobDead && record.ID == "" {
		record.ID = deadLetterPrefix + strconv.FormatUint(m.DeadLetterId, 10)
	}
	return JobInfo[V]{
		decode(o, q.codec, m.Value), int(m.Priority), record, state,
		duration(m.GetAgeMs()), duration(m.GetDueInMs()), duration(m.GetTtlLeftMs()), m.Worker, m.DeadLetterId,
	}
}

// Job returns the message with an ID, and reports whether the queue has it. A queue does not keep finished jobs.
func (q *Queue[V]) Job(ctx context.Context, id string) (JobInfo[V], bool, error) {
	o := q.plain(ctx)
	m := read[queuepb.GetResponse](o, "Get", &queuepb.GetRequest{Primitive: o.ref, Id: id}).Message
	if m == nil && o.err == nil {
		m = findDeadLetter(o, id)
	}
	if m == nil {
		return JobInfo[V]{}, false, o.failure()
	}
	return q.jobInfo(o, m), true, o.failure()
}

// findDeadLetter returns nil unless the ID has the number of a dead letter.
func findDeadLetter(o *operation, id string) *queuepb.Message {
	number, ok := deadLetterNumber(id)
	if !ok {
		return nil
	}
	for m, err := range messagesIn(JobDead)(o) {
		if err == nil && m.DeadLetterId == number {
			return m
		}
	}
	return nil
}

// Jobs lists the messages in a state, the ready ones in the order of their delivery. Options: [Limit].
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
	previous := nameOf(jobStates, response.Previous)
	if previous == "" && o.err == nil {
		previous = redriveDeadLetter(o, id, true)
	}
	return result(o, previous)
}

// Retry makes a delayed, retrying or dead message ready. It returns the state that the message had, or "" if there is none.
func (q *Queue[V]) Retry(ctx context.Context, id string, options ...Option) (JobState, error) {
	o := q.beginWrite(ctx, options, 0)
	response := write[queuepb.RetryResponse](o, "Retry", &queuepb.RetryRequest{Primitive: o.ref, Id: id})
	previous := nameOf(jobStates, response.Previous)
	if previous == "" && o.err == nil {
		previous = redriveDeadLetter(o, id, false)
	}
	return result(o, previous)
}

// redriveDeadLetter returns JobDead if the ID had the number of a dead letter, and otherwise "".
func redriveDeadLetter(o *operation, id string, discard bool) JobState {
	number, ok := deadLetterNumber(id)
	if !ok {
		return ""
	}
	request := &queuepb.RedriveOneRequest{Primitive: o.ref, Discard: discard, DeadLetterId: number}
	if write[queuepb.RedriveResponse](o, "RedriveOne", request).Moved == 0 {
		return ""
	}
	return JobDead
}

// QueueStatus has the number of messages in each [JobState], and how the deliveries have ended.
type QueueStatus struct {
	Ready, Delayed, Running, Retrying, Dead int
	// Waiting counts the requests that wait for a message.
	Waiting int
	// OldestReadyAge is 0 if no message is ready, or the time is unknown.
	OldestReadyAge time.Duration
	// Suspects counts the ready messages that have timed out together with others, and are now delivered separately.
	Suspects int
	Outcomes DeliveryCounts
	Paused   bool
}

// Status returns the state of the queue.
func (q *Queue[V]) Status(ctx context.Context) (QueueStatus, error) {
	o := q.plain(ctx)
	s := read[queuepb.LenResponse](o, "Len", &queuepb.LenRequest{Primitive: o.ref})
	return result(o, QueueStatus{
		// The protocol counts a retrying message as delayed, too.
		Ready: int(s.Ready), Delayed: int(s.Delayed - s.Retrying), Running: int(s.Received), Retrying: int(s.Retrying), Dead: int(s.Dead),
		Waiting: int(s.Waiting), OldestReadyAge: duration(s.GetOldestReadyAgeMs()),
		Suspects: int(s.Suspects), Outcomes: deliveryCounts(s.Outcomes), Paused: s.Paused,
	})
}
