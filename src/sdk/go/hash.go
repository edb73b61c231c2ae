package synod

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/hashpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Hash has a small map of fields under each key. All fields of a key change atomically. A key without fields does not
// exist.
type Hash[V any] struct {
	cache
	codec Codec[V]
}

// Hash returns the hash with a name, whose values are bytes.
func (c *Client) Hash(name string) *Hash[[]byte] { return HashOf(c, name, Bytes) }

// HashOf returns the hash with a name, whose values have the type of a codec.
func HashOf[V any](c *Client, name string, codec Codec[V]) *Hash[V] {
	return &Hash[V]{cache{keyed{c.handle(typespb.Kind_KIND_HASH, "hash.v1.Hash", name)}}, codec}
}

// Configure creates the hash, or replaces its options.
func (h *Hash[V]) Configure(ctx context.Context, config CacheConfig) error {
	o := h.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Hash{Hash: &hashpb.Options{Eviction: config.wire(o)}}})
}

// Config returns the options of the hash.
func (h *Hash[V]) Config(ctx context.Context) (CacheConfig, error) {
	options, err := h.options(ctx)
	return cacheConfig(options.GetHash().GetEviction()), err
}

// HashWritten is the result of [Hash.Set].
type HashWritten struct {
	// Added is the number of fields that did not exist.
	Added   int
	Version uint64
}

// Set sets fields of a key. Options: [TTL], [KeyTTL], [IfAbsent], and for one field [IfVersion].
func (h *Hash[V]) Set(ctx context.Context, key string, fields map[string]V, options ...Option) (HashWritten, error) {
	o := h.beginWrite(ctx, options, optTTL|optKeyTTL|optIfAbsent|optIfVersion)
	request := &hashpb.SetRequest{
		Primitive: o.ref, Key: key, TtlMs: o.ttl, KeyTtlMs: o.keyTTL,
		IfAbsent: o.has(optIfAbsent) || o.mustBeAbsent(), ExpectedVersion: orZero(o.version),
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		request.Fields = append(request.Fields, &hashpb.Field{Name: name, Value: encode(o, h.codec, fields[name])})
	}
	response := write[hashpb.SetResponse](o, "Set", request)
	if o.mustBeAbsent() {
		o.conflictIfExists()
	}
	return result(o, HashWritten{int(response.Added), response.Version})
}

// Get returns one field of a key, or [ErrNotFound].
func (h *Hash[V]) Get(ctx context.Context, key, field string) (Versioned[V], error) {
	fields, err := h.GetMany(ctx, key, field)
	if err == nil && len(fields) == 0 {
		err = errorf(ErrNotFound, "field %q of key %q not found in hash %q", field, key, h.Name())
	}
	return fields[field], err
}

// GetMany returns those of the fields that exist.
func (h *Hash[V]) GetMany(ctx context.Context, key string, fields ...string) (map[string]Versioned[V], error) {
	o, found := h.plain(ctx), map[string]Versioned[V]{}
	for _, field := range read[hashpb.GetResponse](o, "Get", &hashpb.GetRequest{Primitive: o.ref, Key: key, Names: fields}).Fields {
		found[field.Name] = versioned(o, h.codec, field)
	}
	return result(o, found)
}

// Fields lists the fields of a key in order. Options: [From], [Before], [Limit].
func (h *Hash[V]) Fields(ctx context.Context, key string, options ...Option) iter.Seq2[Entry[V], error] {
	page := func(o *operation, after string) ([]*hashpb.Field, string, bool) {
		response := read[hashpb.FieldsResponse](o, "Fields", &hashpb.FieldsRequest{
			Primitive: o.ref, Key: key, After: after, Limit: o.pageLimit(), Start: o.from, End: o.before,
		})
		return response.Fields, last(response.Fields).GetName(), response.More
	}
	return listing(h.begin(ctx, options, optRange&^optPrefix), paged("", page), h.entry)
}

func (h *Hash[V]) entry(o *operation, field *hashpb.Field) Entry[V] {
	return Entry[V]{field.Name, decode(o, h.codec, field.Value), field.Version}
}

// Count returns the number of fields of a key.
func (h *Hash[V]) Count(ctx context.Context, key string) (int, error) {
	o := h.plain(ctx)
	return result(o, int(read[hashpb.FieldsResponse](o, "Fields", &hashpb.FieldsRequest{Primitive: o.ref, Key: key, Limit: 1}).Total))
}

// Remove removes fields of a key, and returns how many existed. Options: for one field, [IfVersion].
func (h *Hash[V]) Remove(ctx context.Context, key string, fields []string, options ...Option) (int, error) {
	o := h.beginWrite(ctx, options, optIfVersion)
	request := &hashpb.RemoveRequest{Primitive: o.ref, Key: key, Names: fields, ExpectedVersion: o.existingVersion()}
	return result(o, int(write[hashpb.RemoveResponse](o, "Remove", request).Removed))
}

// RemoveKey removes a key, and returns how many fields it had.
func (h *Hash[V]) RemoveKey(ctx context.Context, key string, options ...Option) (int, error) {
	o := h.beginWrite(ctx, options, 0)
	return result(o, int(write[hashpb.DeleteResponse](o, "Delete", &hashpb.DeleteRequest{Primitive: o.ref, Key: key}).Removed))
}

// Increment adds to the decimal number in a field, and returns the sum. A missing field counts as 0.
func (h *Hash[V]) Increment(ctx context.Context, key, field string, delta int64, options ...Option) (int64, error) {
	o := h.beginWrite(ctx, options, 0)
	request := &hashpb.IncrementRequest{Primitive: o.ref, Key: key, Name: field, Delta: delta}
	return result(o, write[hashpb.IncrementResponse](o, "Increment", request).Value)
}

// Expire removes a key after a time. It returns [ErrNotFound] if the key does not exist.
func (h *Hash[V]) Expire(ctx context.Context, key string, ttl time.Duration, options ...Option) error {
	o := h.beginWrite(ctx, options, 0)
	return o.expireKey(key, new(o.millis("the TTL", ttl)))
}

// Persist cancels the expiry of a key.
func (h *Hash[V]) Persist(ctx context.Context, key string, options ...Option) error {
	return h.beginWrite(ctx, options, 0).expireKey(key, nil)
}

// HashEvent is a change of a hash. [Updated] and [Removed] are about fields, [Deleted] and [Evicted] about a key, and
// [Expired] about either. [Cleared] has no key, and covers one partition.
type HashEvent[V any] struct {
	Change Change
	Key    string
	// Fields were set.
	Fields []Entry[V]
	// Names are the fields that were removed or have expired.
	Names []string
}

// Watch delivers the changes from now on. Options: [Key], [Prefix], [After].
func (h *Hash[V]) Watch(ctx context.Context, options ...Option) (*Watcher[HashEvent[V]], error) {
	o := h.begin(ctx, options, optWatchKeys)
	return watch(o, func(event *commandpb.Event) HashEvent[V] {
		e := event.GetHash()
		o.decoding = e.GetKey()
		change := removal(changeOf(e), e.GetRemoved().GetExpired() || e.GetDeleted().GetExpired(), e.GetDeleted().GetEvicted())
		fields := convert(e.GetUpdated().GetFields(), func(field *hashpb.Field) Entry[V] { return h.entry(o, field) })
		return HashEvent[V]{change, e.GetKey(), fields, e.GetRemoved().GetNames()}
	})
}
