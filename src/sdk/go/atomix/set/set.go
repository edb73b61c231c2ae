// Package set has the set of the package atomix.
package set

import (
	"context"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/generic"
	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Set has distinct elements.
type Set[E any] interface {
	primitive.Primitive
	// Add adds an element, and reports whether it is new.
	Add(ctx context.Context, element E) (bool, error)
	// Contains reports whether an element exists.
	Contains(ctx context.Context, element E) (bool, error)
	// Remove removes an element, and reports whether it existed.
	Remove(ctx context.Context, element E) (bool, error)
	// Len returns the number of elements.
	Len(ctx context.Context) (int, error)
	// Clear removes all elements, partition by partition.
	Clear(ctx context.Context) error
	// Watch sends the changes: see [primitive.Primitive]. Those of one element are in order.
	Watch(ctx context.Context, events chan<- EventOf[E]) error
}

// EventType says what an event reports.
type EventType string

// The types of events. An element that expires counts as removed.
const (
	EventAdd    EventType = "add"
	EventRemove EventType = "remove"
)

// EventOf is a change of a set.
type EventOf[E any] struct {
	Type  EventType
	Value E
}

// Event is a change of a set of strings.
type Event = EventOf[string]

// WithElementType sets the encoding of the elements.
func WithElementType[E any](elementType generic.Type[E]) primitive.Option {
	return func(s *instance.Settings) { s.KeyType = elementType }
}

// Get opens a set. Options: [WithElementType].
func Get[E any](ctx context.Context, client primitive.Client, name string, options ...primitive.Option) (Set[E], error) {
	elements, err := instance.Codec[E]("WithElementType", instance.Apply(options).KeyType)
	if err != nil {
		return nil, err
	}
	i, handle, err := instance.Open(ctx, client, name, (*synod.Client).Set)
	if err != nil {
		return nil, err
	}
	return &set[E]{i, handle, elements}, nil
}

type set[E any] struct {
	*instance.Instance
	handle   *synod.Set
	elements synod.Codec[E]
}

// call runs a function with the encoded element.
func (s *set[E]) call(element E, f func(string) (bool, error)) (bool, error) {
	encoded, err := instance.EncodeKey(s.elements, element)
	if err != nil {
		return false, err
	}
	return f(encoded)
}

func (s *set[E]) Add(ctx context.Context, element E) (bool, error) {
	return s.call(element, func(element string) (bool, error) { return s.handle.Add(ctx, element) })
}

func (s *set[E]) Contains(ctx context.Context, element E) (bool, error) {
	return s.call(element, func(element string) (bool, error) { return s.handle.Contains(ctx, element) })
}

func (s *set[E]) Remove(ctx context.Context, element E) (bool, error) {
	return s.call(element, func(element string) (bool, error) { return s.handle.Remove(ctx, element) })
}

func (s *set[E]) Len(ctx context.Context) (int, error) { return s.handle.Len(ctx) }

func (s *set[E]) Clear(ctx context.Context) error {
	_, err := s.handle.Clear(ctx)
	return err
}

func (s *set[E]) Watch(ctx context.Context, events chan<- EventOf[E]) error {
	return instance.Watch(ctx, s.Instance, events, s.handle.Watch, func(e synod.SetEvent) (EventOf[E], error) {
		kind := EventRemove
		if e.Change == synod.Added {
			kind = EventAdd
		}
		element, err := s.elements.Decode([]byte(e.Element))
		return EventOf[E]{kind, element}, err
	})
}
