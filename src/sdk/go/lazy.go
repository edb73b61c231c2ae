package synod

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// New returns a client that reads the environment and connects at its first call, so a package variable can hold it. That
// call returns the errors of [Connect], and the next call tries again. New fails only for invalid addresses and timeouts.
func New(options ...ConnectOption) (*Client, error) {
	s := &settings{}
	for _, option := range options {
		option(s)
	}
	e := s.checkAddresses()
	if e == nil && s.timeout != 0 {
		e = s.readTimeout()
	}
	if e != nil {
		return nil, e
	}
	// This client only stands in for the one that connects. It is closed, so that it never sends anything.
	c := newClient(s)
	c.disconnect()
	c.lazy = &lazyConnection{options: slices.Clone(options), connected: c.router.connection.changed}
	c.lazy.ctx, c.lazy.cancel = context.WithCancelCause(context.Background())
	return c, nil
}

// lazyConnection connects for a client of [New].
type lazyConnection struct {
	options   []ConnectOption
	ctx       context.Context // Done when Close begins.
	cancel    context.CancelCauseFunc
	client    atomic.Pointer[Client]
	connected chan struct{}

	mu      sync.Mutex
	attempt *connectAttempt
}

// connectAttempt is shared by the calls that wait for it.
type connectAttempt struct {
	done chan struct{}
	err  *Error
}

// actual returns the client that has the connection, or c while there is none.
func (c *Client) actual() *Client {
	if c.lazy != nil && c.lazy.client.Load() != nil {
		return c.lazy.client.Load()
	}
	return c
}

// connected is like actual, and connects if necessary. Like any call, it retries until a deadline of the context.
func (c *Client) connected(ctx context.Context) (*Client, *Error) {
	for c.lazy != nil && c.actual() == c {
		attempt := c.lazy.join()
		select {
		case <-attempt.done:
		case <-ctx.Done():
			return c, contextError(ctx)
		}
		if e := attempt.err; e != nil {
			if _, patient := ctx.Deadline(); !patient || !e.transient() {
				return c, new(*e)
			}
			c.log().Warn("synod: cannot connect, will retry", "error", e.Message)
			await(ctx.Done(), jitter(time.Second))
		}
	}
	return c.actual(), nil
}

// join returns the attempt that is in progress or has succeeded, or else starts one.
func (l *lazyConnection) join() *connectAttempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.attempt == nil {
		l.attempt = &connectAttempt{done: make(chan struct{})}
		go l.connect(l.attempt)
	}
	return l.attempt
}

func (l *lazyConnection) connect(attempt *connectAttempt) {
	defer close(attempt.done)
	var c *Client
	if l.ctx.Err() == nil {
		c, attempt.err = connectWith(l.ctx, l.options)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.ctx.Err() != nil:
		if attempt.err = errClosed(); c != nil {
			c.Close()
		}
	case attempt.err != nil:
		l.attempt = nil
	default:
		l.client.Store(c)
		close(l.connected)
	}
}

func (l *lazyConnection) close() {
	l.mu.Lock()
	l.cancel(errClosing)
	l.mu.Unlock()
	if c := l.client.Load(); c != nil {
		c.Close()
	}
}
