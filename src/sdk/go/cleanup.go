package synod

import (
	"context"
	"errors"
	"sync"
	"time"
)

// errClosing is the cause of the contexts that [Client.Close] cancels.
var errClosing = errors.New("the client is closed")

// tasks counts the work for which [Client.Close] waits. A task can start others during that wait.
type tasks struct {
	mu    sync.Mutex
	count int
	idle  chan struct{} // Closed when the count is 0.
}

func (t *tasks) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count++; t.count == 1 {
		t.idle = make(chan struct{})
	}
}

func (t *tasks) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count--; t.count == 0 {
		close(t.idle)
	}
}

// wait reports whether all tasks have ended within a time.
func (t *tasks) wait(limit time.Duration) bool {
	t.begin()
	t.mu.Lock()
	idle := t.idle
	t.mu.Unlock()
	t.end()
	return await(idle, limit)
}

// await reports whether a channel is closed within a time.
func await(done <-chan struct{}, limit time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(limit):
		return false
	}
}

// spawn runs a task in the background. The channel is closed at its end.
func (c *Client) spawn(task func()) <-chan struct{} {
	done := make(chan struct{})
	c.tasks.begin()
	go func() {
		defer c.tasks.end()
		defer close(done)
		task()
	}()
	return done
}

// untilClose returns a context that also ends when Close begins.
func (c *Client) untilClose(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if c.open.Err() != nil {
		cancel(errClosing)
	}
	stop := context.AfterFunc(c.open, func() { cancel(errClosing) })
	context.AfterFunc(ctx, func() { stop() })
	return ctx, func() { cancel(nil) }
}

// asTask lets Close cancel the operation, and wait for the cleanup that follows. Defer the result.
func (o *operation) asTask() (end func()) {
	o.client.tasks.begin()
	var cancel context.CancelFunc
	o.ctx, cancel = o.client.untilClose(o.ctx)
	return func() {
		cancel()
		o.client.tasks.end()
	}
}

// persist repeats a call that is safe to repeat, for the longer of a lease and the timeout of the client. The end of the
// context does not stop it.
func (c *Client) persist(ctx context.Context, lease time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(lease, c.timeout))
	defer cancel()
	for retry := c.newRetry(ctx, 0); ; {
		if err := f(ctx); !canPass(err) || retry.pause() != nil {
			return err
		}
	}
}

// cleanUp gives something back in the background, until its lease would end anyway. The channel is closed at the end.
func (c *Client) cleanUp(what string, lease time.Duration, f func(context.Context) error) <-chan struct{} {
	return c.spawn(func() {
		if c.router.ctx.Err() != nil {
			return
		}
		if err := c.persist(background, lease, f); err != nil && !isGone(err) {
			c.log().Warn("synod: cleanup failed", "what", what, "error", err)
		}
	})
}

// undo is the cleanup of a call that can give the program something to hold.
type undo struct {
	// withdraw ends the wait of the call. It is optional.
	withdraw func(context.Context) error
	// giveBack starts the cleanup after a success that the program has not seen.
	giveBack func()
	// reclaim ends the wait of a failed attempt, and returns the messages of its lost responses. It is optional.
	reclaim func(context.Context) error
	// failed waits for the latest attempt, which sets it.
	failed func() bool
}

// afterFailure withdraws the request of an attempt, which can outlive its node and take a message. It returns nil if there
// is nothing to withdraw.
func (u *undo) afterFailure(c *Client, e *Error, wait time.Duration) <-chan struct{} {
	if u.reclaim == nil || e == nil {
		return nil
	}
	// A node that ends a call also withdraws its request, but can stop before that has succeeded.
	if ended := !e.transport && (e.transient() || e.Code == ErrUnauthenticated); !ended && !e.MayHaveHappened {
		return nil
	}
	return c.cleanUp("a request for messages", max(wait, defaultMessageTimeout), u.reclaim)
}

// attemptOrUndo is an attempt that continues when its caller gives up. So its cleanup knows the result, and cannot
// overtake it. The next attempt must wait for the channel, unless it is nil.
func (c *Client) attemptOrUndo(retry retry, used route, call call, t ticket) (*Error, <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(retry.ctx))
	var result *Error
	done := c.spawn(func() {
		defer cancel()
		result = attempt(ctx, used, &call, t, retry.patience+call.wait(), !retry.timedOut)
	})
	call.undo.failed = func() bool {
		<-done
		return result != nil
	}
	var e *Error
	select {
	case <-done:
		return result, call.undo.afterFailure(c, result, call.wait())
	case <-retry.ctx.Done():
		e = contextError(retry.ctx)
	case <-time.After(time.Until(retry.deadline)):
		e = noResponse(used.address)
	}
	c.spawn(func() {
		limited, stop := context.WithTimeout(background, max(c.timeout, patience))
		defer stop()
		// A withdrawal has no effect if it arrives before the request.
		for delay := 20 * time.Millisecond; call.undo.withdraw != nil && ctx.Err() == nil; delay = min(2*delay, time.Second) {
			if err := call.undo.withdraw(limited); err != nil && !canPass(err) || limited.Err() != nil {
				// The node withdraws the request of a caller that is gone.
				cancel()
			}
			await(done, delay)
		}
		if <-done; result == nil {
			call.undo.giveBack()
		}
		call.undo.afterFailure(c, result, call.wait())
	})
	e.MayHaveHappened = true
	return e, nil
}
