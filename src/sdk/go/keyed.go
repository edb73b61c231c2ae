package synod

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/mappb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
)

// optWatchKeys are the options for the watch of a type with keys.
const optWatchKeys = optAfter | optKey | optPrefix

// keyed has the methods of the types whose keys are distributed over all partitions. A call that covers all keys sees
// each partition at its own point in time.
type keyed struct{ handle }

// Len returns the number of keys or elements.
func (k *keyed) Len(ctx context.Context) (int, error) {
	o := k.plain(ctx)
	return result(o, int(read[grouppb.LenResponse](o, groupService+"Len", o.whole()).Len))
}

// Clear removes all keys or elements, partition by partition, and returns their number.
func (k *keyed) Clear(ctx context.Context, options ...Option) (int, error) {
	o := k.beginWrite(ctx, options, 0)
	return result(o, int(write[grouppb.ClearResponse](o, groupService+"Clear", o.whole()).Removed))
}

// Keys lists the keys or elements in order. Options: [Prefix], [From], [Before], [Limit].
func (k *keyed) Keys(ctx context.Context, options ...Option) iter.Seq2[string, error] {
	return listing(k.begin(ctx, options, optRange), listEntries, func(_ *operation, e *mappb.Entry) string { return e.Key })
}

func listEntries(o *operation) iter.Seq2[*mappb.Entry, error] {
	f, advance := o.listFeed()
	return chunks(f, advance)
}

// listFeed returns a listing. Pass each chunk to advance, so that the listing continues after it.
func (o *operation) listFeed() (f *feed, advance func(*grouppb.ListResponse) []*mappb.Entry) {
	request := &grouppb.ListRequest{
		Primitive: o.ref, Kind: o.kind, Prefix: orZero(o.prefix), Start: o.from, End: o.before, Limit: uint32(o.limit),
	}
	if o.key != nil {
		request.Start, request.End = *o.key, new(*o.key+"\x00")
	}
	f = o.feed("List", func() proto.Message { return request })
	return f, func(chunk *grouppb.ListResponse) []*mappb.Entry {
		if len(chunk.Entries) > 0 {
			request.After = last(chunk.Entries).Key
		}
		return chunk.Entries
	}
}

// Policy selects the entries that a cache evicts first.
type Policy int

// The eviction policies.
const (
	LeastRecentlyUsed Policy = iota
	LeastFrequentlyUsed
	Oldest // The entry whose last write is the longest ago.
)

// CacheConfig turns a map or hash into a cache. Each partition enforces an equal share of the limits. 0 means no limit.
// With the zero value, the primitive keeps all entries.
type CacheConfig struct {
	MaxEntries uint64
	// MaxBytes limits the total size of keys, names of fields, and values.
	MaxBytes uint64
	Policy   Policy
	// DefaultTTL applies to writes without a TTL.
	DefaultTTL time.Duration
}

func (c CacheConfig) wire(o *operation) *primitivepb.Eviction {
	if c == (CacheConfig{}) {
		return nil
	}
	return &primitivepb.Eviction{
		MaxEntries: c.MaxEntries, MaxBytes: c.MaxBytes, Policy: primitivepb.Eviction_Policy(c.Policy),
		DefaultTtlMs: o.millis("DefaultTTL", c.DefaultTTL),
	}
}

func cacheConfig(e *primitivepb.Eviction) CacheConfig {
	return CacheConfig{e.GetMaxEntries(), e.GetMaxBytes(), Policy(e.GetPolicy()), duration(e.GetDefaultTtlMs())}
}

// CacheStats are the statistics of a cache. Hits and misses are approximate.
type CacheStats struct {
	Entries, Bytes, Hits, Misses, Evictions, Expirations uint64
}

// cache has the methods of the types that can evict keys.
type cache struct{ keyed }

// Stats returns the statistics of a cache. All are 0 without a [CacheConfig].
func (c *cache) Stats(ctx context.Context) (CacheStats, error) {
	o := c.plain(ctx)
	s := read[primitivepb.StatsResponse](o, groupService+"Stats", o.whole())
	return result(o, CacheStats{s.Entries, s.Bytes, s.Hits, s.Misses, s.Evictions, s.Expirations})
}
