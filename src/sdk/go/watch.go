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

// Watcher delivers the changes of a primitive without a gap or a duplicate. Those of one key are in order.
type Watcher[E any] struct {
	*Subscription[E]
	positions map[uint32]uint64
	initial   *feed // The listing before the changes, until it has ended.
}

// Cursor returns the position after the last event that was read. With [Initial], it is empty before [Synced].
func (w *Watcher[E]) Cursor() Cursor {
	if w.initial != nil {
		return ""
	}
	pairs := convert(slices.Sorted(maps.Keys(w.positions)), func(partition uint32) string {
		return fmt.Sprintf("%d:%d", partition, w.positions[partition])
	})
	return Cursor(strings.Join(pairs, ","))
}

// watch returns after the group has acknowledged the watch.
func watch[E any](o *operation, event func(*commandpb.Event) E) (*Watcher[E], error) {
	return watchListed(o, event, nil)
}

// watchListed also supports Initial. It converts an entry to a Present event, and nil to the Synced event.
func watchListed[E any](o *operation, event func(*commandpb.Event) E, listed func(*mappb.Entry) E) (*Watcher[E], error) {
	w := &Watcher[E]{positions: o.parseCursor()}
	if o.has(optInitial) && o.has(optAfter) {
		o.invalid("the options Initial and After exclude each other")
	}
	if o.err != nil {
		return nil, o.err
	}
	w.Subscription = subscribe[E](o)
	changes := &feed{client: o.client, ctx: o.ctx, method: groupService + "Watch", endless: true}
	changes.request = func() proto.Message {
		request := &grouppb.WatchRequest{Primitive: o.ref, Kind: o.kind, Key: o.key, Prefix: o.prefix}
		if w.positions != nil {
			request.After = &grouppb.Cursor{Positions: w.positions}
		}
		return request
	}

	var entries []*mappb.Entry
	var advance func(*grouppb.ListResponse) []*mappb.Entry
	response := &grouppb.WatchResponse{}
	receive := func() (err error) {
		var cursor *grouppb.Cursor
		if w.initial != nil {
			var chunk grouppb.ListResponse
			err = w.initial.receive(&chunk)
			cursor, entries = chunk.Cursor, advance(&chunk)
		} else if err = changes.receive(response); err == nil {
			cursor = response.Cursor
		}
		if w.positions == nil {
			w.positions = cursor.GetPositions()
		}
		return err
	}
	w.pull = func() (element E, skipped, ended error) {
		for ended == nil {
			if len(entries) > 0 {
				element, skipped = item(o, listed(entries[0]))
				entries = entries[1:]
				return element, skipped, nil
			}
			if events := response.Events; len(events) > 0 {
				w.positions[response.Partition], response.Events = events[0].Position, events[1:]
				element, skipped = item(o, event(events[0]))
				return element, skipped, nil
			}
			if response.Position != 0 {
				w.positions[response.Partition] = response.Position
			}
			if ended = receive(); ended == io.EOF {
				w.initial, changes.started = nil, true
				return listed(nil), nil, nil
			}
		}
		return element, nil, ended
	}
	if o.has(optInitial) {
		w.initial, advance = o.listFeed()
	}
	if err := receive(); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}
