package synod

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/counterpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Counter is a 64-bit signed integer, initially 0. An overflow fails with ErrInvalid, and the value stays.
type Counter struct{ expiring }

// Counter returns the counter with a name.
func (c *Client) Counter(name string) *Counter {
	return &Counter{expiring{c.handle(typespb.Kind_KIND_COUNTER, "counter.v1.Counter", name)}}
}

// Configure creates the counter, or replaces its options.
func (c *Counter) Configure(ctx context.Context, config TTLConfig) error {
	o := c.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Counter{Counter: config.wire(o)}})
}

// Config returns the options of the counter.
func (c *Counter) Config(ctx context.Context) (TTLConfig, error) {
	options, err := c.options(ctx)
	return TTLConfig{duration(options.GetCounter().GetDefaultTtlMs())}, err
}

// Get returns the value.
func (c *Counter) Get(ctx context.Context) (int64, error) {
	o := c.plain(ctx)
	return result(o, read[counterpb.GetResponse](o, "Get", &counterpb.GetRequest{Primitive: o.ref}).Value)
}

// Set sets the value, and returns the previous one.
func (c *Counter) Set(ctx context.Context, value int64, options ...Option) (int64, error) {
	o := c.beginWrite(ctx, options, 0)
	return result(o, write[counterpb.SetResponse](o, "Set", &counterpb.SetRequest{Primitive: o.ref, Value: value}).Previous)
}

// CompareAndSet sets the value if it is the expected one, and returns [ErrConflict] otherwise.
func (c *Counter) CompareAndSet(ctx context.Context, expected, value int64, options ...Option) error {
	o := c.beginWrite(ctx, options, 0)
	write[counterpb.UpdateResponse](o, "Update", &counterpb.UpdateRequest{Primitive: o.ref, Expected: expected, Value: value})
	return o.failure()
}

// Increment adds delta, which can be negative, and returns the new value.
func (c *Counter) Increment(ctx context.Context, delta int64, options ...Option) (int64, error) {
	o := c.beginWrite(ctx, options, 0)
	request := &counterpb.IncrementRequest{Primitive: o.ref, Delta: delta}
	return result(o, write[counterpb.IncrementResponse](o, "Increment", request).Value)
}

// Decrement subtracts delta, which can be negative, and returns the new value.
func (c *Counter) Decrement(ctx context.Context, delta int64, options ...Option) (int64, error) {
	o := c.beginWrite(ctx, options, 0)
	request := &counterpb.DecrementRequest{Primitive: o.ref, Delta: delta}
	return result(o, write[counterpb.DecrementResponse](o, "Decrement", request).Value)
}

// CounterEvent is a change of a counter.
type CounterEvent struct{ Value, Previous int64 }

// Watch delivers the changes from now on. Options: [After].
func (c *Counter) Watch(ctx context.Context, options ...Option) (*Watcher[CounterEvent], error) {
	return watch(c.begin(ctx, options, optAfter), func(event *commandpb.Event) CounterEvent {
		return CounterEvent{event.GetCounter().GetValue(), event.GetCounter().GetPrevious()}
	})
}
