package synod

import (
	"context"
	"iter"
	"slices"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/listpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// List has values in order. Positions start at 0. [IfVersion] refers to the version of the whole list, and applies to
// all writes that change values.
type List[V any] struct {
	expiring
	codec Codec[V]
}

// List returns the list with a name, whose values are bytes.
func (c *Client) List(name string) *List[[]byte] { return ListOf(c, name, Bytes) }

// ListOf returns the list with a name, whose values have the type of a codec.
func ListOf[V any](c *Client, name string, codec Codec[V]) *List[V] {
	return &List[V]{expiring{c.handle(typespb.Kind_KIND_LIST, "list.v1.List", name)}, codec}
}

// Configure creates the list, or replaces its options.
func (l *List[V]) Configure(ctx context.Context, config CollectionConfig) error {
	o := l.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_List{List: config.wire(o)}})
}

// Config returns the options of the list.
func (l *List[V]) Config(ctx context.Context) (CollectionConfig, error) {
	options, err := l.options(ctx)
	return collectionConfig(options.GetList()), err
}

// Append adds values at the end, and returns the new length.
func (l *List[V]) Append(ctx context.Context, values []V, options ...Option) (int, error) {
	return l.insert(l.beginVersioned(ctx, options, 0), nil, values)
}

// Insert adds values before a position, and returns the new length.
func (l *List[V]) Insert(ctx context.Context, position int, values []V, options ...Option) (int, error) {
	o := l.beginVersioned(ctx, options, 0)
	return l.insert(o, new(o.unsigned("the position", position)), values)
}

func (l *List[V]) insert(o *operation, position *uint64, values []V) (int, error) {
	request := &listpb.InsertRequest{Primitive: o.ref, Position: position, Values: encodeAll(o, l.codec, values)}
	return result(o, int(write[listpb.InsertResponse](o, "Insert", request).Len))
}

// Set replaces the value at a position.
func (l *List[V]) Set(ctx context.Context, position int, value V, options ...Option) error {
	o := l.beginVersioned(ctx, options, 0)
	request := &listpb.SetRequest{Primitive: o.ref, Position: o.unsigned("the position", position), Value: encode(o, l.codec, value)}
	write[listpb.SetResponse](o, "Set", request)
	return o.failure()
}

// Remove removes the value at a position, or with [Count] also the following ones, and returns them.
func (l *List[V]) Remove(ctx context.Context, position int, options ...Option) ([]V, error) {
	o := l.beginVersioned(ctx, options, optCount)
	request := &listpb.RemoveRequest{Primitive: o.ref, Position: o.unsigned("the position", position), Count: uint64(o.count)}
	return result(o, decodeAll(o, l.codec, write[listpb.RemoveResponse](o, "Remove", request).Values))
}

func (o *operation) listPage(position uint64, limit uint32) *listpb.GetResponse {
	return read[listpb.GetResponse](o, "Get", &listpb.GetRequest{Primitive: o.ref, Position: position, Limit: limit})
}

// Get returns the value at a position, or [ErrNotFound].
func (l *List[V]) Get(ctx context.Context, position int) (V, error) {
	o := l.plain(ctx)
	page := o.listPage(o.unsigned("the position", position), 1)
	if o.err == nil && len(page.Values) == 0 {
		o.err = errorf(ErrNotFound, "position %d not found in list %q of length %d", position, l.Name(), page.Len)
	}
	return result(o, decode(o, l.codec, first(page.Values)))
}

// Values lists the values from a position on. Options: [Limit].
func (l *List[V]) Values(ctx context.Context, position int, options ...Option) iter.Seq2[V, error] {
	o := l.begin(ctx, options, optLimit)
	source := paged(o.unsigned("the position", position), func(o *operation, from uint64) ([][]byte, uint64, bool) {
		page := o.listPage(from, o.pageLimit())
		next := from + uint64(len(page.Values))
		return page.Values, next, next < page.Len
	})
	return listing(o, source, func(o *operation, data []byte) V { return decode(o, l.codec, data) })
}

// Len returns the number of values.
func (l *List[V]) Len(ctx context.Context) (int, error) {
	o := l.plain(ctx)
	return result(o, int(o.listPage(0, 1).Len))
}

// Version returns the version of the list, or 0 if it is empty.
func (l *List[V]) Version(ctx context.Context) (uint64, error) {
	o := l.plain(ctx)
	return result(o, o.listPage(0, 1).Version)
}

// Trim keeps only the values from position start to before end, and returns how many it has removed.
func (l *List[V]) Trim(ctx context.Context, start, end int, options ...Option) (int, error) {
	o := l.beginVersioned(ctx, options, 0)
	request := &listpb.TrimRequest{Primitive: o.ref, Start: o.unsigned("start", start), End: new(o.unsigned("end", end))}
	return result(o, int(write[listpb.TrimResponse](o, "Trim", request).Removed))
}

// Clear removes all values, and returns their number.
func (l *List[V]) Clear(ctx context.Context, options ...Option) (int, error) {
	o := l.beginVersioned(ctx, options, 0)
	return result(o, int(write[listpb.ClearResponse](o, "Clear", &listpb.ClearRequest{Primitive: o.ref}).Removed))
}

// Move moves the first value to the end of another list, and returns it. It reports false if there is none.
// Options: [FromBack], [ToFront].
func (l *List[V]) Move(ctx context.Context, destination string, options ...Option) (V, bool, error) {
	return move(l.beginVersioned(ctx, options, optFromBack|optToFront), l.codec, destination)
}

func move[V any](o *operation, codec Codec[V], destination string) (value V, moved bool, err error) {
	response := write[primitivepb.MoveResponse](o, "Move", &primitivepb.MoveRequest{
		Primitive: o.ref, Destination: destination, FromBack: o.has(optFromBack), ToFront: o.has(optToFront),
	})
	if moved = response.Value != nil; moved {
		value = decode(o, codec, response.Value)
	}
	return value, moved, o.failure()
}

// ListEvent is a change of a list: [Inserted], [Updated], [Removed], [Trimmed] or [Cleared].
type ListEvent[V any] struct {
	Change Change
	// Position is that of the first value. After Trimmed, the values from Position to before End remain.
	Position, End int
	// Values were inserted, written or removed.
	Values []V
}

// Watch delivers the changes from now on. Options: [After].
func (l *List[V]) Watch(ctx context.Context, options ...Option) (*Watcher[ListEvent[V]], error) {
	o := l.begin(ctx, options, optAfter)
	return watch(o, func(event *commandpb.Event) ListEvent[V] {
		e := event.GetList()
		position := max(e.GetInserted().GetPosition(), e.GetUpdated().GetPosition(), e.GetRemoved().GetPosition(), e.GetTrimmed().GetStart())
		values := slices.Concat(e.GetInserted().GetValues(), e.GetRemoved().GetValues())
		if updated := e.GetUpdated(); updated != nil {
			values = [][]byte{updated.Value}
		}
		return ListEvent[V]{changeOf(e), int(position), int(e.GetTrimmed().GetEnd()), decodeAll(o, l.codec, values)}
	})
}
