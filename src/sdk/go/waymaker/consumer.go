package waymaker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"sync/atomic"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// DeliverPolicy is the first message of a new consumer.
type DeliverPolicy int

// The delivery policies.
const (
	DeliverAll DeliverPolicy = iota
	DeliverNew
	DeliverLastPerSubject
	DeliverLast
	DeliverByStartSequence // From StartSequence on.
	DeliverByStartTime     // From StartTime on.
)

// AckPolicy says which messages must be acknowledged.
type AckPolicy = synod.Acknowledgment

// The acknowledgment policies.
const (
	AckExplicit = synod.AckEach
	AckAll      = synod.AckCumulative
	AckNone     = synod.AckNone
)

// ConsumerConfig describes a consumer.
type ConsumerConfig struct {
	// DurableName is optional. Without it, the consumer is deleted after 5 minutes without use.
	DurableName   string
	DeliverPolicy DeliverPolicy
	StartSequence uint64
	StartTime     time.Time
	// FilterSubject selects subjects. Empty selects all.
	FilterSubject string
	AckPolicy     AckPolicy
	// AckWait is the time after which a message is delivered again. Defaults to 30 seconds.
	AckWait time.Duration
	// MaxDeliver limits the deliveries of a message. 0 or less means no limit.
	MaxDeliver int
	// MaxAckPending limits the messages that are not acknowledged. Defaults to 1,000.
	MaxAckPending int
}

// Consumer is a position in a stream. Messages pushes its messages, and Fetch pulls them.
type Consumer struct{ consumer *synod.Consumer[[]byte] }

// CreateConsumer creates a consumer, or changes the limits of an existing one.
func (s *Stream) CreateConsumer(ctx context.Context, c ConsumerConfig) (*Consumer, error) {
	count := func(n int) uint32 { return uint32(min(max(n, 0), math.MaxInt32)) }
	config := synod.ConsumerConfig{
		Acknowledgment: c.AckPolicy, AckWait: c.AckWait, MaxDeliveries: count(c.MaxDeliver), MaxPending: count(c.MaxAckPending),
	}
	switch c.DeliverPolicy {
	case DeliverByStartSequence:
		config.StartSequence = c.StartSequence
	case DeliverByStartTime:
		config.StartTime = c.StartTime
	default:
		config.Start = synod.Start(c.DeliverPolicy)
	}
	if c.FilterSubject != "" {
		config.Filters = []string{c.FilterSubject}
	}
	if c.DurableName == "" {
		config.ExpiresAfter = 5 * time.Minute
	}
	consumer, err := s.stream.CreateConsumer(ctx, cmp.Or(c.DurableName, rand.Text()), config)
	if err != nil {
		return nil, wrap(err)
	}
	return &Consumer{consumer}, nil
}

// GetConsumer returns an existing consumer, or the code "not_found".
func (s *Stream) GetConsumer(ctx context.Context, name string) (*Consumer, error) {
	consumer := s.stream.Consumer(name)
	if _, err := consumer.Info(ctx); err != nil {
		return nil, wrap(err)
	}
	return &Consumer{consumer}, nil
}

// GetOrCreateConsumer returns a consumer, and creates it if there is none.
func (s *Stream) GetOrCreateConsumer(ctx context.Context, config ConsumerConfig) (*Consumer, error) {
	consumer, err := s.GetConsumer(ctx, config.DurableName)
	if errors.Is(err, synod.ErrNotFound) {
		return s.CreateConsumer(ctx, config)
	}
	return consumer, err
}

// DeleteConsumer deletes a consumer.
func (s *Stream) DeleteConsumer(ctx context.Context, name string) error {
	return wrap(s.stream.Consumer(name).Delete(ctx))
}

// Message is a delivered message. Its methods do nothing after it was acknowledged or delivered again.
type Message struct {
	Subject   string
	Payload   []byte
	Headers   []Header
	Sequence  uint64
	Timestamp time.Time
	// Deliveries counts how often the message was delivered, including this time.
	Deliveries int
	delivery   *synod.Delivery[[]byte]
}

func message(d *synod.Delivery[[]byte]) *Message {
	return &Message{d.Subject, d.Value, d.Headers, d.Sequence, d.Time, d.Deliveries, d}
}

// Ack ends the delivery of the message.
func (m *Message) Ack(ctx context.Context) error {
	return ignore(synod.ErrNotHeld, m.delivery.Ack(ctx))
}

// Nak lets the message be delivered again.
func (m *Message) Nak(ctx context.Context) error {
	return ignore(synod.ErrNotHeld, m.delivery.Reject(ctx))
}

// NakWithDelay is like Nak, after a time.
func (m *Message) NakWithDelay(ctx context.Context, delay time.Duration) error {
	return ignore(synod.ErrNotHeld, m.delivery.Reject(ctx, synod.Delay(delay)))
}

// InProgress restarts the time until the message is delivered again.
func (m *Message) InProgress(ctx context.Context) error {
	return ignore(synod.ErrNotHeld, m.delivery.Extend(ctx))
}

// Term ends the delivery of a message that cannot be processed.
func (m *Message) Term(ctx context.Context) error {
	return ignore(synod.ErrNotHeld, m.delivery.Fail(ctx))
}

// Fetch pulls up to a number of messages. If there are none, it waits up to maxWait.
func (c *Consumer) Fetch(ctx context.Context, batch int, maxWait time.Duration) ([]*Message, error) {
	deliveries, err := c.consumer.Fetch(ctx, synod.Count(batch), synod.Wait(maxWait))
	return convert(deliveries, message), wrap(err)
}

// Messages has the messages that the group pushes.
type Messages struct {
	subscription *synod.Subscription[*synod.Delivery[[]byte]]
	stopped      atomic.Bool
}

// Messages delivers messages as they arrive, until the context is done. It continues across lost connections.
func (c *Consumer) Messages(ctx context.Context) (*Messages, error) {
	subscription, err := c.consumer.Consume(ctx)
	if err != nil {
		return nil, wrap(err)
	}
	return &Messages{subscription: subscription}, nil
}

// Next waits for the next message. After Stop, it returns nil without an error.
func (m *Messages) Next() (*Message, error) {
	delivery, err := m.subscription.Next()
	if err == nil {
		return message(delivery), nil
	}
	if m.stopped.Load() {
		return nil, nil
	}
	return nil, wrap(err)
}

// Stop ends the delivery.
func (m *Messages) Stop() {
	m.stopped.Store(true)
	m.subscription.Close()
}
