package waymaker

import (
	"context"
	"errors"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// HashStoreConfig describes a hash store.
type HashStoreConfig struct{ Name string }

func (c HashStoreConfig) name() (string, string) { return "hash", c.Name }

func (c HashStoreConfig) primitive(client *synod.Client, name string) primitive {
	return client.Hash(name)
}

func (c HashStoreConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return failed(client.Hash(name).Create(ctx))
}

// HashStore has fields with values under each key, like the hashes of Redis.
type HashStore struct{ hash *synod.Hash[[]byte] }

// CreateHashStore returns a hash store, and creates it if there is none.
func (c *Client) CreateHashStore(ctx context.Context, config HashStoreConfig) (*HashStore, error) {
	return opened(ctx, c, create, config, func(_ HashStoreConfig, name string) *HashStore { return &HashStore{c.synod.Hash(name)} })
}

// Set sets a field, and reports whether it is new.
func (h *HashStore) Set(ctx context.Context, key, field string, value []byte) (bool, error) {
	added, err := h.SetMany(ctx, key, map[string][]byte{field: value})
	return added > 0, err
}

// SetMany sets fields atomically, and returns how many are new.
func (h *HashStore) SetMany(ctx context.Context, key string, fields map[string][]byte) (int, error) {
	written, err := h.hash.Set(ctx, key, fields)
	return written.Added, wrap(err)
}

// SetNX sets a field that does not exist, and reports whether it did so.
func (h *HashStore) SetNX(ctx context.Context, key, field string, value []byte) (bool, error) {
	_, err := h.hash.Set(ctx, key, map[string][]byte{field: value}, synod.IfAbsent())
	return err == nil, ignore(synod.ErrAlreadyExists, err)
}

// Get returns the value of a field, or nil if there is none.
func (h *HashStore) Get(ctx context.Context, key, field string) ([]byte, error) {
	found, err := h.hash.Get(ctx, key, field)
	if err != nil {
		return nil, ignore(synod.ErrNotFound, err)
	}
	return present(found.Value), nil
}

// present tells an empty value from a missing one.
func present(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// Exists reports whether a field exists.
func (h *HashStore) Exists(ctx context.Context, key, field string) (bool, error) {
	value, err := h.Get(ctx, key, field)
	return value != nil, err
}

// GetAll returns all fields of a key.
func (h *HashStore) GetAll(ctx context.Context, key string) (map[string][]byte, error) {
	fields := map[string][]byte{}
	for field, err := range h.hash.Fields(ctx, key) {
		if err != nil {
			return nil, wrap(err)
		}
		fields[field.Key] = field.Value
	}
	return fields, nil
}

// Delete removes fields, and returns how many existed.
func (h *HashStore) Delete(ctx context.Context, key string, fields ...string) (int, error) {
	return wrapped(h.hash.Remove(ctx, key, fields))
}

// Len returns the number of fields of a key.
func (h *HashStore) Len(ctx context.Context, key string) (int, error) {
	return wrapped(h.hash.Count(ctx, key))
}

// IncrBy adds to the decimal number in a field, and returns the sum.
func (h *HashStore) IncrBy(ctx context.Context, key, field string, delta int64) (int64, error) {
	return wrapped(h.hash.Increment(ctx, key, field, delta))
}

// Expire removes a key after a time.
func (h *HashStore) Expire(ctx context.Context, key string, ttl time.Duration) error {
	return wrap(h.hash.Expire(ctx, key, ttl))
}

// SetStoreConfig describes a set store.
type SetStoreConfig struct{ Name string }

func (c SetStoreConfig) name() (string, string) { return "set", c.Name }

func (c SetStoreConfig) primitive(client *synod.Client, name string) primitive {
	return client.MultiMap(name)
}

func (c SetStoreConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return failed(client.MultiMap(name).Create(ctx))
}

// SetStore has a set of members under each key, like the sets of Redis.
type SetStore struct{ sets *synod.MultiMap }

// CreateSetStore returns a set store, and creates it if there is none.
func (c *Client) CreateSetStore(ctx context.Context, config SetStoreConfig) (*SetStore, error) {
	return opened(ctx, c, create, config, func(_ SetStoreConfig, name string) *SetStore { return &SetStore{c.synod.MultiMap(name)} })
}

// Add adds members, and returns how many are new.
func (s *SetStore) Add(ctx context.Context, key string, members ...string) (int, error) {
	return wrapped(s.sets.Add(ctx, key, members))
}

// Remove removes members, and returns how many existed.
func (s *SetStore) Remove(ctx context.Context, key string, members ...string) (int, error) {
	return wrapped(s.sets.Remove(ctx, key, members))
}

// IsMember reports whether a key has a member.
func (s *SetStore) IsMember(ctx context.Context, key, member string) (bool, error) {
	return wrapped(s.sets.Contains(ctx, key, member))
}

// Members returns the members of a key in order.
func (s *SetStore) Members(ctx context.Context, key string) ([]string, error) {
	return wrapped(synod.Collect(s.sets.Values(ctx, key)))
}

// Len returns the number of members of a key.
func (s *SetStore) Len(ctx context.Context, key string) (int, error) {
	return wrapped(s.sets.Count(ctx, key))
}

// Union returns the members that any of the keys has.
func (s *SetStore) Union(ctx context.Context, keys ...string) ([]string, error) {
	return wrapped(synod.Collect(s.sets.Union(ctx, keys...)))
}

// Inter returns the members that all keys have.
func (s *SetStore) Inter(ctx context.Context, keys ...string) ([]string, error) {
	return wrapped(synod.Collect(s.sets.Intersection(ctx, keys...)))
}

// Diff returns the members that only the first key has.
func (s *SetStore) Diff(ctx context.Context, keys ...string) ([]string, error) {
	return wrapped(synod.Collect(s.sets.Difference(ctx, keys...)))
}

// Expire removes a key after a time.
func (s *SetStore) Expire(ctx context.Context, key string, ttl time.Duration) error {
	return wrap(s.sets.Expire(ctx, key, ttl))
}

// QueueConfig describes a queue.
type QueueConfig struct {
	Name string
	// MaxLen limits the number of values. 0 or less means no limit.
	MaxLen int64 `json:",omitempty"`
}

func (c QueueConfig) name() (string, string) { return "queue", c.Name }

func (c QueueConfig) primitive(client *synod.Client, name string) primitive {
	return client.Queue(name)
}

func (c QueueConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.Queue(name).Configure(ctx, synod.QueueConfig{MaxLen: limit(c.MaxLen)})
}

// Queue has values in order, like a list of Redis.
type Queue struct{ queue *synod.Queue[[]byte] }

// CreateQueue creates a queue.
func (c *Client) CreateQueue(ctx context.Context, config QueueConfig) (*Queue, error) {
	return opened(ctx, c, create, config, func(_ QueueConfig, name string) *Queue { return &Queue{c.synod.Queue(name)} })
}

// Push adds values at the end, and returns the new length.
func (q *Queue) Push(ctx context.Context, values ...[]byte) (int, error) {
	return wrapped(q.queue.PushAll(ctx, values))
}

// PushFront is like Push at the front. The first value becomes the first of the queue.
func (q *Queue) PushFront(ctx context.Context, values ...[]byte) (int, error) {
	return wrapped(q.queue.PushAll(ctx, values, synod.ToFront()))
}

// Pop removes and returns the first value, or nil if there is none.
func (q *Queue) Pop(ctx context.Context) ([]byte, error) { return popped(q.queue.Pop(ctx)) }

// PopBack is like Pop for the last value.
func (q *Queue) PopBack(ctx context.Context) ([]byte, error) {
	return popped(q.queue.Pop(ctx, synod.FromBack()))
}

func popped(values [][]byte, err error) ([]byte, error) {
	if len(values) == 0 {
		return nil, wrap(err)
	}
	return present(values[0]), nil
}

// PopWait is like Pop, and waits up to maxWait for a value.
func (q *Queue) PopWait(ctx context.Context, maxWait time.Duration) ([]byte, error) {
	for end := time.Now().Add(maxWait); ; {
		messages, err := q.queue.Receive(ctx, synod.Wait(max(time.Until(end), 0)))
		if len(messages) == 0 {
			return nil, wrap(err)
		}
		// After a long pause, another client can have the value.
		if err := messages[0].Ack(ctx); !errors.Is(err, synod.ErrNotHeld) {
			return present(messages[0].Value), wrap(err)
		}
	}
}

// Len returns the number of values.
func (q *Queue) Len(ctx context.Context) (int, error) {
	status, err := q.queue.Status(ctx)
	return status.Ready, wrap(err)
}

// Values returns all values in order, without removing them.
func (q *Queue) Values(ctx context.Context) ([][]byte, error) {
	messages, err := synod.Collect(q.queue.Jobs(ctx, synod.JobReady))
	return convert(messages, func(m synod.JobInfo[[]byte]) []byte { return m.Value }), wrap(err)
}
