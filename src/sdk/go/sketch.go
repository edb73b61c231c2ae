package synod

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
)

// sketch has the methods of the types that estimate. Their options cannot change after the first item. A request has at
// most 1,000 items. All their writes of items accept [IfVersion].
type sketch struct{ expiring }

// Version returns the version, which changes with the data.
func (s *sketch) Version(ctx context.Context) (uint64, error) { return s.readVersion(ctx, "") }

// SketchEvent is a change of a sketch: [Added] or [Cleared].
type SketchEvent struct{ Change Change }

// Watch delivers the changes from now on. Options: [After].
func (s *sketch) Watch(ctx context.Context, options ...Option) (*Watcher[SketchEvent], error) {
	return watch(s.begin(ctx, options, optAfter), func(e *commandpb.Event) SketchEvent {
		if e.GetBloom().GetDeleted() || e.GetHyperloglog().GetDeleted() || e.GetCountMin().GetDeleted() ||
			e.GetTopK().GetDeleted() || e.GetTDigest().GetDeleted() {
			return SketchEvent{Cleared}
		}
		return SketchEvent{Added}
	})
}

// from reads the source of a merge, and keeps its error.
func from[T any](o *operation, source *handle, f func(*operation) T) T {
	reading := source.plain(o.ctx)
	reading.err = o.err
	value := f(reading)
	o.err = reading.err
	return value
}

func itemBytes(items []string) [][]byte {
	return convert(items, func(item string) []byte { return []byte(item) })
}
