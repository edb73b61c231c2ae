// Package _map has the map of the package atomix.
package _map

import (
	"cmp"
	"context"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/generic"
	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Map has keys with versioned values. A call that needs an entry returns [synod.ErrNotFound] if there is none.
type Map[K, V any] interface {
	primitive.Primitive
	// Get reads an entry.
	Get(ctx context.Context, key K) (*Entry[K, V], error)
	// Put creates or replaces an entry, and returns the new one.
	Put(ctx context.Context, key K, value V, options ...Option) (*Entry[K, V], error)
	// Insert creates an entry, or returns [synod.ErrAlreadyExists].
	Insert(ctx context.Context, key K, value V, options ...Option) (*Entry[K, V], error)
	// Update replaces an entry, and returns the new one.
	Update(ctx context.Context, key K, value V, options ...Option) (*Entry[K, V], error)
	// Remove removes an entry, and returns it.
	Remove(ctx context.Context, key K, options ...Option) (*Entry[K, V], error)
	// Len returns the number of entries.
	Len(ctx context.Context) (int, error)
	// Clear removes all entries, partition by partition.
	Clear(ctx context.Context) error
	// Watch sends the changes: see [primitive.Primitive]. Those of one key are in order.
	Watch(ctx context.Context, events chan<- Event[K, V]) error
}

// Entry is a key with its value.
type Entry[K, V any] struct {
	Key       K
	Value     V
	Timestamp primitive.Timestamp
	// Version is the same number as Timestamp.
	Version int64
}

// KeyValue is another name for [Entry].
type KeyValue[K, V any] = Entry[K, V]

func entry[K, V any](key K, value V, version uint64) *Entry[K, V] {
	return &Entry[K, V]{key, value, primitive.Timestamp(version), int64(version)}
}

// EventType says what an event reports.
type EventType string

// The types of events. An entry that expires or is evicted counts as removed.
const (
	EventInsert EventType = "insert"
	EventUpdate EventType = "update"
	EventRemove EventType = "remove"
)

// Event is a change of a map, with the new entry or the removed one.
type Event[K, V any] struct {
	Type  EventType
	Entry Entry[K, V]
}

// Option modifies a write. Those of the package synod apply, too, such as [synod.TTL].
type Option = synod.Option

// IfTimestamp makes a write fail with [synod.ErrConflict] if the entry has another timestamp.
func IfTimestamp(timestamp primitive.Timestamp) Option { return synod.IfVersion(uint64(timestamp)) }

// WithKeyType sets the encoding of the keys.
func WithKeyType[K any](keyType generic.Type[K]) primitive.Option {
	return func(s *instance.Settings) { s.KeyType = keyType }
}

// WithValueType sets the encoding of the values.
func WithValueType[V any](valueType generic.Type[V]) primitive.Option {
	return func(s *instance.Settings) { s.ValueType = valueType }
}

// Get opens a map. Options: [WithKeyType], [WithValueType].
func Get[K, V any](ctx context.Context, client primitive.Client, name string, options ...primitive.Option) (Map[K, V], error) {
	settings := instance.Apply(options)
	keys, badKeys := instance.Codec[K]("WithKeyType", settings.KeyType)
	values, badValues := instance.Codec[V]("WithValueType", settings.ValueType)
	if err := cmp.Or(badKeys, badValues); err != nil {
		return nil, err
	}
	i, handle, err := instance.Open(ctx, client, name, func(c *synod.Client, name string) *synod.Map[V] {
		return synod.MapOf(c, name, values)
	})
	if err != nil {
		return nil, err
	}
	return &typedMap[K, V]{i, handle, keys}, nil
}

type typedMap[K, V any] struct {
	*instance.Instance
	handle *synod.Map[V]
	keys   synod.Codec[K]
}

// call runs a function with the encoded key.
func (m *typedMap[K, V]) call(key K, f func(string) (synod.Versioned[V], error)) (*Entry[K, V], error) {
	encoded, err := instance.EncodeKey(m.keys, key)
	if err != nil {
		return nil, err
	}
	result, err := f(encoded)
	if err != nil {
		return nil, err
	}
	return entry(key, result.Value, result.Version), nil
}

func (m *typedMap[K, V]) write(
	ctx context.Context, method func(context.Context, string, V, ...Option) (uint64, error), key K, value V, options []Option,
) (*Entry[K, V], error) {
	return m.call(key, func(key string) (synod.Versioned[V], error) {
		version, err := method(ctx, key, value, options...)
		return synod.Versioned[V]{Value: value, Version: version}, err
	})
}

func (m *typedMap[K, V]) Get(ctx context.Context, key K) (*Entry[K, V], error) {
	return m.call(key, func(key string) (synod.Versioned[V], error) { return m.handle.Get(ctx, key) })
}

func (m *typedMap[K, V]) Put(ctx context.Context, key K, value V, options ...Option) (*Entry[K, V], error) {
	return m.write(ctx, m.handle.Put, key, value, options)
}

func (m *typedMap[K, V]) Insert(ctx context.Context, key K, value V, options ...Option) (*Entry[K, V], error) {
	return m.write(ctx, m.handle.Insert, key, value, options)
}

func (m *typedMap[K, V]) Update(ctx context.Context, key K, value V, options ...Option) (*Entry[K, V], error) {
	return m.write(ctx, m.handle.Update, key, value, options)
}

func (m *typedMap[K, V]) Remove(ctx context.Context, key K, options ...Option) (*Entry[K, V], error) {
	return m.call(key, func(key string) (synod.Versioned[V], error) { return m.handle.Remove(ctx, key, options...) })
}

func (m *typedMap[K, V]) Len(ctx context.Context) (int, error) { return m.handle.Len(ctx) }

func (m *typedMap[K, V]) Clear(ctx context.Context) error {
	_, err := m.handle.Clear(ctx)
	return err
}

func (m *typedMap[K, V]) Watch(ctx context.Context, events chan<- Event[K, V]) error {
	return instance.Watch(ctx, m.Instance, events, m.handle.Watch, func(e synod.MapEvent[V]) (Event[K, V], error) {
		kind, value := EventRemove, e.Previous
		switch e.Change {
		case synod.Inserted:
			kind, value = EventInsert, e.Versioned
		case synod.Updated:
			kind, value = EventUpdate, e.Versioned
		}
		key, err := m.keys.Decode([]byte(e.Key))
		return Event[K, V]{kind, *entry(key, value.Value, value.Version)}, err
	})
}
