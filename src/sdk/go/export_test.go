package synod

import (
	"context"
	"net"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/queuepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// EndSession ends the session of the client's writes in the group, as its timeout would.
func (c *Client) EndSession(ctx context.Context) error { return c.closeSession(ctx, c.sessions, "") }

// Suspend moves the clock of leases, as a suspension of the host would.
func Suspend(d time.Duration) { suspension.Store(int64(suspended() + d)) }

// Idle moves the last write of the client into the past.
func (c *Client) Idle(d time.Duration) {
	c.sessions.mu.Lock()
	defer c.sessions.mu.Unlock()
	c.sessions.used = c.sessions.used.Add(-d)
}

// RetryDelayAfter returns the delay of a worker with these options.
func RetryDelayAfter(deliveries int, options ...Option) time.Duration {
	return new(handle).parse(options, optWork).workerSettings().delayAfter(deliveries)
}

// SpreadDelayAfter is like RetryDelayAfter, with jitter.
func SpreadDelayAfter(deliveries int) time.Duration {
	return new(handle).parse(nil, 0).workerSettings().spreadDelayAfter(deliveries)
}

// NodeError returns the error for a response of a node.
func NodeError(code Code, message string) *Error {
	return wireError(&typespb.Error{Code: uint32(code), Message: message})
}

// RepeatsWithoutTrace reports whether a write is repeated without its header after this response of a node.
func RepeatsWithoutTrace(code Code, final bool) bool {
	o := operation{err: wireError(&typespb.Error{Code: uint32(code), IsFinal: final})}
	return o.retryWithoutTrace()
}

// Unconnected returns a client that knows one node and a controller.
func Unconnected(address, controllerAddress string, dial func(context.Context, string) (net.Conn, error)) *Client {
	s := &settings{addresses: []string{address}, timeout: time.Minute, dialer: dial}
	c := newClient(s)
	c.router.controller = &controller{settings: s, address: controllerAddress}
	return c
}

// Search opens a connection that stays silent, and looks for a replacement.
func (c *Client) Search() {
	n, _ := c.router.advance()
	defer n.close()
	c.router.replace(n.ctx, n, func() bool { return true })
}

// Move continues as if a candidate had responded.
func (c *Client) Move() {
	n, _ := c.router.advance()
	c.router.mu.Lock()
	other, _ := newNode(c.router, n.address)
	c.router.mu.Unlock()
	c.router.move(n, other)
}

// Attempts returns for each attempt in the current batch whether it is movable.
func (c *Client) Attempts() (movable []bool) {
	b := c.router.current.Load().batch.Load()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.pending {
		movable = append(movable, w.movable)
	}
	return movable
}

// DeadLetterWithoutRecord returns the listing of a dead letter from before feature level 4.
func DeadLetterWithoutRecord(number uint64) JobInfo[[]byte] {
	message := &queuepb.Message{State: primitivepb.MessageState_MESSAGE_STATE_DEAD, DeadLetterId: number}
	return (&Queue[[]byte]{codec: Bytes}).jobInfo(&operation{}, message)
}
