package synod

import (
	"cmp"
	"context"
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
	// MaxRate limits the deliveries in each RatePeriod, to all workers together. Like the next two options, it keeps its
	// stored value if it is nil, and 0 removes it.
	MaxRate *uint32
	// RatePeriod is up to 24 hours. The default is 1 second.
	RatePeriod *time.Duration
	// DeadMaxAge is the time after which a dead letter is removed.
	DeadMaxAge *time.Duration
}

// Queue returns the queue with a name, whose messages are bytes.
func (c *Client) Queue(name string) *Queue[[]byte] { return QueueOf(c, name, Bytes) }

// QueueOf returns the queue with a name, whose messages have the type of a codec.
func QueueOf[V any](c *Client, name string, codec Codec[V]) *Queue[V] {
	return &Queue[V]{c.handle(typespb.Kind_KIND_QUEUE, "queue.v1.Queue", name), codec}
}

// Configure creates the queue, or replaces its options. It keeps a pause, and the options that are nil.
func (q *Queue[V]) Configure(ctx context.Context, config QueueConfig) error {
	o := q.plain(ctx)
	wire := &queuepb.Options{
		MaxLen: config.MaxLen, DefaultTtlMs: o.millis("DefaultTTL", config.DefaultTTL),
		MaxDeliveries: config.MaxDeliveries, MaxRate: config.MaxRate,
	}
	if config.RatePeriod != nil {
		wire.RatePeriodMs = new(o.millis("RatePeriod", *config.RatePeriod))
	}
	if config.DeadMaxAge != nil {
		wire.DeadMaxAgeMs = new(o.millis("DeadMaxAge", *config.DeadMaxAge))
	}
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Queue{Queue: wire}})
}

// Config returns the options of the queue. MaxRate, RatePeriod and DeadMaxAge are nil unless the queue has them.
func (q *Queue[V]) Config(ctx context.Context) (QueueConfig, error) {
	options, err := q.options(ctx)
	wire := options.GetQueue()
	config := QueueConfig{MaxLen: wire.GetMaxLen(), DefaultTTL: duration(wire.GetDefaultTtlMs()), MaxDeliveries: wire.GetMaxDeliveries()}
	if rate := wire.GetMaxRate(); rate != 0 {
		config.MaxRate = &rate
	}
	if ms := wire.GetRatePeriodMs(); ms != 0 {
		config.RatePeriod = new(duration(ms))
	}
	if ms := wire.GetDeadMaxAgeMs(); ms != 0 {
		config.DeadMaxAge = new(duration(ms))
	}
	return config, err
}

// Pause stops all deliveries until [Queue.Resume], also after Configure. The queue still accepts pushes, and running jobs continue.
// It reports whether the queue was paused before.
func (q *Queue[V]) Pause(ctx context.Context, options ...Option) (bool, error) {
	return setPaused(q.beginWrite(ctx, options, 0), true)
}

// Resume ends a pause, and reports whether there was one.
func (q *Queue[V]) Resume(ctx context.Context, options ...Option) (bool, error) {
	return setPaused(q.beginWrite(ctx, options, 0), false)
}

func setPaused(o *operation, paused bool) (bool, error) {
	request := &queuepb.SetPausedRequest{Primitive: o.ref, Paused: paused}
	return result(o, write[queuepb.SetPausedResponse](o, "SetPaused", request).WasPaused)
}

// Pop removes and returns ready messages, without acknowledgment. Options: [Count], [FromBack], [IfVersion].
func (q *Queue[V]) Pop(ctx context.Context, options ...Option) ([]V, error) {
	o := q.beginVersioned(ctx, options, optCount|optFromBack)
	request := &queuepb.PopRequest{Primitive: o.ref, Count: uint64(o.count), Back: o.has(optFromBack)}
	return result(o, decodeAll(o, q.codec, write[queuepb.PopResponse](o, "Pop", request).Values))
}

