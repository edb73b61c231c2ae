package synod

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/hyperloglogpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// HyperLogLog estimates the number of different items.
type HyperLogLog struct{ sketch }

// HyperLogLogConfig has the options of a HyperLogLog. They cannot change after the first item.
type HyperLogLogConfig struct {
	// Precision is the base-2 logarithm of the size: 10 to 16. Defaults to 14, for a standard error of 0.8 %.
	Precision uint32
}

// HyperLogLog returns the HyperLogLog with a name.
func (c *Client) HyperLogLog(name string) *HyperLogLog {
	return &HyperLogLog{sketch{expiring{c.handle(typespb.Kind_KIND_HYPERLOGLOG, "hyperloglog.v1.HyperLogLog", name)}}}
}

// Configure creates the HyperLogLog, or replaces its options.
func (h *HyperLogLog) Configure(ctx context.Context, config HyperLogLogConfig) error {
	options := &commandpb.Options_Hyperloglog{Hyperloglog: &hyperloglogpb.Options{Precision: config.Precision}}
	return h.plain(ctx).setOptions(&commandpb.Options{OfType: options})
}

// Config returns the options of the HyperLogLog.
func (h *HyperLogLog) Config(ctx context.Context) (HyperLogLogConfig, error) {
	options, err := h.options(ctx)
	return HyperLogLogConfig{options.GetHyperloglog().GetPrecision()}, err
}

// Add adds an item, and reports whether the estimate can have changed. Options: [IfVersion].
func (h *HyperLogLog) Add(ctx context.Context, item string, options ...Option) (bool, error) {
	return h.AddAll(ctx, []string{item}, options...)
}

// AddAll is like Add for up to 1,000 items.
func (h *HyperLogLog) AddAll(ctx context.Context, items []string, options ...Option) (bool, error) {
	o := h.beginVersioned(ctx, options, 0)
	request := &hyperloglogpb.AddRequest{Primitive: o.ref, Items: itemBytes(items)}
	return result(o, write[hyperloglogpb.AddResponse](o, "Add", request).Changed)
}

// Count returns the estimated number of different items.
func (h *HyperLogLog) Count(ctx context.Context) (uint64, error) {
	o := h.plain(ctx)
	return result(o, read[hyperloglogpb.CountResponse](o, "Count", &hyperloglogpb.CountRequest{Primitive: o.ref}).Count)
}

// Merge adds the items of a HyperLogLog with the same precision. Options: [IfVersion].
func (h *HyperLogLog) Merge(ctx context.Context, source *HyperLogLog, options ...Option) error {
	o := h.beginVersioned(ctx, options, 0)
	registers := from(o, &source.handle, func(o *operation) []byte {
		return read[hyperloglogpb.ExportResponse](o, "Export", &hyperloglogpb.ExportRequest{Primitive: o.ref}).Registers
	})
	if len(registers) > 0 {
		write[hyperloglogpb.MergeResponse](o, "Merge", &hyperloglogpb.MergeRequest{Primitive: o.ref, Registers: registers})
	}
	return o.failure()
}
