package synod

import (
	"sync"
	"sync/atomic"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
)

// connection is the state that [Client.Connected] reports.
type connection struct {
	client *Client
	up     atomic.Bool

	mu      sync.Mutex
	changed chan struct{}
	wasLost bool
	probing atomic.Bool
}

// Connected reports whether the last contact with the group has succeeded. While it is false, the client looks for a node
// that reaches a leader, and calls are retried.
func (c *Client) Connected() bool { return c.actual().router.connection.up.Load() }

// ConnectionChanged returns a channel that is closed at the next change of [Client.Connected]. Get the channel first, and
// then read the state.
func (c *Client) ConnectionChanged() <-chan struct{} {
	s := &c.actual().router.connection
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// set reports whether it has changed the state after Connect.
func (s *connection) set(up bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if up && s.client.router.ctx.Err() != nil || s.up.Swap(up) == up {
		return false
	}
	close(s.changed)
	s.changed, s.wasLost = make(chan struct{}), s.wasLost || !up
	return s.wasLost
}

// responded records the response of a node.
func (s *connection) responded(n *node) {
	if !s.up.Load() && s.set(true) {
		s.client.log().Info("synod: connection restored", "address", n.address)
	}
}

// failed records that the client leaves a node.
func (s *connection) failed(n *node, e *Error) {
	if s.client.open.Err() == nil && s.set(false) {
		s.client.log().Warn("synod: connection lost, will retry", "address", n.address, "error", e.Message)
		go s.probe()
	}
}

// probe reads from a leader until the client is connected. The response does not matter.
func (s *connection) probe() {
	c := s.client
	for retry := c.newRetry(background, forever); !s.up.Load() && s.probing.CompareAndSwap(false, true); {
		o := c.Value("synod-probe").plain(background)
		read[grouppb.GetOptionsResponse](o, groupService+"GetOptions", o.whole())
		ended := retry.pause()
		if s.probing.Store(false); ended != nil {
			return
		}
	}
}
