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
	return typed[StreamMessage[V]](o.followMessages(from, filter, func(m *streampb.Message) any { return s.message(o, m) }))
}

func (o *operation) followMessages(from uint64, filter string, message func(*streampb.Message) any) (*subscription, error) {
	f := &follower{subscription: subscribe(o), stream: &Stream[[]byte]{*o.handle, Bytes}, appended: make(chan struct{}, 1)}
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
	go func() { f.end(f.read(o.plain(patient), request, message)) }()
	return f.subscription, nil
}

// follower lists the messages of a stream whenever a watch reports new ones.
type follower struct {
	*subscription
	stream   *Stream[[]byte]
	events   atomic.Pointer[Watcher[StreamEvent]]
	last     atomic.Uint64 // The stream has reached this sequence number.
	appended chan struct{}
}

// watch starts a watch from now on.
func (f *follower) watch(ctx context.Context) error {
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

func (f *follower) deleted() error {
	return errorf(ErrCompacted, "stream %q was deleted, so its sequence numbers start again", f.stream.Name())
}

func (f *follower) listen(ctx context.Context) error {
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

func (f *follower) read(o *operation, request *streampb.ListRequest, message func(*streampb.Message) any) error {
	for {
		reached := f.last.Load()
		page := read[streampb.ListResponse](o, "List", request)
		if o.err != nil {
			return o.err
		}
		f.deliver(convert(page.Messages, func(m *streampb.Message) element {
			return element{decode: func() any { return message(m) }}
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
