package synod

import (
	"context"
	"time"
)

// EndSession ends the session of the client's writes in the group, as its timeout would.
func (c *Client) EndSession(ctx context.Context) error { return c.closeSession(ctx, c.sessions, "") }

// Suspend moves the clock of leases, as a suspension of the host would.
func Suspend(d time.Duration) { suspension.Store(int64(suspended() + d)) }
