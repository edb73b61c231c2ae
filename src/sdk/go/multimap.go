package synod

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/hashpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/multimappb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// MultiMap has a set of strings under each key. A key without values does not exist.
type MultiMap struct{ keyed }

// MultiMap returns the multimap with a name.
func (c *Client) MultiMap(name string) *MultiMap {
	return &MultiMap{keyed{c.handle(typespb.Kind_KIND_MULTIMAP, "multimap.v1.MultiMap", name)}}
}

// Configure creates the multimap, or replaces its options.
func (m *MultiMap) Configure(ctx context.Context, config CollectionConfig) error {
	o := m.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Multimap{Multimap: config.wire(o)}})
}

// Config returns the options of the multimap.
func (m *MultiMap) Config(ctx context.Context) (CollectionConfig, error) {
	options, err := m.options(ctx)
	return collectionConfig(options.GetMultimap()), err
}

// Add adds values to a key, and returns how many are new. Options: [IfVersion].
func (m *MultiMap) Add(ctx context.Context, key string, values []string, options ...Option) (int, error) {
	o := m.beginVersioned(ctx, options, 0)
	request := &multimappb.AddRequest{Primitive: o.ref, Key: key, Values: values}
	return result(o, int(write[multimappb.AddResponse](o, "Add", request).Added))
}

// Remove removes values from a key, and returns how many existed. Options: [IfVersion].
func (m *MultiMap) Remove(ctx context.Context, key string, values []string, options ...Option) (int, error) {
	o := m.beginVersioned(ctx, options, 0)
	request := &multimappb.RemoveRequest{Primitive: o.ref, Key: key, Values: values}
	return result(o, int(write[multimappb.RemoveResponse](o, "Remove", request).Removed))
}

// Replace replaces all values of a key, and returns how many it had. Without values, it removes the key.
// Options: [IfVersion].
func (m *MultiMap) Replace(ctx context.Context, key string, values []string, options ...Option) (int, error) {
	o := m.beginVersioned(ctx, options, 0)
	request := &multimappb.ReplaceRequest{Primitive: o.ref, Key: key, Values: values}
	return result(o, int(write[multimappb.ReplaceResponse](o, "Replace", request).Replaced))
}

// Contains reports whether a key has a value.
func (m *MultiMap) Contains(ctx context.Context, key, value string) (bool, error) {
	o := m.plain(ctx)
	request := &multimappb.ContainsRequest{Primitive: o.ref, Key: key, Value: value}
	return result(o, read[multimappb.ContainsResponse](o, "Contains", request).Contains)
}

// Values lists the values of a key in order. Options: [From], [Before], [Limit].
func (m *MultiMap) Values(ctx context.Context, key string, options ...Option) iter.Seq2[string, error] {
	page := func(o *operation, after string) ([]string, string, bool) {
		response := read[multimappb.GetResponse](o, "Get", &multimappb.GetRequest{
			Primitive: o.ref, Key: key, After: after, Limit: o.pageLimit(), Start: o.from, End: o.before,
		})
		return response.Values, last(response.Values), response.More
	}
	return listing(m.begin(ctx, options, optRange&^optPrefix), paged("", page), same)
}

// Count returns the number of values of a key.
func (m *MultiMap) Count(ctx context.Context, key string) (int, error) {
	o := m.plain(ctx)
	return result(o, int(read[multimappb.GetResponse](o, "Get", &multimappb.GetRequest{Primitive: o.ref, Key: key, Limit: 1}).Total))
}

// Sample returns a random value of a key, or [ErrNotFound].
func (m *MultiMap) Sample(ctx context.Context, key string) (string, error) {
	o := m.plain(ctx)
	request := &multimappb.SampleRequest{Primitive: o.ref, Key: key, Random: rand.Uint64()}
	return result(o, read[multimappb.SampleResponse](o, "Sample", request).Value)
}

// Expire removes a key after a time. It returns [ErrNotFound] if the key does not exist. Options: [IfVersion].
func (m *MultiMap) Expire(ctx context.Context, key string, ttl time.Duration, options ...Option) error {
	o := m.beginVersioned(ctx, options, 0)
	return o.expireKey(key, new(o.millis("the TTL", ttl)))
}

// Persist cancels the expiry of a key. Options: [IfVersion].
func (m *MultiMap) Persist(ctx context.Context, key string, options ...Option) error {
	return m.beginVersioned(ctx, options, 0).expireKey(key, nil)
}

func (o *operation) expireKey(key string, ttl *uint64) error {
	write[hashpb.ExpireResponse](o, "Expire", &hashpb.ExpireRequest{Primitive: o.ref, Key: key, TtlMs: ttl})
	return o.failure()
}

// Version returns the version of a key, or 0.
func (m *MultiMap) Version(ctx context.Context, key string) (uint64, error) {
	return m.readVersion(ctx, key)
}

// Union lists the values that any of the keys has, in order. The keys are not read at a single point in time.
func (m *MultiMap) Union(ctx context.Context, keys ...string) iter.Seq2[string, error] {
	return m.combine(ctx, grouppb.CombineRequest_OPERATION_UNION, keys)
}

// Intersection is like Union for the values that all keys have.
func (m *MultiMap) Intersection(ctx context.Context, keys ...string) iter.Seq2[string, error] {
	return m.combine(ctx, grouppb.CombineRequest_OPERATION_INTERSECTION, keys)
}

// Difference is like Union for the values that the first key has, and no other key.
func (m *MultiMap) Difference(ctx context.Context, keys ...string) iter.Seq2[string, error] {
	return m.combine(ctx, grouppb.CombineRequest_OPERATION_DIFFERENCE, keys)
}

func (m *MultiMap) combine(ctx context.Context, how grouppb.CombineRequest_Operation, keys []string) iter.Seq2[string, error] {
	return listing(m.plain(ctx), func(o *operation) iter.Seq2[string, error] {
		request := &grouppb.CombineRequest{Primitive: o.ref, Operation: how, Keys: keys}
		f := o.feed("Combine", func() proto.Message { return request })
		return chunks(f, func(chunk *grouppb.CombineResponse) []string {
			request.After = max(request.After, last(chunk.Values))
			return chunk.Values
		})
	}, same)
}

// MultiMapEvent is a change of a multimap: [Added], [Removed], [Replaced] or [Cleared]. A key that was removed or has
// expired is Replaced without values. Cleared has no key, and covers one partition.
type MultiMapEvent struct {
	Change Change
	Key    string
	Values []string
}

// Watch delivers the changes from now on. Options: [Key], [Prefix], [After].
func (m *MultiMap) Watch(ctx context.Context, options ...Option) (*Watcher[MultiMapEvent], error) {
	return watch(m.begin(ctx, options, optWatchKeys), func(event *commandpb.Event) MultiMapEvent {
		e := event.GetMultimap()
		values := slices.Concat(e.GetAdded().GetValues(), e.GetRemoved().GetValues(), e.GetReplaced().GetValues())
		return MultiMapEvent{changeOf(e), e.GetKey(), values}
	})
}
