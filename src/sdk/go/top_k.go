package synod

import (
	"bytes"
	"context"
	"slices"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/topkpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// TopK lists the items that were added most often.
type TopK struct{ sketch }

// TopKConfig has the options of a top-k list. They cannot change after the first item.
type TopKConfig struct {
	// K is the length of the list: up to 1,000. Defaults to 10.
	K uint32
	// Width defaults to 16 times K, at least 256, and Depth to 4. Their product is at most 65,536.
	Width, Depth uint32
	// DecayPercent is how well counts resist other items: 50 to 95. Defaults to 90.
	DecayPercent uint32
}

// TopK returns the top-k list with a name.
func (c *Client) TopK(name string) *TopK {
	return &TopK{sketch{expiring{c.handle(typespb.Kind_KIND_TOP_K, "top_k.v1.TopK", name)}}}
}

// Configure creates the list, or replaces its options.
func (t *TopK) Configure(ctx context.Context, c TopKConfig) error {
	options := &topkpb.Options{K: c.K, Width: c.Width, Depth: c.Depth, DecayPercent: c.DecayPercent}
	return t.plain(ctx).setOptions(&commandpb.Options{OfType: &commandpb.Options_TopK{TopK: options}})
}

// Config returns the options of the list.
func (t *TopK) Config(ctx context.Context) (TopKConfig, error) {
	options, err := t.options(ctx)
	w := options.GetTopK()
	return TopKConfig{w.GetK(), w.GetWidth(), w.GetDepth(), w.GetDecayPercent()}, err
}

// Add counts an item once, and returns the items that have left the list. Options: [IfVersion].
func (t *TopK) Add(ctx context.Context, item string, options ...Option) ([]string, error) {
	return t.AddAll(ctx, []Counted{{item, 1}}, options...)
}

// AddAll is like Add for up to 1,000 items, each with a count.
func (t *TopK) AddAll(ctx context.Context, items []Counted, options ...Option) ([]string, error) {
	o := t.beginVersioned(ctx, options, 0)
	request := &topkpb.AddRequest{Primitive: o.ref}
	for _, i := range items {
		request.Items, request.Counts = append(request.Items, []byte(i.Item)), append(request.Counts, i.Count)
	}
	return result(o, convert(write[topkpb.AddResponse](o, "Add", request).Expelled, func(item []byte) string { return string(item) }))
}

func (o *operation) topItems() []*topkpb.Counted {
	return read[topkpb.ListResponse](o, "List", &topkpb.ListRequest{Primitive: o.ref}).Items
}

// List returns the most frequent items, the highest count first.
func (t *TopK) List(ctx context.Context) ([]Counted, error) {
	o := t.plain(ctx)
	return result(o, convert(o.topItems(), func(c *topkpb.Counted) Counted { return Counted{string(c.Item), c.Count} }))
}

// Counts returns the estimated count of each item, or 0 if it is not in the list.
func (t *TopK) Counts(ctx context.Context, items ...string) ([]uint32, error) {
	o := t.plain(ctx)
	return result(o, read[topkpb.QueryResponse](o, "Query", &topkpb.QueryRequest{Primitive: o.ref, Items: itemBytes(items)}).Counts)
}

// Merge adds the counts that another list has for the items of both lists. Options: [IfVersion].
func (t *TopK) Merge(ctx context.Context, source *TopK, options ...Option) error {
	o := t.beginVersioned(ctx, options, 0)
	listed := from(o, &source.handle, (*operation).topItems)
	var own [][]byte
	for _, mine := range from(o, &t.handle, (*operation).topItems) {
		isListed := slices.ContainsFunc(listed, func(c *topkpb.Counted) bool { return bytes.Equal(c.Item, mine.Item) })
		if !isListed && len(own)+len(listed) < 1000 {
			own = append(own, mine.Item)
		}
	}
	var items []*topkpb.Counted
	if len(own) > 0 {
		for i, count := range from(o, &source.handle, func(o *operation) []uint32 {
			return read[topkpb.QueryResponse](o, "Query", &topkpb.QueryRequest{Primitive: o.ref, Items: own, Unlisted: true}).Counts
		}) {
			if count > 0 {
				items = append(items, &topkpb.Counted{Item: own[i], Count: count})
			}
		}
	}
	if len(listed) > 0 {
		write[topkpb.MergeResponse](o, "Merge", &topkpb.MergeRequest{Primitive: o.ref, Items: append(items, listed...)})
	}
	return o.failure()
}
