package synod

import (
	"context"
	"maps"
	"slices"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/queuepb"
)

const (
	optRecord = optJobID | optJobHeader | optDeduplicateFor
	optPush   = optPriority | optDelay | optTTL | optToFront | optRecord
)

// Push adds a message. A duplicate is no error.
//
// Options: [Priority], [Delay], [TTL], [ToFront], [IfVersion], [JobID], [JobHeader], [DeduplicateFor].
func (q *Queue[V]) Push(ctx context.Context, value V, options ...Option) error {
	_, err := q.PushAll(ctx, []V{value}, options...)
	return err
}

// PushAll is like Push for several messages: all or none. It returns the number of ready messages.
func (q *Queue[V]) PushAll(ctx context.Context, values []V, options ...Option) (int, error) {
	o := q.beginVersioned(ctx, options, optPush)
	return result(o, int(o.push(encodeAll(o, q.codec, values), o.has(optRecord)).Ready))
}

// Enqueued is the result of [Queue.Enqueue].
type Enqueued struct {
	// ID is the [JobID], or the one that the queue has assigned.
	ID string
	// Duplicate is set if the ID was in use, so nothing was stored.
	Duplicate bool
}

// Enqueue is like Push, and returns the ID of the message.
func (q *Queue[V]) Enqueue(ctx context.Context, value V, options ...Option) (Enqueued, error) {
	o := q.beginVersioned(ctx, options, optPush)
	pushed := first(o.push([][]byte{encode(o, q.codec, value)}, true).Results)
	return result(o, Enqueued{pushed.GetId(), pushed.GetDuplicate()})
}

func (o *operation) push(values [][]byte, needsRecords bool) *queuepb.PushResponse {
	if o.has(optJobID) && len(values) != 1 {
		o.invalid("the option JobID applies to one value, but there are %d: push them one by one", len(values))
	}
	if o.err != nil {
		return &queuepb.PushResponse{}
	}
	trace, end := o.client.observe(o.ctx, o.service+"Push", o.Name())
	defer func() { end(o.failure()) }()
	attempt := func(added ...*queuepb.MessageHeader) *queuepb.PushResponse {
		request := &queuepb.PushRequest{
			Primitive: o.ref, Values: values, Front: o.has(optToFront), Priority: uint32(o.priority),
			DelayMs: o.delay, TtlMs: o.ttl, DuplicateWindowMs: o.duplicateWindow,
		}
		if needsRecords || added != nil {
			record := &queuepb.MessageRecord{Id: o.jobID, Headers: append(wireHeaders(o.headers), added...)}
			request.Records = slices.Repeat([]*queuepb.MessageRecord{record}, len(values))
		}
		response := send[queuepb.PushResponse](o, call{
			method: "Push", request: request, writes: true, sessions: o.client.sessions, trace: trace, observed: true,
		})
		if o.err == nil && needsRecords && len(response.Results) != len(values) {
			o.err = errorf(ErrNotSupported, "the node has ignored the IDs and headers of the messages%s", versionAdvice)
			o.err.MayHaveHappened = true
		}
		return response
	}
	if _, present := o.headers[traceHeader]; trace != "" && !present {
		if response := attempt(&queuepb.MessageHeader{Name: traceHeader, Value: string(trace)}); !o.retryWithoutTrace() {
			return response
		}
	}
	return attempt()
}

func wireHeaders(headers map[string]string) []*queuepb.MessageHeader {
	return convert(slices.Sorted(maps.Keys(headers)), func(name string) *queuepb.MessageHeader {
		return &queuepb.MessageHeader{Name: name, Value: headers[name]}
	})
}
