package waymaker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// KVConfig describes a bucket.
type KVConfig struct {
	Name string
	// History is the number of entries of each key that [Bucket.History] returns: 1 to 64. Defaults to 1.
	History int `json:",omitempty"`
	// TTL removes a key this long after its last write. 0 means no expiry.
	TTL time.Duration `json:",omitempty"`
	// Cache makes a bucket for [Client.CacheAttachPolicy]. It has no history, and revisions increase only within a key.
	Cache bool `json:",omitempty"`
}

// revisionAge is how long a bucket keeps all revisions, so that a watch can continue after a lost connection.
const revisionAge = 5 * time.Minute

func (c KVConfig) name() (string, string) { return "kv", c.Name }

func (c KVConfig) primitive(client *synod.Client, name string) primitive {
	if c.Cache {
		return client.Map(name)
	}
	return client.Keyspace(name)
}

func (c KVConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	switch {
	case c.History < 1 || c.History > 64 || c.Cache && c.History > 1:
		return errorf(synod.ErrInvalid, "History is %d: use 1 to 64, and 1 for a cache", c.History)
	case c.TTL < 0:
		return errorf(synod.ErrInvalid, "TTL is %v: it must not be negative", c.TTL)
	case c.Cache:
		return failed(client.Map(name).Create(ctx))
	}
	return client.Keyspace(name).Configure(ctx, synod.KeyspaceConfig{History: uint32(c.History), MaxAge: revisionAge})
}

// KVEntry is one write of a key.
type KVEntry struct {
	Key      string
	Value    []byte
	Revision uint64
	// Deleted marks the removal of the key.
	Deleted bool
}

// KVEvent has either Put or Delete. The zero value comes with the error that ends a watch.
type KVEvent struct{ Put, Delete *KVEntry }

// Bucket has keys with values and revisions.
type Bucket struct{ store bucketStore }

// bucketStore is the primitive behind a bucket.
type bucketStore interface {
	// put returns the new revision. Its options can only be IfVersion.
	put(ctx context.Context, key string, value []byte, options ...synod.Option) (uint64, error)
	get(ctx context.Context, key string) (KVEntry, error)
	remove(ctx context.Context, key string) error
	keys(ctx context.Context) ([]string, error)
	// history returns the newest entry first.
	history(ctx context.Context, key string) ([]KVEntry, error)
	// watch returns a function that waits for the next events, until the context is done. A zero event follows
	// the existing entries.
	watch(ctx context.Context, prefix string) (func() ([]KVEvent, error), error)
}

func (c *Client) bucket(ctx context.Context, mode mode, config KVConfig) (*Bucket, error) {
	config.History = cmp.Or(config.History, 1)
	return opened(ctx, c, mode, config, func(config KVConfig, name string) *Bucket {
		if config.Cache {
			return &Bucket{mapStore{c.synod.Map(name), config}}
		}
		return &Bucket{keyspaceStore{c.synod.Keyspace(name), config}}
	})
}

// CreateKV creates a bucket.
func (c *Client) CreateKV(ctx context.Context, config KVConfig) (*Bucket, error) {
	return c.bucket(ctx, create, config)
}

// GetOrCreateKV returns a bucket, and creates it if there is none.
func (c *Client) GetOrCreateKV(ctx context.Context, config KVConfig) (*Bucket, error) {
	return c.bucket(ctx, getOrCreate, config)
}

// KV returns an existing bucket, or the code "not_found".
func (c *Client) KV(ctx context.Context, name string) (*Bucket, error) {
	return c.bucket(ctx, get, KVConfig{Name: name})
}

// DeleteKV deletes a bucket with its keys.
func (c *Client) DeleteKV(ctx context.Context, name string) error {
	return remove(ctx, c, KVConfig{Name: name})
}

// Put sets a key, and returns its revision.
func (b *Bucket) Put(ctx context.Context, key string, value []byte) (uint64, error) {
	return wrapped(b.store.put(ctx, key, value))
}

// Create sets a key that does not exist, or returns the code "already_exists".
func (b *Bucket) Create(ctx context.Context, key string, value []byte) (uint64, error) {
	revision, err := b.Update(ctx, key, value, 0)
	if errors.Is(err, synod.ErrConflict) {
		err = errorf(synod.ErrAlreadyExists, "key %q exists", key)
	}
	return revision, err
}

