package synod

import "context"

// EndSession ends the session of the client's writes in the group, as its timeout would.
func (c *Client) EndSession(ctx context.Context) error { return c.closeSession(ctx, c.sessions, "") }
