package synod

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/tdigestpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// TDigest estimates the distribution of numbers, most precisely for the lowest and highest ones.
type TDigest struct{ sketch }

// TDigestConfig has the options of a t-digest. They cannot change after the first value.
type TDigestConfig struct {
	// Compression trades size for precision: 20 to 500. Defaults to 100.
	Compression uint32
}

// TDigest returns the t-digest with a name.
func (c *Client) TDigest(name string) *TDigest {
	return &TDigest{sketch{expiring{c.handle(typespb.Kind_KIND_T_DIGEST, "t_digest.v1.TDigest", name)}}}
}

// Configure creates the digest, or replaces its options.
func (t *TDigest) Configure(ctx context.Context, config TDigestConfig) error {
	options := &commandpb.Options_TDigest{TDigest: &tdigestpb.Options{Compression: config.Compression}}
	return t.plain(ctx).setOptions(&commandpb.Options{OfType: options})
}

// Config returns the options of the digest.
func (t *TDigest) Config(ctx context.Context) (TDigestConfig, error) {
	options, err := t.options(ctx)
	return TDigestConfig{options.GetTDigest().GetCompression()}, err
}

// Add adds up to 1,000 values. Options: [IfVersion].
func (t *TDigest) Add(ctx context.Context, values []float64, options ...Option) error {
	return t.AddWeighted(ctx, values, nil, options...)
}

// AddWeighted is like Add, and adds each value as often as its count says.
func (t *TDigest) AddWeighted(ctx context.Context, values []float64, counts []uint64, options ...Option) error {
	o := t.beginVersioned(ctx, options, 0)
	write[tdigestpb.AddResponse](o, "Add", &tdigestpb.AddRequest{Primitive: o.ref, Values: values, Counts: counts})
	return o.failure()
}

// needValues fails an operation on an empty digest.
func (o *operation) needValues(hasValues bool) {
	if o.err == nil && !hasValues {
		o.err = errorf(ErrNotFound, "the t-digest %q has no values", o.Name())
	}
}

// Quantile returns the value at a quantile from 0 to 1, or [ErrNotFound] if the digest is empty.
func (t *TDigest) Quantile(ctx context.Context, quantile float64) (float64, error) {
	values, err := t.Quantiles(ctx, quantile)
	return first(values), err
}

// Quantiles is like Quantile for several quantiles.
func (t *TDigest) Quantiles(ctx context.Context, quantiles ...float64) ([]float64, error) {
	o := t.plain(ctx)
	values := read[tdigestpb.QuantileResponse](o, "Quantile", &tdigestpb.QuantileRequest{Primitive: o.ref, Quantiles: quantiles}).Values
	o.needValues(len(values) == len(quantiles))
	return result(o, values)
}

// Rank is the position of a number among the values of a t-digest.
type Rank struct {
	// Count is the estimated number of values that are at most as large, and Share their part of all values.
	Count uint64
	Share float64
}

// Ranks returns the ranks of numbers, or [ErrNotFound] if the digest is empty.
func (t *TDigest) Ranks(ctx context.Context, values ...float64) ([]Rank, error) {
	o := t.plain(ctx)
	ranks := read[tdigestpb.RankResponse](o, "Rank", &tdigestpb.RankRequest{Primitive: o.ref, Values: values}).Ranks
	o.needValues(len(ranks) == len(values))
	return result(o, convert(ranks, func(r *tdigestpb.Rank) Rank { return Rank{r.Rank, r.Share} }))
}

// Values returns the values at those of the positions that exist. Position 0 is the smallest value.
func (t *TDigest) Values(ctx context.Context, positions ...uint64) ([]float64, error) {
	o := t.plain(ctx)
	return result(o, read[tdigestpb.ValuesResponse](o, "Values", &tdigestpb.ValuesRequest{Primitive: o.ref, Ranks: positions}).Values)
}

// TrimmedMean returns the mean of the values between two quantiles, or [ErrNotFound] if the digest is empty.
func (t *TDigest) TrimmedMean(ctx context.Context, low, high float64) (float64, error) {
	o := t.plain(ctx)
	request := &tdigestpb.TrimmedMeanRequest{Primitive: o.ref, FromQuantile: low, ToQuantile: high}
	mean := read[tdigestpb.TrimmedMeanResponse](o, "TrimmedMean", request).Mean
	o.needValues(mean != nil)
	return result(o, orZero(mean))
}

// TDigestInfo summarizes a t-digest. Min and Max are 0 if it is empty.
type TDigestInfo struct {
	Count    uint64
	Min, Max float64
}

// Info returns the number of values, the smallest and the largest one.
func (t *TDigest) Info(ctx context.Context) (TDigestInfo, error) {
	o := t.plain(ctx)
	i := read[tdigestpb.InfoResponse](o, "Info", &tdigestpb.InfoRequest{Primitive: o.ref})
	return result(o, TDigestInfo{i.Count, i.GetMin(), i.GetMax()})
}

// Merge adds the values of another digest. Options: [IfVersion].
func (t *TDigest) Merge(ctx context.Context, source *TDigest, options ...Option) error {
	o := t.beginVersioned(ctx, options, 0)
	digest := from(o, &source.handle, func(o *operation) *tdigestpb.Digest {
		return read[tdigestpb.ExportResponse](o, "Export", &tdigestpb.ExportRequest{Primitive: o.ref}).Digest
	})
	if len(digest.GetMeans()) > 0 {
		write[tdigestpb.MergeResponse](o, "Merge", &tdigestpb.MergeRequest{Primitive: o.ref, Digest: digest})
	}
	return o.failure()
}