// Update sets a key that has a revision, or returns the code "conflict". With 0, the key must not exist.
func (b *Bucket) Update(ctx context.Context, key string, value []byte, revision uint64) (uint64, error) {
	return wrapped(b.store.put(ctx, key, value, synod.IfVersion(revision)))
}

// Get returns the value of a key, or the code "not_found".
func (b *Bucket) Get(ctx context.Context, key string) ([]byte, error) {
	entry, err := b.GetEntry(ctx, key)
	return entry.Value, err
}

// GetEntry is like Get, and also returns the revision.
func (b *Bucket) GetEntry(ctx context.Context, key string) (KVEntry, error) {
	return wrapped(b.store.get(ctx, key))
}

// Delete removes a key. It succeeds if there is none.
func (b *Bucket) Delete(ctx context.Context, key string) error {
	return ignore(synod.ErrNotFound, b.store.remove(ctx, key))
}

// Keys returns all keys in order.
func (b *Bucket) Keys(ctx context.Context) ([]string, error) { return wrapped(b.store.keys(ctx)) }

// History returns the last entries of a key, the oldest first, or the code "not_found". A deleted key keeps them for
// about 5 minutes.
func (b *Bucket) History(ctx context.Context, key string) ([]KVEntry, error) {
	entries, err := b.store.history(ctx, key)
	if err == nil && len(entries) == 0 {
		err = errorf(synod.ErrNotFound, "key %q has no history", key)
	}
	slices.Reverse(entries)
	return entries, wrap(err)
}

// KVWatcher delivers the existing entries, then all changes without a gap.
type KVWatcher struct {
	filter  []string
	receive func() ([]KVEvent, error)
	events  []KVEvent
	cancel  context.CancelFunc
	stopped atomic.Bool
	marks   bool
}

// MarkExisting makes Next return one zero [KVEvent] after the existing entries. Call it before Next.
func (w *KVWatcher) MarkExisting() { w.marks = true }

// WatchAll watches all keys until the context is done.
func (b *Bucket) WatchAll(ctx context.Context) (*KVWatcher, error) { return b.Watch(ctx, ">") }

// Watch watches a key until the context is done. Among its tokens between dots, "*" matches any one, and ">" at the end
// matches one or more.
func (b *Bucket) Watch(ctx context.Context, key string) (*KVWatcher, error) {
	w, prefix := &KVWatcher{filter: strings.Split(key, ".")}, key
	if i := strings.IndexAny(key, "*>"); i >= 0 {
		prefix = key[:i]
	}
	ctx, w.cancel = context.WithCancel(ctx)
	var err error
	if w.receive, err = b.store.watch(ctx, prefix); err != nil {
		w.cancel()
		return nil, wrap(err)
	}
	return w, nil
}

// Next waits for the next event. After Stop, it returns an error.
func (w *KVWatcher) Next() (KVEvent, error) {
	for !w.stopped.Load() {
		if len(w.events) == 0 {
			var err error
			if w.events, err = w.receive(); err != nil {
				return KVEvent{}, wrap(err)
			}
			continue
		}
		event := w.events[0]
		w.events = w.events[1:]
		if entry := cmp.Or(event.Put, event.Delete); entry == nil && w.marks || entry != nil && w.matches(entry.Key) {
			return event, nil
		}
	}
	return KVEvent{}, errorf(synod.ErrCancelled, "the watch was stopped")
}

func (w *KVWatcher) matches(key string) bool {
	tokens := strings.Split(key, ".")
	for i, wanted := range w.filter {
		switch {
		case i == len(tokens):
			return false
		case wanted == ">" && i == len(w.filter)-1:
			return true
		case wanted != "*" && wanted != tokens[i]:
			return false
		}
	}
	return len(tokens) == len(w.filter)
}

// Stop ends the watch.
func (w *KVWatcher) Stop() {
	w.stopped.Store(true)
	w.cancel()
}

func (e KVEntry) event() KVEvent {
	if e.Deleted {
		return KVEvent{Delete: &e}
	}
	return KVEvent{Put: &e}
}