// Message is a received message of a queue. It is delivered again unless it is acknowledged within its [Visibility].
// After that, its methods return [ErrNotHeld].
type Message[V any] struct {
	Value V
	// Deliveries counts how often the message was delivered, including this time.
	Deliveries int
	Priority   int

	claim *claim
	wire  *queuepb.Message
}

const optReceive = optCount | optVisibility | optMaxDeliveries | optFromBack

func (o *operation) receiveRequest() *queuepb.ReceiveRequest {
	return &queuepb.ReceiveRequest{
		Primitive: o.ref, Count: uint64(o.count), VisibilityMs: millis(cmp.Or(o.visible, defaultMessageTimeout)),
		MaxDeliveries: uint32(o.maxDeliveries), Back: o.has(optFromBack),
	}
}

func (q *Queue[V]) arrivals(o *operation, messages []*queuepb.Message) []arrival {
	return convert(messages, func(m *queuepb.Message) arrival {
		c := newClaim(q, numberReceipt(m.Receipt), m.Deliveries)
		c.jobKey = jobKey{m.Record.GetId(), m.Record.GetPushedMs()}
		c.excused, c.traceParent = int(m.Record.GetExcused()), traceOf(m.Record.GetHeaders())
		return arrival{c, m.Receipt, func() any {
			return &Message[V]{decode(o, q.codec, m.Value), int(m.Deliveries), int(m.Priority), c, m}
		}}
	})
}

func (q *Queue[V]) source(o *operation, request *queuepb.ReceiveRequest) source {
	return source{
		inbox: q, timeout: duration(request.VisibilityMs),
		start: func(id, worker string, count uint64) *grouppb.ConsumeRequest {
			request.RequestId, request.Worker, request.Count = id, worker, count
			return &grouppb.ConsumeRequest{Source: &grouppb.ConsumeRequest_Queue{Queue: request}}
		},
		unpack: func(response *grouppb.ConsumeResponse) []arrival { return q.arrivals(o, response.Messages) },
	}
}

// Receive returns ready messages, or none. By default, it does not wait. If the context is done first, the client returns
// the messages that were on their way.
//
// Options: [Wait], [Count], [Visibility], [MaxDeliveries], [FromBack].
func (q *Queue[V]) Receive(ctx context.Context, options ...Option) ([]*Message[V], error) {
	o := q.beginWrite(ctx, options, optReceive|optWait)
	request, response := o.receiveRequest(), &queuepb.ReceiveResponse{}
	c := call{method: "Receive", request: request, response: response}
	received := func() []arrival { return q.arrivals(o, response.Messages) }
	return decodeArrivals[*Message[V]](o, q.source(o, request).receive(o, c, &request.RequestId, &request.MaxWaitMs, received))
}

// Consume delivers messages as they arrive. [Count] is the number of messages that the client holds at a time, including
// the one that the program processes. The client extends those that wait in it, and returns them at the end.
//
// Options: [Count], [Visibility], [MaxDeliveries], [FromBack].
func (q *Queue[V]) Consume(ctx context.Context, options ...Option) (*Subscription[*Message[V]], error) {
	o := q.beginWrite(ctx, options, optReceive)
	return typed[*Message[V]](q.source(o, o.receiveRequest()).consume(o))
}

// Work runs a function for each message, and extends the message meanwhile. It acknowledges the message after a success,
// and rejects it with a growing delay after an error or a panic, unless the function has settled it. The function can also
// return [Later] or [Never].
//
// The function's context is canceled if the message might be lost, at the time limit, and after the grace period. Its result
// then does not count. If it has finished its work anyway, it can call [Message.Ack] with [context.WithoutCancel].
// Work never starts a job while its own earlier call for that job runs.
//
// Work continues through outages. When ctx is done, it returns the messages that it has not started, gives the functions
// their grace period and their cleanup time, and returns nil. It stops in the same way after an error that cannot pass.
// A stop uses up no delivery.
//
// Options: [Concurrency], [Prefetch], [RetryDelay], [MaxRetryDelay], [GracePeriod], [TimeLimit], [CleanupTime], [WorkerName],
// [Visibility], [MaxDeliveries], [FromBack].
func (q *Queue[V]) Work(ctx context.Context, f func(context.Context, *Message[V]) error, options ...Option) error {
	o := q.beginPatient(ctx, options, optWork|optReceive&^optCount)
	if o.has(optVisibility) && (o.visible < 100*time.Millisecond || o.visible > day) {
		o.invalid("the option Visibility is %v: use 100ms to %v", o.visible, day)
	}
	return work(o, q.source(o, o.receiveRequest()), f)
}

