package synod

import (
	"context"
	"iter"
)

// Subscription delivers events or messages until it is closed, or the context of the call that started it is done. It
// continues across lost connections. Only one goroutine at a time can read it.
type Subscription[T any] struct {
	ctx    context.Context
	cancel context.CancelFunc
	// pull waits for an element. It returns skipped for one that cannot be decoded, and ended if there are no more.
	pull func() (element T, skipped, ended error)
	err  error
}

// subscribe gives the operation a context that ends with the subscription.
func subscribe[T any](o *operation) *Subscription[T] {
	s := &Subscription[T]{}
	s.ctx, s.cancel = context.WithCancel(o.ctx)
	o.ctx = s.ctx
	return s
}

// Next waits for the next element. After an error with a [*DecodeError], it continues with the following element. Any
// other error ends the subscription: [ErrCancelled] after Close, and [ErrCompacted] if a watch has missed events.
func (s *Subscription[T]) Next() (element T, err error) {
	if s.err == nil && s.ctx.Err() != nil {
		s.err = contextError(s.ctx)
	}
	if s.err == nil {
		if element, err, s.err = s.pull(); s.err == nil {
			return element, err
		}
	}
	s.cancel()
	return element, s.err
}

// All yields the results of Next, up to the error that ends the subscription. Leaving the loop closes it.
func (s *Subscription[T]) All() iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		defer s.Close()
		for yield(s.Next()) && s.err == nil {
		}
	}
}

// Close ends the subscription. Any goroutine can call it, also more than once.
func (s *Subscription[T]) Close() { s.cancel() }
