package synod

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/mappb"
)

const (
	copyBytesDefault = 64 << 20
	// copyEntryBytes is what each entry counts in addition to its key and value.
	copyEntryBytes = 100
	// copyFirstLoads is how often the first load starts, if the map changes faster than it can be read.
	copyFirstLoads                 = 3
	copyDelayFirst, copyDelayLimit = 100 * time.Millisecond, 2 * time.Second
)

// LocalCopy has the entries of a map in the memory of this program, and keeps them current until it is closed. Any
// goroutine can read it.
//
// If the copy has missed changes, or the group was restored, it loads the map again. Until that is complete, reads return
// the earlier entries. A write, even one of this program, arrives shortly after it has returned.
type LocalCopy[V any] struct {
	*copier
	m *Map[V]
}

// LocalCopy loads the map, and returns when the copy is complete. The context limits only this first load. Options:
// [Prefix], [MaxBytes].
func (m *Map[V]) LocalCopy(ctx context.Context, options ...Option) (*LocalCopy[V], error) {
	c, err := startCopy(m.begin(ctx, options, optPrefix|optMaxBytes))
	if err != nil {
		return nil, err
	}
	return &LocalCopy[V]{c, m}, nil
}

// Get returns the value of a key, or [ErrNotFound]. It sends nothing. After the map has exceeded [MaxBytes], all reads
// return [ErrResourceExhausted], and after Close [ErrCancelled].
func (c *LocalCopy[V]) Get(key string) (Versioned[V], error) {
	entry, err := c.entry(key)
	if err != nil {
		return Versioned[V]{}, err
	}
	o := c.m.parse(nil, 0)
	return result(o, Versioned[V]{c.decode(o, entry), entry.version})
}

// Entries returns all entries in the order of their keys. With a [*DecodeError], it returns those that the codec accepts.
func (c *LocalCopy[V]) Entries() ([]Entry[V], error) {
	entries, err := c.sorted()
	if err != nil {
		return nil, err
	}
	o := c.m.parse(nil, 0)
	return result(o, decodeEach(o, entries, func(e copied) Entry[V] { return Entry[V]{e.key, c.decode(o, e), e.version} }))
}

// decode returns a value that the program can change.
func (c *LocalCopy[V]) decode(o *operation, entry copied) V {
	o.decoding = entry.key
	return decode(o, c.m.codec, bytes.Clone(entry.value))
}

type copied struct {
	key     string
	value   []byte
	version uint64
}

// copyTable is one load of a map, with the changes since then.
type copyTable struct {
	entries map[string]copied
	bytes   int
	changes *feed
	// caughtUp is false from the start of each stream until it has delivered the earlier changes.
	caughtUp bool
	// tooLarge is true if the listing has exceeded the limit.
	tooLarge bool
}

// apply ignores a change of an earlier version, because a listing can be ahead of the changes.
func (t *copyTable) apply(change *mappb.Event) {
	key := change.GetKey()
	written := cmp.Or(change.GetInserted().GetValue(), change.GetUpdated().GetValue())
	if cmp.Or(written, change.GetRemoved().GetValue()).GetVersion() >= t.entries[key].version {
		t.set(key, written)
	}
}

// set removes the entry if there is no value.
func (t *copyTable) set(key string, value wireVersioned) {
	if previous, ok := t.entries[key]; ok {
		t.bytes -= copyEntryBytes + len(key) + len(previous.value)
		delete(t.entries, key)
	}
	if value.GetVersion() != 0 {
		t.bytes += copyEntryBytes + len(key) + len(value.GetValue())
		t.entries[key] = copied{key, value.GetValue(), value.GetVersion()}
	}
}

// copier has no type parameter, so that programs compile it only once.
type copier struct {
	o      *operation
	cancel context.CancelFunc
	// settled is closed when the first load is complete, or the copy has ended.
	settled chan struct{}

	mu    sync.RWMutex
	table *copyTable // Nil before the first load, and after the end.
	err   error
}

func startCopy(o *operation) (*copier, error) {
	if o.err != nil {
		return nil, o.err
	}
	c, ctx := &copier{o: o, settled: make(chan struct{})}, o.ctx
	o.ctx, c.cancel = o.client.untilClose(context.WithoutCancel(ctx))
	go c.run()
	select {
	case <-c.settled:
		if err := c.read(func(*copyTable) {}); err != nil {
			return nil, err
		}
		return c, nil
	case <-ctx.Done():
		c.Close()
		return nil, contextError(ctx)
	}
}

// Current reports whether the copy has caught up with the map, and receives its changes. Otherwise, its entries can be
// of any age. It takes a few seconds to notice a connection that has become silent.
func (c *copier) Current() (current bool) {
	return c.read(func(t *copyTable) { current = t.caughtUp && !t.changes.stale() }) == nil && current
}

// Close ends the copy, and frees its entries.
func (c *copier) Close() { c.cancel() }