// Receipt identifies this delivery. With it, any process can call [Queue.Ack], [Queue.Reject] and [Queue.Extend].
func (m *Message[V]) Receipt() uint64 { return m.claim.current().number }

// Ack removes the message from the queue.
func (m *Message[V]) Ack(ctx context.Context, options ...Option) error {
	return m.claim.acknowledge(ctx, options)
}

// Reject returns the message to the queue. Options: [Delay].
func (m *Message[V]) Reject(ctx context.Context, options ...Option) error {
	return m.claim.reject(ctx, options)
}

// Extend gives the message a new visibility timeout from now.
func (m *Message[V]) Extend(ctx context.Context, visibility time.Duration) error {
	return m.claim.extend(ctx, visibility, 0)
}

// Ack removes the messages with these receipts, and returns how many of them were still held.
func (q *Queue[V]) Ack(ctx context.Context, receipts []uint64, options ...Option) (int, error) {
	o := q.beginWrite(ctx, options, 0)
	return result(o, q.acknowledge(o, convert(receipts, numberReceipt)))
}

// Reject returns the messages with these receipts to the queue, and returns how many were still held. Options: [Delay].
func (q *Queue[V]) Reject(ctx context.Context, receipts []uint64, options ...Option) (int, error) {
	o := q.beginWrite(ctx, options, optDelay)
	return result(o, q.reject(o, convert(receipts, numberReceipt), rejection{delay: o.delay}))
}

// Extend gives the message with a receipt a new visibility timeout from now, or returns [ErrNotHeld].
func (q *Queue[V]) Extend(ctx context.Context, receipt uint64, visibility time.Duration) error {
	o := q.plain(ctx)
	q.extend(o, numberReceipt(receipt), visibility)
	return o.failure()
}

func numberReceipt(number uint64) receipt { return receipt{number: number} }

func receiptNumber(r receipt) uint64 { return r.number }

func (q *Queue[V]) acknowledge(o *operation, receipts []receipt) int {
	request := &queuepb.AcknowledgeRequest{Primitive: o.ref, Receipts: convert(receipts, receiptNumber)}
	return int(write[queuepb.AcknowledgeResponse](o, "Acknowledge", request).Acknowledged)
}

func (q *Queue[V]) reject(o *operation, receipts []receipt, r rejection) int {
	request := &queuepb.RejectRequest{
		Primitive: o.ref, Receipts: convert(receipts, receiptNumber),
		DelayMs: r.delay, Unstarted: r.unstarted, Excused: r.excused, Dead: r.dead, Error: r.text,
	}
	return int(write[queuepb.RejectResponse](o, "Reject", request).Rejected)
}

func (q *Queue[V]) extend(o *operation, r receipt, visibility time.Duration) receipt {
	request := &queuepb.ExtendRequest{Primitive: o.ref, Receipt: r.number, VisibilityMs: o.millis("the visibility", visibility)}
	write[queuepb.ExtendResponse](o, "Extend", request)
	return r
}

func (q *Queue[V]) withdraw(o *operation, requestID string, unseenAfter *uint64) uint64 {
	request := &queuepb.WithdrawRequest{Primitive: o.ref, RequestId: requestID, UnseenAfter: unseenAfter}
	return read[queuepb.WithdrawResponse](o, "Withdraw", request).Returned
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
