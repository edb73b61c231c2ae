package synod

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/streampb"
)

// Delivery is a message that a consumer has delivered. After it was delivered again, its methods return [ErrNotHeld].
// With [AckNone], they do nothing.
type Delivery[V any] struct {
	StreamMessage[V]
	// Deliveries counts how often the message was delivered, including this time.
	Deliveries int

	consumer *Consumer[V]
	claim    *claim
	wire     *streampb.Delivery
}

func (c *Consumer[V]) arrivals(o *operation, deliveries []*streampb.Delivery) []arrival {
	return convert(deliveries, func(d *streampb.Delivery) arrival {
		held := newClaim(c, bytesReceipt(d.Receipt), d.Deliveries)
		held.jobKey = jobKey{strconv.FormatUint(d.Message.GetSequence(), 10), d.Message.GetTimeMs()}
		held.excused, held.traceParent = int(d.Excused), traceOf(d.Message.GetHeaders())
		return arrival{held, d.Index, func() any { return &Delivery[V]{c.stream.message(o, d.Message), int(d.Deliveries), c, held, d} }}
	})
}

func (c *Consumer[V]) source(o *operation, config ConsumerConfig) source {
	return source{
		inbox: c, timeout: config.timeout(), backoff: config.Backoff,
		start: func(id, worker string, count uint64) *grouppb.ConsumeRequest {
			request := &streampb.FetchRequest{Primitive: o.ref, RequestId: id, Consumer: c.name, Count: count, Worker: worker}
			return &grouppb.ConsumeRequest{Source: &grouppb.ConsumeRequest_Stream{Stream: request}}
		},
		unpack: func(response *grouppb.ConsumeResponse) []arrival { return c.arrivals(o, response.Deliveries) },
	}
}

// Fetch returns the next messages, or none, as [Queue.Receive] does. By default, it does not wait. Options: [Wait], [Count].
func (c *Consumer[V]) Fetch(ctx context.Context, options ...Option) ([]*Delivery[V], error) {
	o := c.stream.beginWrite(ctx, options, optWait|optCount)
	request, response := &streampb.FetchRequest{Primitive: o.ref, Consumer: c.name, Count: uint64(o.count)}, &streampb.FetchResponse{}
	fetch := call{method: "Fetch", request: request, response: response}
	received := func() []arrival { return c.arrivals(o, response.Deliveries) }
	arrivals := c.source(o, ConsumerConfig{}).receive(o, fetch, &request.RequestId, &request.MaxWaitMs, received)
	return decodeArrivals[*Delivery[V]](o, arrivals)
}

// Consume delivers messages as they arrive, as [Queue.Consume] does. If the consumer does not exist, the subscription
// ends with [ErrNotFound]. Options: [Count].
func (c *Consumer[V]) Consume(ctx context.Context, options ...Option) (*Subscription[*Delivery[V]], error) {
	o := c.stream.beginWrite(ctx, options, optCount)
	if o.err != nil {
		return nil, o.err
	}
	info, err := c.Info(unobserved(ctx))
	if err != nil && !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	return typed[*Delivery[V]](c.source(o, info.Config).consume(o))
}

// Work runs a function for each message, as [Queue.Work] does. The consumer must have [AckEach].
//
// Options: [Concurrency], [Prefetch], [RetryDelay], [MaxRetryDelay], [GracePeriod], [TimeLimit], [CleanupTime], [WorkerName].
func (c *Consumer[V]) Work(ctx context.Context, f func(context.Context, *Delivery[V]) error, options ...Option) error {
	o := c.stream.beginPatient(ctx, options, optWork)
	if o.err != nil {
		return unlessStopped(ctx, o.err)
	}
	patient, cancel := context.WithTimeout(unobserved(ctx), forever)
	defer cancel()
	info, err := c.Info(patient)
	if err != nil {
		return unlessStopped(ctx, err)
	}
	if info.Config.Acknowledgment != AckEach {
		o.invalid("consumer %q does not acknowledge each message: create a consumer with AckEach for the worker", c.name)
	}
	return work(o, c.source(o, info.Config), f)
}

// Receipt identifies this delivery, until the next Extend. With it, any process can call [Consumer.Ack], [Consumer.Fail],
// [Consumer.Reject] and [Consumer.Extend]. It waits for an extension in flight.
func (d *Delivery[V]) Receipt() []byte { return d.claim.current().bytes }

