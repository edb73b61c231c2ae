package synod

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/streampb"
)

// Consumer is a named position in a stream. It delivers each message to one client at a time, until it is acknowledged.
type Consumer[V any] struct {
	stream *Stream[V]
	name   string
}

// Acknowledgment says which messages of a consumer must be acknowledged.
type Acknowledgment int

// The acknowledgment policies.
const (
	AckEach       Acknowledgment = iota // Each message.
	AckCumulative                       // An acknowledgment includes all earlier messages.
	AckNone                             // None. Messages can be lost when a client fails.
)

// Start is the first message of a new consumer.
type Start int

// The start positions.
const (
	StartFirst          Start = iota // The first stored message.
	StartNew                         // The next message that is published.
	StartLastPerSubject              // The last message of each subject.
	StartLast                        // The last message that matches.
)

// ConsumerConfig has the options of a consumer. Filters, Acknowledgment and the start cannot change.
type ConsumerConfig struct {
	// Filters select subjects. Empty selects all.
	Filters        []string
	Acknowledgment Acknowledgment
	// Set at most one of Start, StartSequence and StartTime.
	Start         Start
	StartSequence uint64
	StartTime     time.Time
	// AckWait is the time after which a message is delivered again. Defaults to 30 seconds.
	AckWait time.Duration
	// Backoff replaces AckWait with a time for each delivery. The last one repeats.
	Backoff []time.Duration
	// MaxDeliveries limits the deliveries of a message. 0 means no limit.
	MaxDeliveries uint32
	// MaxPending limits the messages that are not acknowledged. Defaults to 1,000.
	MaxPending uint32
	// ExpiresAfter deletes the consumer after this time without use. 0 keeps it.
	ExpiresAfter time.Duration
}

func (c ConsumerConfig) wire(o *operation) *streampb.ConsumerOptions {
	w := &streampb.ConsumerOptions{
		Filters: c.Filters, Acknowledgment: streampb.Acknowledgment(c.Acknowledgment),
		AcknowledgmentWaitMs: o.millis("AckWait", c.AckWait), MaxDeliveries: c.MaxDeliveries, MaxPending: c.MaxPending,
		BackoffMs: convert(c.Backoff, func(d time.Duration) uint64 { return o.millis("Backoff", d) }),
	}
	if c.ExpiresAfter != 0 {
		w.InactiveMs = pointer(o.millis("ExpiresAfter", c.ExpiresAfter))
	}
	starts := 0
	if c.Start != StartFirst {
		w.Start, starts = &streampb.ConsumerOptions_StartAt{StartAt: streampb.Start(c.Start)}, starts+1
	}
	if c.StartSequence != 0 {
		w.Start, starts = &streampb.ConsumerOptions_StartSequence{StartSequence: c.StartSequence}, starts+1
	}
	if !c.StartTime.IsZero() {
		w.Start, starts = &streampb.ConsumerOptions_StartTimeMs{StartTimeMs: uint64(max(c.StartTime.UnixMilli(), 0))}, starts+1
	}
	if starts > 1 {
		o.invalid("the consumer has several starts: set only one of Start, StartSequence and StartTime")
	}
	return w
}

// Consumer returns an existing consumer. If there is none, its calls return [ErrNotFound].
func (s *Stream[V]) Consumer(name string) *Consumer[V] { return &Consumer[V]{s, name} }

// CreateConsumer creates a consumer, or changes the options of an existing one.
func (s *Stream[V]) CreateConsumer(ctx context.Context, name string, config ConsumerConfig) (*Consumer[V], error) {
	o := s.plain(ctx)
	request := &streampb.CreateConsumerRequest{Primitive: o.ref, Name: name, Options: config.wire(o)}
	if write[streampb.CreateConsumerResponse](o, "CreateConsumer", request); o.err != nil {
		return nil, o.err
	}
	return s.Consumer(name), nil
}

// ConsumerInfo is the state of a consumer.
type ConsumerInfo struct {
	Name   string
	Config ConsumerConfig
	// NextSequence follows all messages that were delivered or do not match.
	NextSequence uint64
	// Pending counts the messages that are not acknowledged, and Waiting the requests that wait for one.
	Pending, Waiting int
}

// Consumers lists the consumers in the order of their names.
func (s *Stream[V]) Consumers(ctx context.Context) iter.Seq2[ConsumerInfo, error] {
	page := func(o *operation, after string) ([]*streampb.Consumer, string, bool) {
		request := &streampb.ListConsumersRequest{Primitive: o.ref, After: after}
		response := read[streampb.ListConsumersResponse](o, "ListConsumers", request)
		return response.Consumers, last(response.Consumers).GetName(), response.More
	}
	return listing(s.plain(ctx), paged("", page), func(_ *operation, c *streampb.Consumer) ConsumerInfo {
		w := c.Options
		config := ConsumerConfig{
			Filters: w.GetFilters(), Acknowledgment: Acknowledgment(w.GetAcknowledgment()), Start: Start(w.GetStartAt()),
			StartSequence: w.GetStartSequence(), AckWait: duration(w.GetAcknowledgmentWaitMs()),
			Backoff: convert(w.GetBackoffMs(), duration), MaxDeliveries: w.GetMaxDeliveries(), MaxPending: w.GetMaxPending(),
			ExpiresAfter: duration(w.GetInactiveMs()),
		}
		if w.GetStartTimeMs() != 0 {
			config.StartTime = time.UnixMilli(int64(w.GetStartTimeMs()))
		}
		return ConsumerInfo{c.Name, config, c.NextSequence, int(c.Pending), int(c.Waiting)}
	})
}

