package synod

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/queuepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Queue delivers each message to one receiver, at least once.
type Queue[V any] struct {
	handle
	codec Codec[V]
}

// QueueConfig has the options of a queue. 0 means no limit.
type QueueConfig struct {
	// MaxLen limits all messages, including delayed and received ones and dead letters.
	MaxLen uint64
	// DefaultTTL applies to messages without a TTL.
	DefaultTTL time.Duration
	// MaxDeliveries turns a message into a dead letter after this many failed deliveries.
	MaxDeliveries uint32
}

// Queue returns the queue with a name, whose messages are bytes.
func (c *Client) Queue(name string) *Queue[[]byte] { return QueueOf(c, name, Bytes) }

// QueueOf returns the queue with a name, whose messages have the type of a codec.
func QueueOf[V any](c *Client, name string, codec Codec[V]) *Queue[V] {
	return &Queue[V]{c.handle(typespb.Kind_KIND_QUEUE, "queue.v1.Queue", name), codec}
}

// Configure creates the queue, or replaces its options.
func (q *Queue[V]) Configure(ctx context.Context, config QueueConfig) error {
	o := q.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Queue{Queue: &queuepb.Options{
		MaxLen: config.MaxLen, DefaultTtlMs: o.millis("DefaultTTL", config.DefaultTTL), MaxDeliveries: config.MaxDeliveries,
	}}})
}

// Config returns the options of the queue.
func (q *Queue[V]) Config(ctx context.Context) (QueueConfig, error) {
	options, err := q.options(ctx)
	wire := options.GetQueue()
	return QueueConfig{wire.GetMaxLen(), duration(wire.GetDefaultTtlMs()), wire.GetMaxDeliveries()}, err
}

// Push adds a message. Options: [Priority], [Delay], [TTL], [ToFront], [IfVersion].
func (q *Queue[V]) Push(ctx context.Context, value V, options ...Option) error {
	_, err := q.PushAll(ctx, []V{value}, options...)
	return err
}

// PushAll is like Push for several messages: all or none. It returns the number of ready messages.
func (q *Queue[V]) PushAll(ctx context.Context, values []V, options ...Option) (int, error) {
	o := q.beginVersioned(ctx, options, optPriority|optDelay|optTTL|optToFront)
	return result(o, int(write[queuepb.PushResponse](o, "Push", &queuepb.PushRequest{
		Primitive: o.ref, Values: encodeAll(o, q.codec, values), Front: o.has(optToFront), Priority: uint32(o.priority),
		DelayMs: o.delay, TtlMs: o.ttl,
	}).Ready))
}

// Pop removes and returns ready messages, without acknowledgment. Options: [Count], [FromBack], [IfVersion].
func (q *Queue[V]) Pop(ctx context.Context, options ...Option) ([]V, error) {
	o := q.beginVersioned(ctx, options, optCount|optFromBack)
	request := &queuepb.PopRequest{Primitive: o.ref, Count: uint64(o.count), Back: o.has(optFromBack)}
	return result(o, decodeAll(o, q.codec, write[queuepb.PopResponse](o, "Pop", request).Values))
}

// QueuedMessage is a message of a queue.
type QueuedMessage[V any] struct {
	Value V
	// Deliveries counts how often the message was delivered, including this time.
	Deliveries int
	Priority   int
}

// Message is a received message of a queue. It is delivered again unless it is acknowledged within its [Visibility].
// After that, its methods return [ErrNotHeld].
type Message[V any] struct {
	QueuedMessage[V]
	queue   *handle
	receipt uint64
}

const optReceive = optCount | optVisibility | optMaxDeliveries | optFromBack

func (o *operation) receiveRequest() *queuepb.ReceiveRequest {
	return &queuepb.ReceiveRequest{
		Primitive: o.ref, Count: uint64(o.count), VisibilityMs: millis(cmp.Or(o.visible, 30*time.Second)),
		MaxDeliveries: uint32(o.maxDeliveries), Back: o.has(optFromBack),
	}
}