// Ack ends the delivery of the message.
func (d *Delivery[V]) Ack(ctx context.Context, options ...Option) error {
	return d.claim.acknowledge(ctx, options)
}

// Fail ends the delivery of a message that cannot be processed. A [Failed] event names it.
func (d *Delivery[V]) Fail(ctx context.Context, options ...Option) error {
	return d.claim.settle(ctx, options, 0, func(o *operation, receipts []receipt) int { return d.consumer.end(o, receipts, true, "") })
}

// Reject lets the message be delivered again. Options: [Delay].
func (d *Delivery[V]) Reject(ctx context.Context, options ...Option) error {
	return d.claim.reject(ctx, options)
}

// Extend restarts the time until the message is delivered again.
func (d *Delivery[V]) Extend(ctx context.Context) error { return d.claim.extend(ctx, 0, 0) }

// Ack ends the deliveries with these receipts, and returns how many of them were still held.
func (c *Consumer[V]) Ack(ctx context.Context, receipts [][]byte, options ...Option) (int, error) {
	o := c.stream.beginWrite(ctx, options, 0)
	return result(o, c.acknowledge(o, convert(receipts, bytesReceipt)))
}

// Fail is like Ack for messages that cannot be processed.
func (c *Consumer[V]) Fail(ctx context.Context, receipts [][]byte, options ...Option) (int, error) {
	o := c.stream.beginWrite(ctx, options, 0)
	return result(o, c.end(o, convert(receipts, bytesReceipt), true, ""))
}

// Reject lets the messages with these receipts be delivered again, and returns how many were still held. Options: [Delay].
func (c *Consumer[V]) Reject(ctx context.Context, receipts [][]byte, options ...Option) (int, error) {
	o := c.stream.beginWrite(ctx, options, optDelay)
	return result(o, c.reject(o, convert(receipts, bytesReceipt), rejection{delay: o.delay}))
}

// Extend restarts the time of the message with a receipt. It returns the receipt that replaces it, or [ErrNotHeld].
func (c *Consumer[V]) Extend(ctx context.Context, receipt []byte) ([]byte, error) {
	o := c.stream.plain(ctx)
	return result(o, c.extend(o, bytesReceipt(receipt), 0).bytes)
}

func bytesReceipt(bytes []byte) receipt { return receipt{bytes: bytes} }

func receiptBytes(r receipt) []byte { return r.bytes }

func (c *Consumer[V]) base() *handle { return &c.stream.handle }

func (c *Consumer[V]) acknowledge(o *operation, receipts []receipt) int {
	return c.end(o, receipts, false, "")
}

func (c *Consumer[V]) end(o *operation, receipts []receipt, failed bool, text string) int {
	request := &streampb.AcknowledgeRequest{
		Primitive: o.ref, Consumer: c.name, Receipts: convert(receipts, receiptBytes), Failed: failed, Error: text,
	}
	return int(write[streampb.AcknowledgeResponse](o, "Acknowledge", request).Acknowledged)
}

func (c *Consumer[V]) reject(o *operation, receipts []receipt, r rejection) int {
	if r.dead {
		return c.end(o, receipts, true, r.text)
	}
	return int(write[streampb.RejectResponse](o, "Reject", &streampb.RejectRequest{
		Primitive: o.ref, Consumer: c.name, Receipts: convert(receipts, receiptBytes),
		DelayMs: r.delay, Unstarted: r.unstarted, Excused: r.excused, Error: r.text,
	}).Rejected)
}

func (c *Consumer[V]) extend(o *operation, r receipt, _ time.Duration) receipt {
	request := &streampb.ExtendRequest{Primitive: o.ref, Consumer: c.name, Receipts: [][]byte{r.bytes}}
	next := bytesReceipt(first(write[streampb.ExtendResponse](o, "Extend", request).Receipts))
	if next.empty() {
		o.messageIsGone()
	}
	return next
}

func (c *Consumer[V]) withdraw(o *operation, requestID string, unseenAfter *uint64) uint64 {
	request := &streampb.WithdrawRequest{Primitive: o.ref, RequestId: requestID}
	if unseenAfter != nil {
		request.UnseenAfter, request.Consumer = unseenAfter, c.name
	}
	return read[streampb.WithdrawResponse](o, "Withdraw", request).Returned
}
