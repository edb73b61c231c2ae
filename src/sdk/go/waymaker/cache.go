package waymaker

import (
	"context"
	"errors"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// CachePolicy limits a cache, and says which keys it evicts first. Each partition enforces an equal share of the limits.
type CachePolicy = synod.CacheConfig

// The values of the field Policy of a [CachePolicy].
const (
	EvictLRU  = synod.LeastRecentlyUsed
	EvictLFU  = synod.LeastFrequentlyUsed
	EvictFIFO = synod.Oldest
)

// CacheStats are the statistics of a cache.
type CacheStats = synod.CacheStats

type cache interface {
	Configure(context.Context, synod.CacheConfig) error
	Stats(context.Context) (synod.CacheStats, error)
}

// cache finds a hash store, or else a bucket.
func (c *Client) cache(ctx context.Context, name string) (cache, error) {
	_, key, err := open(ctx, c, get, HashStoreConfig{Name: name})
	if !errors.Is(err, synod.ErrNotFound) {
		return c.synod.Hash(key), err
	}
	bucket, key, err := open(ctx, c, get, KVConfig{Name: name})
	if errors.Is(err, synod.ErrNotFound) {
		return nil, errorf(synod.ErrNotFound, "no hash store or bucket has the name %q: create it first", name)
	} else if err == nil && !bucket.Cache {
		return nil, errorf(synod.ErrInvalid, "bucket %q keeps a history, so it cannot evict keys: create it with KVConfig.Cache", name)
	}
	return c.synod.Map(key), err
}

// CacheAttachPolicy sets the policy of a hash store, or of a bucket with [KVConfig].Cache.
func (c *Client) CacheAttachPolicy(ctx context.Context, name string, policy CachePolicy) error {
	cache, err := c.cache(ctx, name)
	if err != nil {
		return err
	}
	return wrap(cache.Configure(ctx, policy))
}

// CacheDetachPolicy removes the policy. The keys and their TTLs stay.
func (c *Client) CacheDetachPolicy(ctx context.Context, name string) error {
	return c.CacheAttachPolicy(ctx, name, CachePolicy{})
}

// CacheStats returns the statistics of a cache. All are 0 without a policy.
func (c *Client) CacheStats(ctx context.Context, name string) (CacheStats, error) {
	cache, err := c.cache(ctx, name)
	if err != nil {
		return CacheStats{}, err
	}
	return wrapped(cache.Stats(ctx))
}
