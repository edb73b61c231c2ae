package synod

import (
	"context"
	"iter"
	"sync"
)

// Subscription delivers events or messages until it is closed, or the context of the call that started it is done. It
// continues across lost connections. Only one goroutine at a time can read it.
type Subscription[T any] struct{ *subscription }

// subscription has no type parameter, so that programs compile it only once.
type subscription struct {
	// reader has the errors of the codec. Only the goroutine of the reader changes it.
	reader *operation
	ctx    context.Context
	cancel context.CancelFunc
	stale  func() bool
	// cursor is optional, and has the lock.
	cursor func() Cursor
	// credit is optional. It lets the group send a message in place of one that the reader is done with.
	credit func()
	taken  bool  // The reader has an element whose credit is not returned.
	err    error // The end, after the reader has got it.

	mu      sync.Mutex
	waiting []element
	ended   error
	ready   chan struct{} // Closed while there is an element, and after the end.
	drained chan struct{}
}

// element waits for the reader.
type element struct {
	// decode runs in the goroutine of the reader.
	decode func() any
	// advance is optional. It moves the cursor, and has the lock.
	advance func()
	// keeper extends a message.
	keeper *keeper
}

// typed gives the result of a start its type of elements.
func typed[T any](s *subscription, err error) (*Subscription[T], error) {
	if err != nil {
		return nil, err
	}
	return &Subscription[T]{s}, nil
}

// subscribe gives the operation a context that ends with the subscription.
func subscribe(o *operation) *subscription {
	s := &subscription{reader: o, ready: make(chan struct{}), drained: make(chan struct{}, 1)}
	s.ctx, s.cancel = o.client.untilClose(o.ctx)
	o.ctx = s.ctx
	context.AfterFunc(s.ctx, func() { s.end(nil) })
	return s
}

// update changes the state, and wakes the goroutines that wait for it.
func (s *subscription) update(change func()) (ready <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasReady := len(s.waiting) > 0 || s.ended != nil
	change()
	if s.ended == nil && s.ctx.Err() != nil {
		s.ended = contextError(s.ctx)
	}
	if isReady := len(s.waiting) > 0 || s.ended != nil; isReady && !wasReady {
		close(s.ready)
	} else if wasReady && !isReady {
		s.ready = make(chan struct{})
		signal(s.drained)
	}
	return s.ready
}

func (s *subscription) push(elements []element) {
	s.update(func() { s.waiting = append(s.waiting, elements...) })
}

// deliver waits until the reader has taken the elements, and then moves the cursor. It returns early at the end.
func (s *subscription) deliver(elements []element, advance func()) {
	if len(elements) > 0 {
		s.push(elements)
		select {
		case <-s.drained:
		case <-s.ctx.Done():
		}
	}
	s.update(func() {
		// The cursor must not pass elements that the reader will never get.
		if s.ctx.Err() == nil {
			advance()
		}
	})
}

// end records the first reason for the end.
func (s *subscription) end(err error) {
	s.update(func() {
		if s.ended == nil && s.ctx.Err() == nil {
			s.ended = err
		}
	})
	s.cancel()
}

// take waits for an element. It returns ErrCancelled or ErrTimeout without ending the subscription if ctx is done first.
func (s *subscription) take(ctx context.Context) (next element, err error) {
	for s.err == nil && next.decode == nil {
		if ctx.Err() != nil {
			return next, contextError(ctx)
		}
		select {
		case <-s.Ready():
		case <-ctx.Done():
			continue
		}
		s.update(func() {
			if s.err = s.ended; s.err == nil && s.ctx.Err() == nil && len(s.waiting) > 0 && !s.waiting[0].keeper.lost() {
				next, s.waiting[0] = s.waiting[0], next
				if s.waiting = s.waiting[1:]; next.advance != nil {
					next.advance()
				}
			}
		})
	}
	return next, s.err
}

// Ready returns a channel for a select statement. It is closed when Next has a result, unless a waiting message is lost
// at that moment. Call it again for each element. As with Next, the group then sends a message in place of the last one.
func (s *subscription) Ready() <-chan struct{} {
	free := 0
	if s.taken {
		s.taken, free = false, 1
	}
	ready := s.update(func() {
		for len(s.waiting) > 0 && s.waiting[0].keeper.lost() {
			giveBack([]*keeper{s.waiting[0].keeper})
			s.waiting, free = s.waiting[1:], free+1
		}
	})
	for ; free > 0 && s.credit != nil; free-- {
		s.credit()
	}
	return ready
}

// Next waits for the next element. After an error with a [*DecodeError], it continues with the following element. Any
// other error ends the subscription: [ErrCancelled] after Close, and [ErrCompacted] if a watch has missed events.
func (s *Subscription[T]) Next() (element T, err error) { return s.NextContext(context.Background()) }

// NextContext is like Next, but returns the error of the context if that is done first. The subscription then continues,
// and loses nothing.
func (s *Subscription[T]) NextContext(ctx context.Context) (element T, err error) {
	value, err := s.next(ctx)
	element, _ = value.(T)
	return element, err
}

func (s *subscription) next(ctx context.Context) (any, error) {
	next, err := s.take(ctx)
	if err != nil {
		return nil, err
	}
	if s.taken = true; next.keeper != nil {
		next.keeper.stop()
	}
	return item(s.reader, next.decode())
}

// All yields the results of Next, up to the error that ends the subscription. Leaving the loop closes it.
func (s *Subscription[T]) All() iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		defer s.Close()
		for yield(s.Next()) && s.err == nil {
		}
	}
}

// Stale reports whether the subscription is cut off from the group, or has ended. Changes that it has not delivered can
// then be of any age. Any goroutine can call it.
func (s *subscription) Stale() bool { return s.ctx.Err() != nil || s.stale() }

// Cursor returns the position of a watch after the last event that was read. With [Initial], it is empty before [Synced].
// A subscription to messages has none.
func (s *subscription) Cursor() (cursor Cursor) {
	if s.cursor != nil {
		s.update(func() { cursor = s.cursor() })
	}
	return cursor
}

// Close ends the subscription, and returns the messages that wait in the client. Any goroutine can call it, also more
// than once.
func (s *subscription) Close() { s.cancel() }
