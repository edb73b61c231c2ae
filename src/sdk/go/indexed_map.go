package synod

import (
	"cmp"
	"context"
	"iter"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/indexedmappb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// IndexedMap keeps the order in which its entries were added. Each entry gets an index that is never used again.
type IndexedMap[V any] struct {
	handle
	codec Codec[V]
}

// IndexedEntry is an entry of an indexed map.
type IndexedEntry[V any] struct {
	Index   uint64
	Key     string
	Value   V
	Version uint64
}

// IndexedMap returns the indexed map with a name, whose values are bytes.
func (c *Client) IndexedMap(name string) *IndexedMap[[]byte] { return IndexedMapOf(c, name, Bytes) }

// IndexedMapOf returns the indexed map with a name, whose values have the type of a codec.
func IndexedMapOf[V any](c *Client, name string, codec Codec[V]) *IndexedMap[V] {
	return &IndexedMap[V]{c.handle(typespb.Kind_KIND_INDEXED_MAP, "indexed_map.v1.IndexedMap", name), codec}
}

// Configure creates the indexed map, or replaces its options.
func (m *IndexedMap[V]) Configure(ctx context.Context, config CollectionConfig) error {
	o := m.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_IndexedMap{IndexedMap: config.wire(o)}})
}

// Config returns the options of the indexed map.
func (m *IndexedMap[V]) Config(ctx context.Context) (CollectionConfig, error) {
	options, err := m.options(ctx)
	return collectionConfig(options.GetIndexedMap()), err
}

func (m *IndexedMap[V]) entry(o *operation, e *indexedmappb.Entry) IndexedEntry[V] {
	return IndexedEntry[V]{e.GetIndex(), e.GetKey(), versioned(o, m.codec, e).Value, e.GetVersion()}
}

// Append adds an entry at the end and returns it, or [ErrAlreadyExists]. Options: [TTL].
func (m *IndexedMap[V]) Append(ctx context.Context, key string, value V, options ...Option) (IndexedEntry[V], error) {
	o := m.beginWrite(ctx, options, optTTL)
	request := &indexedmappb.AppendRequest{Primitive: o.ref, Key: key, Value: encode(o, m.codec, value), TtlMs: o.ttl}
	response := write[indexedmappb.AppendResponse](o, "Append", request)
	return result(o, IndexedEntry[V]{response.Index, key, value, response.Version})
}

// Get returns the entry with a key, or [ErrNotFound].
func (m *IndexedMap[V]) Get(ctx context.Context, key string) (IndexedEntry[V], error) {
	return m.get(ctx, key, 0)
}

// GetAt returns the entry with an index, or [ErrNotFound].
func (m *IndexedMap[V]) GetAt(ctx context.Context, index uint64) (IndexedEntry[V], error) {
	return m.get(ctx, "", index)
}

func (m *IndexedMap[V]) get(ctx context.Context, key string, index uint64) (IndexedEntry[V], error) {
	o := m.plain(ctx)
	request := &indexedmappb.GetRequest{Primitive: o.ref, Key: key, Index: index}
	return result(o, m.entry(o, read[indexedmappb.GetResponse](o, "Get", request).Entry))
}

// Update sets the value of an entry and returns its version, or [ErrNotFound]. Options: [TTL], [IfVersion].
func (m *IndexedMap[V]) Update(ctx context.Context, key string, value V, options ...Option) (uint64, error) {
	return m.update(ctx, key, 0, value, options)
}

// UpdateAt is like Update for the entry with an index.
func (m *IndexedMap[V]) UpdateAt(ctx context.Context, index uint64, value V, options ...Option) (uint64, error) {
	return m.update(ctx, "", index, value, options)
}

func (m *IndexedMap[V]) update(ctx context.Context, key string, index uint64, value V, options []Option) (uint64, error) {
	o := m.beginWrite(ctx, options, optTTL|optIfVersion)
	return result(o, write[indexedmappb.UpdateResponse](o, "Update", &indexedmappb.UpdateRequest{
		Primitive: o.ref, Key: key, Index: index, Value: encode(o, m.codec, value), TtlMs: o.ttl,
		ExpectedVersion: o.existingVersion(),
	}).Version)
}

// Remove removes an entry and returns it, or [ErrNotFound]. Options: [IfVersion].
func (m *IndexedMap[V]) Remove(ctx context.Context, key string, options ...Option) (IndexedEntry[V], error) {
	return m.remove(ctx, key, 0, options)
}

// RemoveAt is like Remove for the entry with an index.
func (m *IndexedMap[V]) RemoveAt(ctx context.Context, index uint64, options ...Option) (IndexedEntry[V], error) {
	return m.remove(ctx, "", index, options)
}

func (m *IndexedMap[V]) remove(ctx context.Context, key string, index uint64, options []Option) (IndexedEntry[V], error) {
	o := m.beginWrite(ctx, options, optIfVersion)
	request := &indexedmappb.RemoveRequest{Primitive: o.ref, Key: key, Index: index, ExpectedVersion: o.existingVersion()}
	return result(o, m.entry(o, write[indexedmappb.RemoveResponse](o, "Remove", request).Removed))
}

// Entries lists the entries that follow an index, or with 0 all entries. Options: [Reverse], [Limit].
func (m *IndexedMap[V]) Entries(ctx context.Context, after uint64, options ...Option) iter.Seq2[IndexedEntry[V], error] {
	page := func(o *operation, after uint64) ([]*indexedmappb.Entry, uint64, bool) {
		request := &indexedmappb.ListRequest{Primitive: o.ref, After: after, Backward: o.has(optReverse), Limit: o.pageLimit()}
		response := read[indexedmappb.ListResponse](o, "List", request)
		return response.Entries, last(response.Entries).GetIndex(), response.More
	}
	return listing(m.begin(ctx, options, optReverse|optLimit), paged(after, page), m.entry)
}

// Len returns the number of entries.
func (m *IndexedMap[V]) Len(ctx context.Context) (int, error) {
	o := m.plain(ctx)
	return result(o, int(read[indexedmappb.ListResponse](o, "List", &indexedmappb.ListRequest{Primitive: o.ref, Limit: 1}).Total))
}

// Clear removes all entries, and returns their number.
func (m *IndexedMap[V]) Clear(ctx context.Context, options ...Option) (int, error) {
	o := m.beginWrite(ctx, options, 0)
	return result(o, int(write[indexedmappb.ClearResponse](o, "Clear", &indexedmappb.ClearRequest{Primitive: o.ref}).Removed))
}

// IndexedMapEvent is a change of an indexed map: [Appended], [Updated], [Removed], [Expired] or [Cleared].
type IndexedMapEvent[V any] struct {
	Change Change
	// IndexedEntry was written or removed.
	IndexedEntry[V]
}

// Watch delivers the changes from now on. Options: [After].
func (m *IndexedMap[V]) Watch(ctx context.Context, options ...Option) (*Watcher[IndexedMapEvent[V]], error) {
	o := m.begin(ctx, options, optAfter)
	return watch(o, func(event *commandpb.Event) IndexedMapEvent[V] {
		e := event.GetIndexedMap()
		entry := cmp.Or(e.GetAppended().GetEntry(), e.GetUpdated().GetEntry(), e.GetRemoved().GetEntry())
		o.decoding = entry.GetKey()
		return IndexedMapEvent[V]{removal(changeOf(e), e.GetRemoved().GetExpired(), false), m.entry(o, entry)}
	})
}