func (c *copier) read(use func(*copyTable)) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.err != nil {
		return c.err
	}
	if c.o.ctx.Err() != nil {
		return contextError(c.o.ctx)
	}
	use(c.table)
	return nil
}

func (c *copier) entry(key string) (entry copied, err error) {
	if err = c.read(func(t *copyTable) { entry = t.entries[key] }); err == nil && entry.version == 0 {
		err = errorf(ErrNotFound, "key %q not found in map %q", key, c.o.Name())
	}
	return entry, err
}

func (c *copier) sorted() (entries []copied, err error) {
	err = c.read(func(t *copyTable) { entries = slices.Collect(maps.Values(t.entries)) })
	slices.SortFunc(entries, func(a, b copied) int { return strings.Compare(a.key, b.key) })
	return entries, err
}

// run keeps the copy current until it ends. Only this goroutine changes the copier.
func (c *copier) run() {
	defer c.cancel()
	for loads, delay := 1, copyDelayFirst; ; loads, delay = loads+1, min(2*delay, copyDelayLimit) {
		table := &copyTable{entries: map[string]copied{}}
		err := c.follow(table)
		isFirst := c.table == nil
		if c.o.ctx.Err() != nil || table.tooLarge || isFirst && (loads == copyFirstLoads || !errors.Is(err, ErrCompacted)) {
			c.end(err)
			return
		}
		if c.table == table {
			delay = copyDelayFirst
		}
		c.o.client.log().Warn("synod: local copy is outdated, will load it again", "primitive", c.o.Name(), "error", err)
		select {
		case <-c.o.ctx.Done():
		case <-time.After(delay/2 + rand.N(delay/2)):
		}
	}
}

func (c *copier) end(err error) {
	if c.table == nil {
		defer close(c.settled)
	} else if c.o.ctx.Err() == nil {
		c.o.client.log().Warn("synod: local copy has ended", "primitive", c.o.Name(), "error", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.table, c.err = nil, err
}

func (c *copier) limit() int {
	if c.o.has(optMaxBytes) {
		return c.o.maxBytes
	}
	return copyBytesDefault
}

// check returns the error for a listing that is too large.
func (c *copier) check(table *copyTable) error {
	limit := c.limit()
	if table.bytes <= limit {
		return nil
	}
	table.tooLarge = true
	e := errorf(ErrResourceExhausted,
		"the local copy of map %q exceeds its limit of %d bytes: raise MaxBytes, or copy only a Prefix", c.o.Name(), limit)
	e.final = true
	return e
}

// list fills a table, and returns the cursor at which the listing has started.
func (c *copier) list(table *copyTable) (positions map[uint32]uint64, _ error) {
	listing, advance := c.o.listFeed()
	for entry, err := range chunks(listing, func(chunk *grouppb.ListResponse) []*mappb.Entry {
		if positions == nil {
			positions = chunk.Cursor.GetPositions()
		}
		return advance(chunk)
	}) {
		if err == nil {
			table.set(entry.Key, entry)
			err = c.check(table)
		}
		if err != nil {
			return nil, err
		}
	}
	return positions, nil
}

// follow loads a table, and applies changes until there is an error. Readers get the table when it has caught up.
func (c *copier) follow(table *copyTable) error {
	o := c.o
	positions, err := c.list(table)
	if err != nil {
		return err
	}
	table.changes = o.feed("Watch", func() proto.Message {
		c.mu.Lock()
		defer c.mu.Unlock()
		table.caughtUp = false
		return &grouppb.WatchRequest{Primitive: o.ref, Kind: o.kind, Prefix: o.prefix, After: &grouppb.Cursor{Positions: maps.Clone(positions)}}
	})
	table.changes.endless = true
	defer table.changes.disconnect()
	var response grouppb.WatchResponse
	var behind map[uint32]uint64
	for err = table.changes.start(&response); err == nil; err = table.changes.receive(&response) {
		if response.Cursor != nil {
			behind = response.Latest.GetPositions()
		} else {
			positions[response.Partition] = response.Position
		}
		maps.DeleteFunc(behind, func(partition uint32, latest uint64) bool { return positions[partition] >= latest })
		if err := c.apply(table, &response, len(behind) == 0); err != nil {
			return err
		}
	}
	return err
}

func (c *copier) apply(table *copyTable, response *grouppb.WatchResponse, caughtUp bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, event := range response.Events {
		table.apply(event.GetMap())
		if limit := c.limit(); table.bytes > limit {
			// The removals of a clear can follow later writes, so only a listing shows that the map is too large.
			table.caughtUp = false
			return errorf(ErrCompacted, "changes took the local copy of map %q above its limit of %d bytes", c.o.Name(), limit)
		}
	}
	if table.caughtUp = caughtUp; caughtUp && c.table != table {
		if c.table == nil {
			close(c.settled)
		}
		c.table = table
	}
	return nil
}