func (q *Queue[V]) queued(o *operation, m *queuepb.Message) QueuedMessage[V] {
	return QueuedMessage[V]{decode(o, q.codec, m.Value), int(m.Deliveries), int(m.Priority)}
}

func (q *Queue[V]) received(o *operation) func(*queuepb.Message) *Message[V] {
	return func(m *queuepb.Message) *Message[V] { return &Message[V]{q.queued(o, m), &q.handle, m.Receipt} }
}

// Receive returns ready messages, or none. By default, it does not wait.
//
// Options: [Wait], [Count], [Visibility], [MaxDeliveries], [FromBack].
func (q *Queue[V]) Receive(ctx context.Context, options ...Option) ([]*Message[V], error) {
	o := q.beginWrite(ctx, options, optReceive|optWait)
	request := o.receiveRequest()
	response := send[queuepb.ReceiveResponse](o, o.receiveCall("Receive", request, &request.RequestId, &request.MaxWaitMs))
	return result(o, decodeEach(o, response.Messages, q.received(o)))
}

// Consume delivers messages as they arrive. [Count] is the number of messages that the client holds at a time, including
// the one that the program processes. Their visibility timeouts run from their arrival.
//
// Options: [Count], [Visibility], [MaxDeliveries], [FromBack].
func (q *Queue[V]) Consume(ctx context.Context, options ...Option) (*Subscription[*Message[V]], error) {
	o := q.beginWrite(ctx, options, optReceive)
	request := o.receiveRequest()
	request.Count = o.responseCount()
	start := &grouppb.ConsumeRequest{Source: &grouppb.ConsumeRequest_Queue{Queue: request}}
	return consume(o, start, (*grouppb.ConsumeResponse).GetMessages, q.received(o))
}

// settled returns the error of a call that should have changed one message.
func (o *operation) settled(changed bool) error {
	if o.err == nil && !changed {
		return errorf(ErrNotHeld, "the message of %q was delivered again, acknowledged or removed", o.Name())
	}
	return o.failure()
}

// Ack removes the message from the queue.
func (m *Message[V]) Ack(ctx context.Context, options ...Option) error {
	o := m.queue.beginWrite(ctx, options, 0)
	request := &queuepb.AcknowledgeRequest{Primitive: o.ref, Receipts: []uint64{m.receipt}}
	return o.settled(write[queuepb.AcknowledgeResponse](o, "Acknowledge", request).Acknowledged > 0)
}

// Reject returns the message to the queue. Options: [Delay].
func (m *Message[V]) Reject(ctx context.Context, options ...Option) error {
	o := m.queue.beginWrite(ctx, options, optDelay)
	request := &queuepb.RejectRequest{Primitive: o.ref, Receipts: []uint64{m.receipt}, DelayMs: o.delay}
	return o.settled(write[queuepb.RejectResponse](o, "Reject", request).Rejected > 0)
}

// Extend gives the message a new visibility timeout from now.
func (m *Message[V]) Extend(ctx context.Context, visibility time.Duration) error {
	o := m.queue.plain(ctx)
	request := &queuepb.ExtendRequest{Primitive: o.ref, Receipt: m.receipt, VisibilityMs: o.millis("the visibility", visibility)}
	write[queuepb.ExtendResponse](o, "Extend", request)
	return o.failure()
}

// Peek lists the ready messages in the order of their delivery. Options: [Limit].
func (q *Queue[V]) Peek(ctx context.Context, options ...Option) iter.Seq2[QueuedMessage[V], error] {
	return q.list(ctx, false, options)
}

// DeadLetters lists the messages that were delivered too often. Options: [Limit].
func (q *Queue[V]) DeadLetters(ctx context.Context, options ...Option) iter.Seq2[QueuedMessage[V], error] {
	return q.list(ctx, true, options)
}

func (q *Queue[V]) list(ctx context.Context, dead bool, options []Option) iter.Seq2[QueuedMessage[V], error] {
	page := func(o *operation, after []byte) ([]*queuepb.Message, []byte, bool) {
		request := &queuepb.ListRequest{Primitive: o.ref, Dead: dead, After: after, Limit: o.pageLimit()}
		response := read[queuepb.ListResponse](o, "List", request)
		return response.Messages, response.Next, len(response.Next) > 0
	}
	return listing(q.begin(ctx, options, optLimit), paged(nil, page), q.queued)
}

