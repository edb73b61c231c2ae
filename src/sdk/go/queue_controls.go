package synod

import (
	"context"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/queuepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/streampb"
)

// QueueControls has the options of a queue that require feature level 5. 0 means no limit.
type QueueControls struct {
	// MaxRate limits the deliveries in each RatePeriod, to all workers together.
	MaxRate uint32
	// RatePeriod is up to 24 hours. 0 means 1 second.
	RatePeriod time.Duration
	// DeadMaxAge is the time after which a dead letter is removed.
	DeadMaxAge time.Duration
}

// ConfigureWith is like [Queue.Configure], and also replaces all controls.
func (q *Queue[V]) ConfigureWith(ctx context.Context, config QueueConfig, controls QueueControls) error {
	o := q.plain(ctx)
	wire := config.wire(o)
	periodMs, ageMs := o.millis("RatePeriod", controls.RatePeriod), o.millis("DeadMaxAge", controls.DeadMaxAge)
	wire.MaxRate, wire.RatePeriodMs, wire.DeadMaxAgeMs = &controls.MaxRate, &periodMs, &ageMs
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Queue{Queue: wire}})
}

// Controls returns the maximum rate of the queue, and the maximum age of its dead letters.
func (q *Queue[V]) Controls(ctx context.Context) (QueueControls, error) {
	options, err := q.options(ctx)
	wire := options.GetQueue()
	return QueueControls{wire.GetMaxRate(), duration(wire.GetRatePeriodMs()), duration(wire.GetDeadMaxAgeMs())}, err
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

// DeliveryCounts has how the deliveries of a queue or consumer have ended. Expired and Dead count messages.
type DeliveryCounts struct{ Succeeded, Failed, TimedOut, Expired, Dead uint64 }

func deliveryCounts(c *primitivepb.DeliveryCounts) DeliveryCounts {
	return DeliveryCounts{c.GetSucceeded(), c.GetFailed(), c.GetTimedOut(), c.GetExpired(), c.GetDead()}
}

// QueueActivity has whether a queue delivers, and how its deliveries have ended.
type QueueActivity struct {
	Paused bool
	// Suspects counts the ready messages that have timed out together with others, and are now delivered separately.
	Suspects int
	Outcomes DeliveryCounts
}

// Activity returns whether the queue is paused, and how its deliveries have ended.
func (q *Queue[V]) Activity(ctx context.Context) (QueueActivity, error) {
	o := q.plain(ctx)
	s := read[queuepb.LenResponse](o, "Len", &queuepb.LenRequest{Primitive: o.ref})
	return result(o, QueueActivity{s.Paused, int(s.Suspects), deliveryCounts(s.Outcomes)})
}

// Outcomes returns how the deliveries of the consumer have ended, or [ErrNotFound].
func (c *Consumer[V]) Outcomes(ctx context.Context) (DeliveryCounts, error) {
	o := c.stream.plain(ctx)
	request := &streampb.ListConsumersRequest{Primitive: o.ref}
	for more := true; more; {
		page := read[streampb.ListConsumersResponse](o, "ListConsumers", request)
		for _, found := range page.Consumers {
			if found.Name == c.name {
				return result(o, deliveryCounts(found.Outcomes))
			}
		}
		request.After, more = last(page.Consumers).GetName(), page.More
	}
	if err := o.failure(); err != nil {
		return DeliveryCounts{}, err
	}
	return DeliveryCounts{}, errorf(ErrNotFound, "consumer %q not found in stream %q", c.name, c.stream.Name())
}
