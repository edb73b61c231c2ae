package synod

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/countminpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// CountMin estimates how often each item was added. An estimate is never too low.
type CountMin struct{ sketch }

// CountMinConfig has the options of a count-min sketch. They cannot change after the first item.
type CountMinConfig struct {
	// Width defaults to 2,000, and Depth to 7. Their product is at most 262,144.
	Width, Depth uint32
}

// Counted is an item with a count.
type Counted struct {
	Item  string
	Count uint32
}

// CountMin returns the count-min sketch with a name.
func (c *Client) CountMin(name string) *CountMin {
	return &CountMin{sketch{expiring{c.handle(typespb.Kind_KIND_COUNT_MIN, "count_min.v1.CountMin", name)}}}
}

// Configure creates the sketch, or replaces its options.
func (c *CountMin) Configure(ctx context.Context, config CountMinConfig) error {
	options := &commandpb.Options_CountMin{CountMin: &countminpb.Options{Width: config.Width, Depth: config.Depth}}
	return c.plain(ctx).setOptions(&commandpb.Options{OfType: options})
}

// Config returns the options of the sketch.
func (c *CountMin) Config(ctx context.Context) (CountMinConfig, error) {
	options, err := c.options(ctx)
	return CountMinConfig{options.GetCountMin().GetWidth(), options.GetCountMin().GetDepth()}, err
}

// Increment adds to the count of an item, and returns its new estimate. Options: [IfVersion].
func (c *CountMin) Increment(ctx context.Context, item string, count uint32, options ...Option) (uint32, error) {
	counts, err := c.IncrementAll(ctx, []Counted{{item, count}}, options...)
	return first(counts), err
}

// IncrementAll is like Increment for up to 1,000 items.
func (c *CountMin) IncrementAll(ctx context.Context, items []Counted, options ...Option) ([]uint32, error) {
	o := c.beginVersioned(ctx, options, 0)
	increments := convert(items, func(i Counted) *countminpb.Increment {
		return &countminpb.Increment{Item: []byte(i.Item), Count: &i.Count}
	})
	request := &countminpb.IncrementRequest{Primitive: o.ref, Increments: increments}
	return result(o, write[countminpb.IncrementResponse](o, "Increment", request).Counts)
}

// Count returns the estimate of an item.
func (c *CountMin) Count(ctx context.Context, item string) (uint32, error) {
	counts, _, err := c.Counts(ctx, item)
	return first(counts), err
}

// Counts returns the estimates of up to 1,000 items, and the sum of the counts of all items in the sketch.
func (c *CountMin) Counts(ctx context.Context, items ...string) (counts []uint32, total uint64, err error) {
	o := c.plain(ctx)
	response := read[countminpb.QueryResponse](o, "Query", &countminpb.QueryRequest{Primitive: o.ref, Items: itemBytes(items)})
	return response.Counts, response.Total, o.failure()
}

// Merge adds the counts of a sketch with the same options. Options: [IfVersion].
func (c *CountMin) Merge(ctx context.Context, source *CountMin, options ...Option) error {
	o := c.beginVersioned(ctx, options, 0)
	exported := from(o, &source.handle, func(o *operation) *countminpb.Sketch {
		return read[countminpb.ExportResponse](o, "Export", &countminpb.ExportRequest{Primitive: o.ref}).Sketch
	})
	if exported != nil {
		write[countminpb.MergeResponse](o, "Merge", &countminpb.MergeRequest{Primitive: o.ref, Sketch: exported})
	}
	return o.failure()
}
