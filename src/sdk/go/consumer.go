package synod

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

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
		w.InactiveMs = new(o.millis("ExpiresAfter", c.ExpiresAfter))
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
	Outcomes         DeliveryCounts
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
		return ConsumerInfo{c.Name, config, c.NextSequence, int(c.Pending), int(c.Waiting), deliveryCounts(c.Outcomes)}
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

// timeout returns the shortest time for which a message stays with a client.
func (c ConsumerConfig) timeout() time.Duration {
	if len(c.Backoff) > 0 {
		return slices.Min(c.Backoff)
	}
	return cmp.Or(c.AckWait, defaultMessageTimeout)
}

// Backlog counts the messages that the consumer has not delivered yet.
func (c *Consumer[V]) Backlog(ctx context.Context) (int, error) {
	o, count := c.stream.plain(ctx), 0
	for request := (&streampb.BacklogRequest{Primitive: o.ref, Consumer: c.name}); ; {
		response := read[streampb.BacklogResponse](o, "Backlog", request)
		if count, request.Sequence = count+int(response.Messages), response.NextSequence; request.Sequence == 0 {
			return result(o, count)
		}
	}
}

// PendingMessage is a message that a consumer has delivered, and that is not acknowledged. Its fields are as in [JobInfo].
type PendingMessage struct {
	Sequence            uint64
	Subject             string
	State               JobState
	Deliveries, Excused int
	Age, DueIn          time.Duration
	Worker, LastError   string
}

// Pending lists the messages that are not acknowledged, in the order in which they are due. A message that is extended
// meanwhile can appear twice. Options: [Limit].
func (c *Consumer[V]) Pending(ctx context.Context, options ...Option) iter.Seq2[PendingMessage, error] {
	page := func(o *operation, after []byte) ([]*streampb.PendingMessage, []byte, bool) {
		request := &streampb.ListPendingRequest{Primitive: o.ref, Consumer: c.name, After: after, Limit: o.pageLimit()}
		response := read[streampb.ListPendingResponse](o, "ListPending", request)
		return response.Messages, response.Next, len(response.Next) > 0
	}
	return listing(c.stream.begin(ctx, options, optLimit), paged(nil, page), func(_ *operation, m *streampb.PendingMessage) PendingMessage {
		return PendingMessage{
			m.Sequence, m.Subject, nameOf(jobStates, m.State), int(m.Deliveries), int(m.Excused),
			duration(m.GetAgeMs()), duration(m.GetDueInMs()), m.Worker, m.LastError,
		}
	})
}

// FailedMessage is a message that a consumer no longer delivers: it was delivered too often, or [Delivery.Fail] was called.
type FailedMessage[V any] struct {
	StreamMessage[V]
	Deliveries int
	LastError  string
	Failure    DeliveryFailure
}

// Failed lists the failed messages that the stream still has. Options: [Limit].
func (c *Consumer[V]) Failed(ctx context.Context, options ...Option) iter.Seq2[FailedMessage[V], error] {
	page := func(o *operation, sequence uint64) ([]*streampb.Delivery, uint64, bool) {
		request := &streampb.ListFailedRequest{Primitive: o.ref, Consumer: c.name, Sequence: sequence}
		response := read[streampb.ListFailedResponse](o, "ListFailed", request)
		return response.Messages, response.NextSequence, response.NextSequence != 0
	}
	return listing(c.stream.begin(ctx, options, optLimit), paged(0, page), func(o *operation, d *streampb.Delivery) FailedMessage[V] {
		return FailedMessage[V]{c.stream.message(o, d.Message), int(d.Deliveries), d.LastError, deliveryFailure(d.Failure)}
	})
}

// Redrive lets the consumer deliver a failed message again, and reports whether the message had failed.
func (c *Consumer[V]) Redrive(ctx context.Context, sequence uint64, options ...Option) (bool, error) {
	return c.redrive(ctx, sequence, false, options)
}

// Discard treats a failed message as acknowledged, and reports whether the message had failed.
func (c *Consumer[V]) Discard(ctx context.Context, sequence uint64, options ...Option) (bool, error) {
	return c.redrive(ctx, sequence, true, options)
}

func (c *Consumer[V]) redrive(ctx context.Context, sequence uint64, discard bool, options []Option) (bool, error) {
	o := c.stream.beginWrite(ctx, options, 0)
	request := &streampb.RedriveRequest{Primitive: o.ref, Consumer: c.name, Sequence: sequence, Discard: discard}
	return result(o, write[streampb.RedriveResponse](o, "Redrive", request).Found)
}
