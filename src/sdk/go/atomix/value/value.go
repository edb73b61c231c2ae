// Package value has the value of the package atomix.
package value

import (
	"context"
	"errors"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/generic"
	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Value is one value with a timestamp.
type Value[V any] interface {
	primitive.Primitive
	// Get reads the value. If there is none, it returns the zero value and the timestamp 0.
	Get(ctx context.Context) (V, primitive.Timestamp, error)
	// Set replaces the value, and returns its new timestamp.
	Set(ctx context.Context, value V, options ...Option) (primitive.Timestamp, error)
	// Watch sends the changes: see [primitive.Primitive].
	Watch(ctx context.Context, events chan<- EventOf[V]) error
}

// EventType says what an event reports.
type EventType string

// EventUpdate is the type of all events.
const EventUpdate EventType = "update"

// EventOf is a change of a value. It has what Get returns after that change.
type EventOf[V any] struct {
	Type      EventType
	Value     V
	Timestamp primitive.Timestamp
}

// Event is a change of a value that is a string.
type Event = EventOf[string]

// Option modifies a write. Those of the package synod apply, too, such as [synod.TTL].
type Option = synod.Option

// IfTimestamp makes a write fail with [synod.ErrConflict] if the value has another timestamp.
func IfTimestamp(timestamp primitive.Timestamp) Option { return synod.IfVersion(uint64(timestamp)) }

// WithType sets the encoding of the value.
func WithType[V any](valueType generic.Type[V]) primitive.Option {
	return func(s *instance.Settings) { s.ValueType = valueType }
}

// Get opens a value. Options: [WithType].
func Get[V any](ctx context.Context, client primitive.Client, name string, options ...primitive.Option) (Value[V], error) {
	codec, err := instance.Codec[V]("WithType", instance.Apply(options).ValueType)
	if err != nil {
		return nil, err
	}
	i, handle, err := instance.Open(ctx, client, name, func(c *synod.Client, name string) *synod.Value[V] {
		return synod.ValueOf(c, name, codec)
	})
	if err != nil {
		return nil, err
	}
	return &typedValue[V]{i, handle}, nil
}

type typedValue[V any] struct {
	*instance.Instance
	handle *synod.Value[V]
}

func (v *typedValue[V]) Get(ctx context.Context) (V, primitive.Timestamp, error) {
	current, err := v.handle.Get(ctx)
	if errors.Is(err, synod.ErrNotFound) {
		err = nil
	}
	return current.Value, primitive.Timestamp(current.Version), err
}

func (v *typedValue[V]) Set(ctx context.Context, value V, options ...Option) (primitive.Timestamp, error) {
	version, err := v.handle.Set(ctx, value, options...)
	return primitive.Timestamp(version), err
}

func (v *typedValue[V]) Watch(ctx context.Context, events chan<- EventOf[V]) error {
	return instance.Watch(ctx, v.Instance, events, v.handle.Watch, func(e synod.ValueEvent[V]) (EventOf[V], error) {
		return EventOf[V]{EventUpdate, e.Value, primitive.Timestamp(e.Version)}, nil
	})
}
