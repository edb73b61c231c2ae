package synod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// defaultCleanupTime is the time that a canceled function has to end.
const defaultCleanupTime = 5 * time.Second

// timeLimitError is the cause of a context whose [TimeLimit] is over.
type timeLimitError time.Duration

func (e timeLimitError) Error() string {
	return fmt.Sprintf("time limit of %v exceeded", time.Duration(e))
}

func (timeLimitError) Unwrap() error { return context.DeadlineExceeded }

// scope is one call of the function of a worker or leader. The first cause of its cancellation wins.
type scope struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	limit  timeLimitError

	// done is closed when the function has ended. Only then can the fields below be read.
	done chan struct{}
	err  error
	// cause is set if the scope was canceled before the function ended.
	cause error
	// stack is set after a panic or runtime.Goexit, and panicked only after a panic.
	stack    string
	panicked any
}

// newScope starts a time limit, unless that is 0. Defer cancel.
func newScope(parent context.Context, limit time.Duration) *scope {
	s := &scope{limit: timeLimitError(limit), done: make(chan struct{})}
	if s.ctx, s.cancel = context.WithCancelCause(parent); limit > 0 {
		var release context.CancelFunc
		s.ctx, release = context.WithTimeoutCause(s.ctx, limit, s.limit)
		context.AfterFunc(s.ctx, release)
	}
	return s
}

// call runs the function, and records how it has ended. It stops a panic, but cannot stop runtime.Goexit.
func (s *scope) call(f func(context.Context) error) {
	returned := false
	defer func() {
		if !returned {
			s.err, s.stack = errors.New("the function has called runtime.Goexit"), string(debug.Stack())
			if s.panicked = recover(); s.panicked != nil {
				s.err = fmt.Errorf("panic: %v", s.panicked)
			}
		}
		// A call with a timer of its own can notice the deadline before the context does.
		if deadline, ok := s.ctx.Deadline(); ok && s.err != nil && !time.Now().Before(deadline) {
			<-s.ctx.Done()
		}
		s.cause = context.Cause(s.ctx)
		close(s.done)
	}()
	s.err, returned = f(s.ctx), true
}

func (s *scope) ended() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// details describes the error of an ended function for the log.
func (s *scope) details(instead error) []any {
	details := []any{"error", cmp.Or(instead, s.err)}
	if s.stack != "" {
		details = append(details, "stack", s.stack)
	}
	return details
}

// abandoned limits the functions that still run after their loop has stopped waiting for them.
type abandoned chan struct{}

func newAbandoned() abandoned { return make(abandoned, 100) }

// admit returns when the function has ended or is within the limit, or when the loop stops.
func (a abandoned) admit(loop context.Context, s *scope) {
	if s.ended() {
		return
	}
	select {
	case a <- struct{}{}:
		go func() {
			<-s.done
			<-a
		}()
	case <-s.done:
	case <-loop.Done():
	}
}
