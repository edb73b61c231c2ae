package synod

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/mappb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Map has keys with versioned values, distributed over all partitions.
type Map[V any] struct {
	cache
	codec Codec[V]
}

// Entry is a key of a map, or a field of a hash, with its value.
type Entry[V any] struct {
	Key     string
	Value   V
	Version uint64
}

// Map returns the map with a name, whose values are bytes.
func (c *Client) Map(name string) *Map[[]byte] { return MapOf(c, name, Bytes) }

// MapOf returns the map with a name, whose values have the type of a codec.
func MapOf[V any](c *Client, name string, codec Codec[V]) *Map[V] {
	return &Map[V]{cache{keyed{c.handle(typespb.Kind_KIND_MAP, "map.v1.Map", name)}}, codec}
}

// Configure creates the map, or replaces its options.
func (m *Map[V]) Configure(ctx context.Context, config CacheConfig) error {
	o := m.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Map{Map: &mappb.Options{Eviction: config.wire(o)}}})
}

// Config returns the options of the map.
func (m *Map[V]) Config(ctx context.Context) (CacheConfig, error) {
	options, err := m.options(ctx)
	return cacheConfig(options.GetMap().GetEviction()), err
}

// Get returns the value of a key, or [ErrNotFound].
func (m *Map[V]) Get(ctx context.Context, key string) (Versioned[V], error) {
	o := m.plain(ctx)
	return result(o, versioned(o, m.codec, read[mappb.GetResponse](o, "Get", &mappb.GetRequest{Primitive: o.ref, Key: key})))
}

// Put sets the value of a key, and returns its version. Options: [TTL], [KeepTTL], [IfVersion], [SkipIfEqual].
func (m *Map[V]) Put(ctx context.Context, key string, value V, options ...Option) (uint64, error) {
	o := m.beginWrite(ctx, options, optTTL|optKeepTTL|optIfVersion|optSkipIfEqual)
	if o.mustBeAbsent() {
		defer o.conflictIfExists()
		return m.insert(o, key, value)
	}
	return result(o, write[mappb.PutResponse](o, o.keepingTTL("Put"), m.putRequest(o, key, value)).Version)
}

// Swap sets the value of a key, and returns the previous one. Options: [TTL], [KeepTTL].
func (m *Map[V]) Swap(ctx context.Context, key string, value V, options ...Option) (Versioned[V], error) {
	o := m.beginWrite(ctx, options, optTTL|optKeepTTL)
	return result(o, versioned(o, m.codec, write[mappb.PutResponse](o, o.keepingTTL("Put"), m.putRequest(o, key, value)).Previous))
}

// Insert creates an entry and returns its version, or [ErrAlreadyExists]. Options: [TTL].
func (m *Map[V]) Insert(ctx context.Context, key string, value V, options ...Option) (uint64, error) {
	return m.insert(m.beginWrite(ctx, options, optTTL), key, value)
}

func (m *Map[V]) insert(o *operation, key string, value V) (uint64, error) {
	return result(o, write[mappb.InsertResponse](o, "Insert", m.insertRequest(o, key, value)).Version)
}

// Update sets an existing entry and returns its version, or [ErrNotFound]. Options: [TTL] or [KeepTTL], [IfVersion].
func (m *Map[V]) Update(ctx context.Context, key string, value V, options ...Option) (uint64, error) {
	o := m.beginWrite(ctx, options, optTTL|optKeepTTL|optIfVersion)
	return result(o, write[mappb.UpdateResponse](o, o.keepingTTL("Update"), m.updateRequest(o, key, value)).Version)
}

// keepingTTL returns the method for a write. The protocol has separate methods for [KeepTTL].
func (o *operation) keepingTTL(method string) string {
	if !o.has(optKeepTTL) {
		return method
	}
	return map[string]string{"Put": "PutKeepTtl", "Update": "UpdateKeepTtl"}[method]
}

// Expire removes an entry after a time, or returns [ErrNotFound]. Its value and version stay, and there is no event.
func (m *Map[V]) Expire(ctx context.Context, key string, ttl time.Duration, options ...Option) error {
	o := m.beginWrite(ctx, options, 0)
	return m.expire(o, key, new(o.millis("the TTL", ttl)))
}

