package synod

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/streampb"
)

// Follow is like Messages, but then waits for new messages. It needs no consumer, and only the permission to read. No
// stored message is skipped or repeated. It ends with [ErrCompacted] if the stream is deleted.
func (s *Stream[V]) Follow(ctx context.Context, from uint64, filter string) (*Subscription[StreamMessage[V]], error) {
	o := s.plain(ctx)
	f := &follower[V]{Subscription: subscribe[StreamMessage[V]](o), stream: s, appended: make(chan struct{}, 1)}
	f.stale = func() bool { return f.events.Load().Stale() }
	request := &streampb.ListRequest{Primitive: o.ref, Sequence: from, Filter: filter}
	err := f.watch(o.ctx)
	if err == nil {
		// The first page shows whether the filter is valid.
		read[streampb.ListResponse](o, "List", &streampb.ListRequest{Primitive: o.ref, Sequence: from, Filter: filter, Limit: 1})
		err = o.failure()
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	patient, cancel := context.WithTimeout(unobserved(o.ctx), forever)
	go func() { defer cancel(); f.end(f.listen(patient)) }()
	go func() { f.end(f.read(s.plain(patient), o, request)) }()
	return f.Subscription, nil
}

// follower lists the messages of a stream whenever a watch reports new ones.
type follower[V any] struct {
	*Subscription[StreamMessage[V]]
	stream   *Stream[V]
	events   atomic.Pointer[Watcher[StreamEvent]]
	last     atomic.Uint64 // The stream has reached this sequence number.
	appended chan struct{}
}

// watch starts a watch from now on.
func (f *follower[V]) watch(ctx context.Context) error {
	events, err := f.stream.Watch(ctx)
	if err != nil {
		return err
	}
	f.events.Store(events)
	info, err := f.stream.Info(ctx)
	if err == nil && f.last.Swap(info.LastSequence) > info.LastSequence {
		return f.deleted()
	}
	return err
}

func (f *follower[V]) deleted() error {
	return errorf(ErrCompacted, "stream %q was deleted, so its sequence numbers start again", f.stream.Name())
}

func (f *follower[V]) listen(ctx context.Context) error {
	for {
		switch event, err := f.events.Load().Next(); {
		case errors.Is(err, ErrCompacted):
			if err := f.watch(ctx); err != nil {
				return err
			}
		case err != nil:
			return err
		case event.Change == Deleted:
			return f.deleted()
		case event.Change == Appended:
			f.last.Store(max(f.last.Load(), event.Sequence))
		default:
			continue
		}
		signal(f.appended)
	}
}

// read has one operation for its calls, and one for the reader.
func (f *follower[V]) read(o, reader *operation, request *streampb.ListRequest) error {
	for {
		reached := f.last.Load()
		page := read[streampb.ListResponse](o, "List", request)
		if o.err != nil {
			return o.err
		}
		f.deliver(convert(page.Messages, func(m *streampb.Message) element[StreamMessage[V]] {
			return element[StreamMessage[V]]{decode: func() (StreamMessage[V], error) { return item(reader, f.stream.message(reader, m)) }}
		}), func() {})
		if page.NextSequence != 0 {
			request.Sequence = page.NextSequence
			continue
		}
		request.Sequence = max(request.Sequence, reached+1, last(page.Messages).GetSequence()+1)
		select {
		case <-f.appended:
		case <-f.ctx.Done():
		}
	}
}