// Name returns the name of the consumer.
func (c *Consumer[V]) Name() string { return c.name }

// Info returns the state of the consumer, or [ErrNotFound].
func (c *Consumer[V]) Info(ctx context.Context) (ConsumerInfo, error) {
	for info, err := range c.stream.Consumers(ctx) {
		if err != nil || info.Name == c.name {
			return info, err
		}
	}
	return ConsumerInfo{}, errorf(ErrNotFound, "consumer %q not found in stream %q", c.name, c.stream.Name())
}

// Delete deletes the consumer. It succeeds if the consumer does not exist.
func (c *Consumer[V]) Delete(ctx context.Context) error {
	o := c.stream.plain(ctx)
	write[streampb.DeleteConsumerResponse](o, "DeleteConsumer", &streampb.DeleteConsumerRequest{Primitive: o.ref, Name: c.name})
	return o.failure()
}

// Fetch returns the next messages, or none. By default, it does not wait. Options: [Wait], [Count].
func (c *Consumer[V]) Fetch(ctx context.Context, options ...Option) ([]*Delivery[V], error) {
	o := c.stream.beginWrite(ctx, options, optWait|optCount)
	request := &streampb.FetchRequest{Primitive: o.ref, Consumer: c.name, Count: uint64(o.count)}
	response := send[streampb.FetchResponse](o, o.receiveCall("Fetch", request, &request.RequestId, &request.MaxWaitMs))
	return result(o, decodeEach(o, response.Deliveries, c.delivered(o)))
}

// Consume delivers messages as they arrive, as [Queue.Consume] does. If the consumer does not exist, the subscription
// ends with [ErrNotFound]. Options: [Count].
func (c *Consumer[V]) Consume(ctx context.Context, options ...Option) (*Subscription[*Delivery[V]], error) {
	o := c.stream.beginWrite(ctx, options, optCount)
	request := &streampb.FetchRequest{Primitive: o.ref, Consumer: c.name, Count: o.responseCount()}
	start := &grouppb.ConsumeRequest{Source: &grouppb.ConsumeRequest_Stream{Stream: request}}
	return consume(o, start, (*grouppb.ConsumeResponse).GetDeliveries, c.delivered(o))
}

func (c *Consumer[V]) delivered(o *operation) func(*streampb.Delivery) *Delivery[V] {
	return func(d *streampb.Delivery) *Delivery[V] {
		return &Delivery[V]{StreamMessage: c.stream.message(o, d.Message), Deliveries: int(d.Deliveries), consumer: c, receipt: d.Receipt}
	}
}

// Delivery is a message that a consumer has delivered. After it was delivered again, its methods return [ErrNotHeld].
// With [AckNone], they do nothing.
type Delivery[V any] struct {
	StreamMessage[V]
	// Deliveries counts how often the message was delivered, including this time.
	Deliveries int

	consumer *Consumer[V]
	mu       sync.Mutex // Extend replaces the receipt.
	receipt  []byte
}

// settle sends the receipt. f reports whether the group has accepted it.
func (d *Delivery[V]) settle(ctx context.Context, options []Option, allowed flags, f func(*operation, [][]byte) bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := d.consumer.stream.beginWrite(ctx, options, allowed)
	return o.settled(len(d.receipt) == 0 || f(o, [][]byte{d.receipt}))
}

// Ack ends the delivery of the message.
func (d *Delivery[V]) Ack(ctx context.Context, options ...Option) error {
	return d.acknowledge(ctx, false, options)
}

// Fail ends the delivery of a message that cannot be processed. A [Failed] event names it.
func (d *Delivery[V]) Fail(ctx context.Context, options ...Option) error {
	return d.acknowledge(ctx, true, options)
}

func (d *Delivery[V]) acknowledge(ctx context.Context, failed bool, options []Option) error {
	return d.settle(ctx, options, 0, func(o *operation, receipts [][]byte) bool {
		request := &streampb.AcknowledgeRequest{Primitive: o.ref, Consumer: d.consumer.name, Receipts: receipts, Failed: failed}
		return write[streampb.AcknowledgeResponse](o, "Acknowledge", request).Acknowledged > 0
	})
}

// Reject lets the message be delivered again. Options: [Delay].
func (d *Delivery[V]) Reject(ctx context.Context, options ...Option) error {
	return d.settle(ctx, options, optDelay, func(o *operation, receipts [][]byte) bool {
		request := &streampb.RejectRequest{Primitive: o.ref, Consumer: d.consumer.name, Receipts: receipts, DelayMs: o.delay}
		return write[streampb.RejectResponse](o, "Reject", request).Rejected > 0
	})
}

// Extend restarts the time until the message is delivered again.
func (d *Delivery[V]) Extend(ctx context.Context) error {
	return d.settle(ctx, nil, 0, func(o *operation, receipts [][]byte) bool {
		request := &streampb.ExtendRequest{Primitive: o.ref, Consumer: d.consumer.name, Receipts: receipts}
		receipt := first(write[streampb.ExtendResponse](o, "Extend", request).Receipts)
		if len(receipt) > 0 {
			d.receipt = receipt
		}
		return len(receipt) > 0
	})
}