// Redrive returns the dead letters to the end of the queue, and returns their number.
func (q *Queue[V]) Redrive(ctx context.Context, options ...Option) (int, error) {
	return q.redrive(ctx, false, options)
}

// DiscardDeadLetters removes the dead letters, and returns their number.
func (q *Queue[V]) DiscardDeadLetters(ctx context.Context, options ...Option) (int, error) {
	return q.redrive(ctx, true, options)
}

// redrive ends after the number of dead letters at its start, also if messages keep failing.
func (q *Queue[V]) redrive(ctx context.Context, discard bool, options []Option) (int, error) {
	o, moved, goal := q.beginWrite(ctx, options, 0), uint64(0), uint64(0)
	for {
		response := write[queuepb.RedriveResponse](o, "Redrive", &queuepb.RedriveRequest{Primitive: o.ref, Discard: discard})
		moved, goal = moved+response.Moved, cmp.Or(goal, response.Moved+response.Left)
		if response.Left == 0 || moved >= goal {
			return result(o, int(moved))
		}
	}
}

// QueueStatus has the numbers of messages of a queue, and of requests that wait for one.
type QueueStatus struct{ Ready, Delayed, Received, Dead, Waiting int }

// Status returns the numbers of messages.
func (q *Queue[V]) Status(ctx context.Context) (QueueStatus, error) {
	o := q.plain(ctx)
	s := read[queuepb.LenResponse](o, "Len", &queuepb.LenRequest{Primitive: o.ref})
	return result(o, QueueStatus{int(s.Ready), int(s.Delayed), int(s.Received), int(s.Dead), int(s.Waiting)})
}

// Clear removes all messages, and returns their number. Options: [IfVersion].
func (q *Queue[V]) Clear(ctx context.Context, options ...Option) (int, error) {
	o := q.beginVersioned(ctx, options, 0)
	return result(o, int(write[queuepb.ClearResponse](o, "Clear", &queuepb.ClearRequest{Primitive: o.ref}).Removed))
}

// Move moves the first ready message to another queue, and returns it. It reports false if there is none.
// Options: [FromBack], [ToFront], [IfVersion].
func (q *Queue[V]) Move(ctx context.Context, destination string, options ...Option) (V, bool, error) {
	return move(q.beginVersioned(ctx, options, optFromBack|optToFront), q.codec, destination)
}

// Version returns the version of the queue, which changes when messages are added or removed.
func (q *Queue[V]) Version(ctx context.Context) (uint64, error) { return q.readVersion(ctx, "") }

// QueueEvent is a change of a queue: [Pushed], [Popped], [Received], [Delivered], [GaveUp], [Acknowledged], [Returned],
// [DelayEnded], [Expired], [DeadLettered], [Redriven], [Discarded] or [Cleared].
type QueueEvent struct {
	Change Change
	// Count is the number of messages. It is 0 for GaveUp and Cleared.
	Count int
}

// Watch delivers the changes from now on. It does not receive messages. Options: [After].
func (q *Queue[V]) Watch(ctx context.Context, options ...Option) (*Watcher[QueueEvent], error) {
	return watch(q.begin(ctx, options, optAfter), func(event *commandpb.Event) QueueEvent {
		e := event.GetQueue()
		count := max(
			e.GetPushed().GetCount(), e.GetPopped().GetCount(), e.GetReceived().GetCount(), e.GetAcknowledged().GetCount(),
			e.GetReturned().GetCount(), e.GetDeadLettered().GetCount(), e.GetRedriven().GetCount(),
			e.GetDiscarded().GetCount(), uint64(len(e.GetDelivered().GetMessages())),
		)
		if e.GetExpired() != nil || e.GetDelayEnded() != nil {
			count = 1
		}
		return QueueEvent{changeOf(e), int(count)}
	})
}
