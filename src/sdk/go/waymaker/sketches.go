package waymaker

import (
	"context"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// BloomConfig describes a Bloom filter. See [synod.BloomConfig] for the ranges and defaults.
type BloomConfig struct {
	Name      string
	Capacity  uint64  `json:",omitempty"`
	ErrorRate float64 `json:",omitempty"`
}

func (c BloomConfig) name() (string, string) { return "bloom", c.Name }

func (c BloomConfig) primitive(client *synod.Client, name string) primitive {
	return client.Bloom(name)
}

func (c BloomConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.Bloom(name).Configure(ctx, synod.BloomConfig{Capacity: c.Capacity, ErrorRate: c.ErrorRate})
}

// Bloom remembers which items were added. It can report a new item as present, but never the reverse.
type Bloom struct{ bloom *synod.Bloom }

// CreateBloom creates a Bloom filter.
func (c *Client) CreateBloom(ctx context.Context, config BloomConfig) (*Bloom, error) {
	return opened(ctx, c, create, config, func(_ BloomConfig, name string) *Bloom { return &Bloom{c.synod.Bloom(name)} })
}

// Add adds an item, and reports whether it is new.
func (b *Bloom) Add(ctx context.Context, item string) (bool, error) {
	return wrapped(b.bloom.Add(ctx, item))
}

// MAdd is like Add for up to 1,000 items.
func (b *Bloom) MAdd(ctx context.Context, items ...string) ([]bool, error) {
	return wrapped(b.bloom.AddAll(ctx, items))
}

// Exists reports whether an item was probably added.
func (b *Bloom) Exists(ctx context.Context, item string) (bool, error) {
	return wrapped(b.bloom.Contains(ctx, item))
}

// MExists is like Exists for up to 1,000 items.
func (b *Bloom) MExists(ctx context.Context, items ...string) ([]bool, error) {
	return wrapped(b.bloom.ContainsEach(ctx, items...))
}

// Info returns the size of the filter.
func (b *Bloom) Info(ctx context.Context) (synod.BloomInfo, error) { return wrapped(b.bloom.Info(ctx)) }

// HLLConfig describes a HyperLogLog. See [synod.HyperLogLogConfig] for the range and default.
type HLLConfig struct {
	Name      string
	Precision uint32 `json:",omitempty"`
}

func (c HLLConfig) name() (string, string) { return "hll", c.Name }

func (c HLLConfig) primitive(client *synod.Client, name string) primitive {
	return client.HyperLogLog(name)
}

func (c HLLConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.HyperLogLog(name).Configure(ctx, synod.HyperLogLogConfig{Precision: c.Precision})
}

// HLL estimates the number of different items.
type HLL struct{ hll *synod.HyperLogLog }

// CreateHLL creates a HyperLogLog.
func (c *Client) CreateHLL(ctx context.Context, config HLLConfig) (*HLL, error) {
	return opened(ctx, c, create, config, func(_ HLLConfig, name string) *HLL { return &HLL{c.synod.HyperLogLog(name)} })
}

// Add adds up to 1,000 items, and reports whether the estimate can have changed.
func (h *HLL) Add(ctx context.Context, items ...string) (bool, error) {
	return wrapped(h.hll.AddAll(ctx, items))
}

// Count returns the estimate.
func (h *HLL) Count(ctx context.Context) (uint64, error) { return wrapped(h.hll.Count(ctx)) }

// Merge adds the items of another HyperLogLog.
func (h *HLL) Merge(ctx context.Context, source *HLL) error {
	return wrap(h.hll.Merge(ctx, source.hll))
}

// CMSConfig describes a count-min sketch. See [synod.CountMinConfig] for the ranges and defaults.
type CMSConfig struct {
	Name         string
	Width, Depth uint32 `json:",omitempty"`
}

func (c CMSConfig) name() (string, string) { return "cms", c.Name }

func (c CMSConfig) primitive(client *synod.Client, name string) primitive {
	return client.CountMin(name)
}

func (c CMSConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.CountMin(name).Configure(ctx, synod.CountMinConfig{Width: c.Width, Depth: c.Depth})
}

// CMS estimates how often each item was added. An estimate is never too low.
type CMS struct{ sketch *synod.CountMin }

// CreateCMS creates a count-min sketch.
func (c *Client) CreateCMS(ctx context.Context, config CMSConfig) (*CMS, error) {
	return opened(ctx, c, create, config, func(_ CMSConfig, name string) *CMS { return &CMS{c.synod.CountMin(name)} })
}

// IncrBy adds to the count of an item, and returns its new estimate.
func (c *CMS) IncrBy(ctx context.Context, item string, count uint32) (uint32, error) {
	return wrapped(c.sketch.Increment(ctx, item, count))
}

// Query returns the estimate of each item.
func (c *CMS) Query(ctx context.Context, items ...string) ([]uint32, error) {
	counts, _, err := c.sketch.Counts(ctx, items...)
	return counts, wrap(err)
}

// Merge adds the counts of another sketch.
func (c *CMS) Merge(ctx context.Context, source *CMS) error {
	return wrap(c.sketch.Merge(ctx, source.sketch))
}

// TopKConfig describes a top-k list. See [synod.TopKConfig] for the ranges and defaults.
type TopKConfig struct {
	Name                          string
	K, Width, Depth, DecayPercent uint32 `json:",omitempty"`
}

func (c TopKConfig) name() (string, string) { return "topk", c.Name }

func (c TopKConfig) primitive(client *synod.Client, name string) primitive { return client.TopK(name) }

func (c TopKConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.TopK(name).Configure(ctx, synod.TopKConfig{K: c.K, Width: c.Width, Depth: c.Depth, DecayPercent: c.DecayPercent})
}

// TopK lists the items that were added most often.
type TopK struct{ top *synod.TopK }

// CreateTopK creates a top-k list.
func (c *Client) CreateTopK(ctx context.Context, config TopKConfig) (*TopK, error) {
	return opened(ctx, c, create, config, func(_ TopKConfig, name string) *TopK { return &TopK{c.synod.TopK(name)} })
}

// Add counts items, and returns those that have left the list.
func (t *TopK) Add(ctx context.Context, items ...string) ([]string, error) {
	return wrapped(t.top.AddAll(ctx, convert(items, func(item string) synod.Counted { return synod.Counted{Item: item, Count: 1} })))
}

// Query reports for each item whether it is in the list.
func (t *TopK) Query(ctx context.Context, items ...string) ([]bool, error) {
	counts, err := t.top.Counts(ctx, items...)
	return convert(counts, func(count uint32) bool { return count > 0 }), wrap(err)
}

// List returns the items, the highest count first.
func (t *TopK) List(ctx context.Context) ([]synod.Counted, error) { return wrapped(t.top.List(ctx)) }

// TDigestConfig describes a t-digest. See [synod.TDigestConfig] for the range and default.
type TDigestConfig struct {
	Name        string
	Compression uint32 `json:",omitempty"`
}

func (c TDigestConfig) name() (string, string) { return "tdigest", c.Name }

func (c TDigestConfig) primitive(client *synod.Client, name string) primitive {
	return client.TDigest(name)
}

func (c TDigestConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.TDigest(name).Configure(ctx, synod.TDigestConfig{Compression: c.Compression})
}

// TDigest estimates the distribution of numbers.
type TDigest struct{ digest *synod.TDigest }

// CreateTDigest creates a t-digest.
func (c *Client) CreateTDigest(ctx context.Context, config TDigestConfig) (*TDigest, error) {
	return opened(ctx, c, create, config, func(_ TDigestConfig, name string) *TDigest { return &TDigest{c.synod.TDigest(name)} })
}

// Add adds up to 1,000 values.
func (t *TDigest) Add(ctx context.Context, values ...float64) error {
	return wrap(t.digest.Add(ctx, values))
}

// Quantile returns the value at a quantile from 0 to 1, or the code "not_found" if the digest is empty.
func (t *TDigest) Quantile(ctx context.Context, quantile float64) (float64, error) {
	return wrapped(t.digest.Quantile(ctx, quantile))
}

// CDF returns the share of the values that are at most as large as this one.
func (t *TDigest) CDF(ctx context.Context, value float64) (float64, error) {
	ranks, err := t.digest.Ranks(ctx, value)
	if err != nil {
		return 0, wrap(err)
	}
	return ranks[0].Share, nil
}

// Info returns the number of values, the smallest and the largest one.
func (t *TDigest) Info(ctx context.Context) (synod.TDigestInfo, error) {
	return wrapped(t.digest.Info(ctx))
}

// Merge adds the values of another digest.
func (t *TDigest) Merge(ctx context.Context, source *TDigest) error {
	return wrap(t.digest.Merge(ctx, source.digest))
}