// Persist cancels the expiry of an entry, as [Map.Expire] sets it.
func (m *Map[V]) Persist(ctx context.Context, key string, options ...Option) error {
	return m.expire(m.beginWrite(ctx, options, 0), key, nil)
}

func (m *Map[V]) expire(o *operation, key string, ttl *uint64) error {
	write[mappb.ExpireResponse](o, "Expire", &mappb.ExpireRequest{Primitive: o.ref, Key: key, TtlMs: ttl})
	return o.failure()
}

// Remove removes an entry and returns its value, or [ErrNotFound]. Options: [IfVersion].
func (m *Map[V]) Remove(ctx context.Context, key string, options ...Option) (Versioned[V], error) {
	o := m.beginWrite(ctx, options, optIfVersion)
	request := &mappb.RemoveRequest{Primitive: o.ref, Key: key, ExpectedVersion: o.existingVersion()}
	return result(o, versioned(o, m.codec, write[mappb.RemoveResponse](o, "Remove", request).Removed))
}

// Increment adds to the decimal number in an entry, and returns the sum. A missing entry counts as 0.
func (m *Map[V]) Increment(ctx context.Context, key string, delta int64, options ...Option) (int64, error) {
	o := m.beginWrite(ctx, options, 0)
	request := &mappb.IncrementRequest{Primitive: o.ref, Key: key, Delta: delta}
	return result(o, write[mappb.IncrementResponse](o, "Increment", request).Value)
}

// Entries lists the entries in the order of their keys. Options: [Prefix], [From], [Before], [Limit].
func (m *Map[V]) Entries(ctx context.Context, options ...Option) iter.Seq2[Entry[V], error] {
	return listing(m.begin(ctx, options, optRange), listEntries, func(o *operation, e *mappb.Entry) Entry[V] {
		o.decoding = e.Key
		return Entry[V]{e.Key, decode(o, m.codec, e.Value), e.Version}
	})
}

func (m *Map[V]) putRequest(o *operation, key string, value V) *mappb.PutRequest {
	return &mappb.PutRequest{
		Primitive: o.ref, Key: key, Value: encode(o, m.codec, value), TtlMs: o.ttl, ExpectedVersion: o.existingVersion(),
		SkipIfEqual: o.has(optSkipIfEqual),
	}
}

func (m *Map[V]) insertRequest(o *operation, key string, value V) *mappb.InsertRequest {
	return &mappb.InsertRequest{Primitive: o.ref, Key: key, Value: encode(o, m.codec, value), TtlMs: o.ttl}
}

func (m *Map[V]) updateRequest(o *operation, key string, value V) *mappb.UpdateRequest {
	return &mappb.UpdateRequest{
		Primitive: o.ref, Key: key, Value: encode(o, m.codec, value), TtlMs: o.ttl, ExpectedVersion: o.existingVersion(),
	}
}

// MapEvent is a change of a map: [Present], [Synced], [Inserted], [Updated], [Removed], [Expired] or [Evicted].
type MapEvent[V any] struct {
	Change Change
	Key    string
	// Versioned is the value after the change, and zero after a removal.
	Versioned[V]
	Previous Versioned[V]
}

// Watch delivers the changes from now on. Options: [Key], [Prefix], [Initial], [After].
func (m *Map[V]) Watch(ctx context.Context, options ...Option) (*Watcher[MapEvent[V]], error) {
	o := m.begin(ctx, options, optWatchKeys|optInitial)
	return watchListed(o, func(event *commandpb.Event) MapEvent[V] {
		e := event.GetMap()
		o.decoding = e.GetKey()
		change := removal(changeOf(e), e.GetRemoved().GetExpired(), e.GetRemoved().GetEvicted())
		current := cmp.Or(e.GetInserted().GetValue(), e.GetUpdated().GetValue())
		previous := cmp.Or(e.GetUpdated().GetPrevious(), e.GetRemoved().GetValue())
		return MapEvent[V]{change, e.GetKey(), versioned(o, m.codec, current), versioned(o, m.codec, previous)}
	}, func(entry *mappb.Entry) MapEvent[V] {
		if entry == nil {
			return MapEvent[V]{Change: Synced}
		}
		o.decoding = entry.Key
		return MapEvent[V]{Change: Present, Key: entry.Key, Versioned: versioned(o, m.codec, entry)}
	})
}
