package waymaker

import (
	"cmp"
	"context"
	"slices"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

func convert[A, B any](values []A, f func(A) B) []B {
	converted := make([]B, len(values))
	for i, value := range values {
		converted[i] = f(value)
	}
	return converted
}

// keyspaceStore is a bucket with history.
type keyspaceStore struct {
	keyspace *synod.Keyspace[[]byte]
	config   KVConfig
}

type keyValue = synod.KeyValue[[]byte]

func kvEntry(kv keyValue) KVEntry {
	return KVEntry{Key: kv.Key, Value: kv.Value, Revision: uint64(kv.Revision), Deleted: kv.Revision != 0 && kv.Writes == 0}
}

func (s keyspaceStore) put(ctx context.Context, key string, value []byte, options ...synod.Option) (uint64, error) {
	if s.config.TTL > 0 {
		lease, err := s.keyspace.GrantLease(ctx, s.config.TTL, synod.ManualRenewal())
		if err != nil {
			return 0, err
		}
		options = append(options, synod.AttachTo(lease.ID()))
	}
	revision, err := s.keyspace.Put(ctx, key, value, options...)
	return uint64(revision), err
}

func (s keyspaceStore) get(ctx context.Context, key string) (KVEntry, error) {
	kv, err := s.keyspace.Get(ctx, key)
	return kvEntry(kv), err
}

func (s keyspaceStore) remove(ctx context.Context, key string) error {
	return failed(s.keyspace.Remove(ctx, key))
}

func (s keyspaceStore) keys(ctx context.Context) ([]string, error) {
	return synod.Collect(s.keyspace.Keys(ctx))
}

func (s keyspaceStore) history(ctx context.Context, key string) ([]KVEntry, error) {
	versions, err := synod.Collect(s.keyspace.History(ctx, key, synod.Limit(s.config.History)))
	return convert(versions, kvEntry), err
}

func (s keyspaceStore) watch(ctx context.Context, prefix string) (func() ([]KVEvent, error), error) {
	revision, err := s.keyspace.Revision(ctx)
	if err != nil {
		return nil, err
	}
	existing, err := synod.Collect(s.keyspace.Range(ctx, synod.Prefix(prefix), synod.AtRevision(revision)))
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(existing, func(a, b keyValue) int { return cmp.Compare(a.Revision, b.Revision) })
	initial := append(convert(existing, func(kv keyValue) KVEvent { return kvEntry(kv).event() }), KVEvent{})
	changes, err := s.keyspace.Watch(ctx, synod.Prefix(prefix), synod.AfterRevision(revision))
	return func() (events []KVEvent, _ error) {
		if events, initial = initial, nil; events != nil {
			return events, nil
		}
		event, err := changes.Next()
		return convert(event.Changes, func(c synod.KeyChange[[]byte]) KVEvent { return kvEntry(c.KeyValue).event() }), err
	}, err
}

// mapStore is a bucket that can evict keys.
type mapStore struct {
	entries *synod.Map[[]byte]
	config  KVConfig
}

func (s mapStore) put(ctx context.Context, key string, value []byte, options ...synod.Option) (uint64, error) {
	if s.config.TTL > 0 {
		options = append(options, synod.TTL(s.config.TTL))
	}
	return s.entries.Put(ctx, key, value, options...)
}

func (s mapStore) get(ctx context.Context, key string) (KVEntry, error) {
	entry, err := s.entries.Get(ctx, key)
	return KVEntry{Key: key, Value: entry.Value, Revision: entry.Version}, err
}

func (s mapStore) remove(ctx context.Context, key string) error {
	return failed(s.entries.Remove(ctx, key))
}

func (s mapStore) keys(ctx context.Context) ([]string, error) {
	return synod.Collect(s.entries.Keys(ctx))
}

func (s mapStore) history(ctx context.Context, key string) ([]KVEntry, error) {
	entry, err := s.get(ctx, key)
	if err != nil {
		return nil, err
	}
	return []KVEntry{entry}, nil
}

func (s mapStore) watch(ctx context.Context, prefix string) (func() ([]KVEvent, error), error) {
	changes, err := s.entries.Watch(ctx, synod.Prefix(prefix), synod.Initial())
	return func() ([]KVEvent, error) {
		event, err := changes.Next()
		if err != nil {
			return nil, err
		}
		if event.Change == synod.Synced {
			return []KVEvent{{}}, nil
		}
		return []KVEvent{KVEntry{event.Key, event.Value, event.Version, event.Version == 0}.event()}, nil
	}, err
}
