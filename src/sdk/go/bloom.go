package synod

import (
	"context"
	"math"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/bloompb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Bloom remembers which items were added, in a few bits for each. It can report a new item as present, but never the
// reverse. An item can have any bytes.
type Bloom struct{ sketch }

// BloomConfig has the options of a Bloom filter. They cannot change after the first item.
type BloomConfig struct {
	// Capacity is the number of items at which the filter grows. Defaults to 10,000.
	Capacity uint64
	// ErrorRate is the share of new items that are reported as present: 0.000001 to 0.25. Defaults to 0.01.
	ErrorRate float64
}

// Bloom returns the Bloom filter with a name.
func (c *Client) Bloom(name string) *Bloom {
	return &Bloom{sketch{expiring{c.handle(typespb.Kind_KIND_BLOOM, "bloom.v1.Bloom", name)}}}
}

// Configure creates the filter, or replaces its options.
func (b *Bloom) Configure(ctx context.Context, config BloomConfig) error {
	o := b.plain(ctx)
	if rate := config.ErrorRate; rate != 0 && !(rate >= 1e-6 && rate <= 0.25) {
		o.invalid("ErrorRate is %v: use 0.000001 to 0.25", rate)
	}
	options := &bloompb.Options{Capacity: config.Capacity, ErrorsPerMillion: uint32(math.Round(config.ErrorRate * 1e6))}
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Bloom{Bloom: options}})
}

// Config returns the options of the filter.
func (b *Bloom) Config(ctx context.Context) (BloomConfig, error) {
	options, err := b.options(ctx)
	return BloomConfig{options.GetBloom().GetCapacity(), float64(options.GetBloom().GetErrorsPerMillion()) / 1e6}, err
}

// Add adds an item, and reports whether it is new. Options: [IfVersion].
func (b *Bloom) Add(ctx context.Context, item string, options ...Option) (bool, error) {
	added, err := b.AddAll(ctx, []string{item}, options...)
	return first(added), err
}

// AddAll is like Add for up to 1,000 items.
func (b *Bloom) AddAll(ctx context.Context, items []string, options ...Option) ([]bool, error) {
	o := b.beginVersioned(ctx, options, 0)
	return result(o, write[bloompb.AddResponse](o, "Add", &bloompb.AddRequest{Primitive: o.ref, Items: itemBytes(items)}).Added)
}

// Contains reports whether an item was probably added.
func (b *Bloom) Contains(ctx context.Context, item string) (bool, error) {
	present, err := b.ContainsEach(ctx, item)
	return first(present), err
}

// ContainsEach is like Contains for up to 1,000 items.
func (b *Bloom) ContainsEach(ctx context.Context, items ...string) ([]bool, error) {
	o := b.plain(ctx)
	request := &bloompb.ContainsRequest{Primitive: o.ref, Items: itemBytes(items)}
	return result(o, read[bloompb.ContainsResponse](o, "Contains", request).Present)
}

// BloomInfo is the size of a Bloom filter.
type BloomInfo struct {
	Items, Capacity, Bytes uint64
	ErrorRate              float64
}

// Info returns the size of the filter.
func (b *Bloom) Info(ctx context.Context) (BloomInfo, error) {
	o := b.plain(ctx)
	i := read[bloompb.InfoResponse](o, "Info", &bloompb.InfoRequest{Primitive: o.ref})
	return result(o, BloomInfo{i.Items, i.Capacity, i.Bytes, float64(i.ErrorsPerMillion) / 1e6})
}

// Merge adds the items of a filter with the same options, page by page. After a failure, it is safe to repeat.
func (b *Bloom) Merge(ctx context.Context, source *Bloom, options ...Option) error {
	o := b.beginWrite(ctx, options, 0)
	for block := uint64(0); ; {
		exported := from(o, &source.handle, func(o *operation) *bloompb.ExportResponse {
			return read[bloompb.ExportResponse](o, "Export", &bloompb.ExportRequest{Primitive: o.ref, FirstBlock: block})
		})
		if exported.Page == nil {
			return o.failure()
		}
		write[bloompb.MergeResponse](o, "Merge", &bloompb.MergeRequest{Primitive: o.ref, Page: exported.Page})
		block = exported.NextBlock
	}
}
