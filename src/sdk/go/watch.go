package synod

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/mappb"
)

// Change says what an event reports. The event of each type names its changes.
type Change string

// Changes of data.
const (
	Present  Change = "present" // The data existed when a watch with [Initial] started.
	Synced   Change = "synced"  // All Present events were delivered.
	Inserted Change = "inserted"
	Added    Change = "added"
	Appended Change = "appended"
	Stored   Change = "stored"
	Updated  Change = "updated"
	Replaced Change = "replaced"
	Removed  Change = "removed"
	Deleted  Change = "deleted"
	Expired  Change = "expired" // A TTL has removed the data.
	Evicted  Change = "evicted" // A cache has removed the data.
	Trimmed  Change = "trimmed"
	Purged   Change = "purged"
	Cleared  Change = "cleared"
)

// Changes of locks and semaphores.
const (
	Queued   Change = "queued"
	Granted  Change = "granted"
	Renewed  Change = "renewed"
	Released Change = "released"
	Lost     Change = "lost"
	GaveUp   Change = "gave_up" // A request has stopped waiting for a lock or a message.
)

// Changes of messages.
const (
	Pushed       Change = "pushed"
	Popped       Change = "popped"
	Received     Change = "received"
	Delivered    Change = "delivered" // A request that was waiting has received messages.
	Acknowledged Change = "acknowledged"
	Returned     Change = "returned"
	DelayEnded   Change = "delay_ended"
	DeadLettered Change = "dead_lettered"
	Redriven     Change = "redriven"
	Discarded    Change = "discarded"
	Failed       Change = "failed"
)

// changeOf returns the name of the variant of an event.
func changeOf(event proto.Message) Change {
	m := event.ProtoReflect()
	if variant := m.WhichOneof(m.Descriptor().Oneofs().ByName("event")); variant != nil {
		return Change(variant.Name())
	}
	return ""
}

// removal returns the cause of a removal, if it was not a request.
func removal(requested Change, expired, evicted bool) Change {
	switch {
	case expired:
		return Expired
	case evicted:
		return Evicted
	}
	return requested
}

// Cursor is a position in the changes of one primitive. Store it to continue a watch with [After]. The command line
// and the other clients use the same text.
type Cursor string

func (o *operation) parseCursor() map[uint32]uint64 {
	if !o.has(optAfter) {
		return nil
	}
	positions := map[uint32]uint64{}
	for pair := range strings.SplitSeq(string(o.after), ",") {
		left, right, _ := strings.Cut(pair, ":")
		partition, badPartition := strconv.ParseUint(left, 10, 32)
		position, badPosition := strconv.ParseUint(right, 10, 64)
		if badPartition != nil || badPosition != nil {
			o.invalid("invalid cursor %q: use the cursor of an earlier watch, such as \"0:17,2:9\"", o.after)
		}
		positions[uint32(partition)] = position
	}
	return positions
}

func formatCursor(positions map[uint32]uint64) Cursor {
	pairs := convert(slices.Sorted(maps.Keys(positions)), func(partition uint32) string {
		return fmt.Sprintf("%d:%d", partition, positions[partition])
	})
	return Cursor(strings.Join(pairs, ","))
}

// Watcher delivers the changes of a primitive without a gap or a duplicate. Those of one key are in order.
type Watcher[E any] struct{ *Subscription[E] }

// watch returns after the group has acknowledged the watch.
func watch[E any](o *operation, event func(*commandpb.Event) E) (*Watcher[E], error) {
	return watchListed(o, event, nil)
}

// watchListed also supports Initial. It converts an entry to a Present event, and nil to the Synced event.
func watchListed[E any](o *operation, event func(*commandpb.Event) E, listed func(*mappb.Entry) E) (*Watcher[E], error) {
	s, err := o.watch(func(e *commandpb.Event) any { return event(e) }, func(e *mappb.Entry) any { return listed(e) })
	if err != nil {
		return nil, err
	}
	return &Watcher[E]{&Subscription[E]{s}}, nil
}

func (o *operation) watch(event func(*commandpb.Event) any, listed func(*mappb.Entry) any) (*subscription, error) {
	positions, listing := o.parseCursor(), o.has(optInitial)
	if listing && o.has(optAfter) {
		o.invalid("the options Initial and After exclude each other")
	}
	if o.err != nil {
		return nil, o.err
	}
	s := subscribe(o)
	// A feed reads only after the program has taken all events, so the cursor is also its position.
	changes := o.feed("Watch", func() proto.Message {
		request := &grouppb.WatchRequest{Primitive: o.ref, Kind: o.kind, Key: o.key, Prefix: o.prefix}
		if positions != nil {
			request.After = &grouppb.Cursor{Positions: maps.Clone(positions)}
		}
		return request
	})
	changes.endless, s.stale = true, changes.stale
	s.cursor = func() Cursor {
		if listing {
			return ""
		}
		return formatCursor(positions)
	}
	var response grouppb.WatchResponse
	follow := func(err error) {
		for ; err == nil; err = changes.receive(&response) {
			partition := response.Partition
			s.deliver(convert(response.Events, func(e *commandpb.Event) element {
				return element{decode: func() any { return event(e) }, advance: func() { positions[partition] = e.Position }}
			}), func() {
				if response.Position != 0 {
					positions[partition] = response.Position
				}
			})
		}
		s.end(err)
	}

	if !listing {
		if err := changes.start(&response); err != nil {
			s.Close()
			return nil, err
		}
		if positions == nil {
			positions = response.Cursor.GetPositions()
		}
		go follow(nil)
		return s, nil
	}
	initial, advance := o.listFeed()
	var chunk grouppb.ListResponse
	if err := initial.start(&chunk); err != nil {
		s.Close()
		return nil, err
	}
	positions, changes.started = chunk.Cursor.GetPositions(), true
	present := func(entry *mappb.Entry) element {
		return element{decode: func() any { return listed(entry) }}
	}
	// The listing counts as the stream of the watch, until that has responded.
	changes.live.Store(initial.used.node)
	go func() {
		var err error
		for ; err == nil; err = initial.receive(&chunk) {
			s.deliver(convert(advance(&chunk), present), func() {})
		}
		if err == io.EOF {
			synced := present(nil)
			synced.advance, err = func() { listing = false }, nil
			s.deliver([]element{synced}, func() {})
		}
		follow(err)
	}()
	return s, nil
}
