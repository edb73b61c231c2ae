package synod

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/controllerpb"
)

// grant is the permission to use the group. It is nil if the group needs none.
type grant struct {
	signed  string
	renewAt time.Time
}

// attach replaces the outgoing metadata, which can have credentials of the program for other servers.
func (g *grant) attach(ctx context.Context, pairs ...string) context.Context {
	if g != nil {
		pairs = append(pairs, "synod-grant-bin", g.signed)
	}
	return metadata.NewOutgoingContext(ctx, metadata.Pairs(pairs...))
}

// grants keeps the grant of a client valid.
type grants struct {
	controller *controller
	current    atomic.Pointer[grant]
	renewing   chan struct{} // A mutex whose waiters can give up.
	renewed    chan struct{} // Wakes the loop.
}

// renew replaces a grant, unless another call has done so.
func (g *grants) renew(ctx context.Context, old *grant) *Error {
	select {
	case g.renewing <- struct{}{}:
		defer func() { <-g.renewing }()
	case <-ctx.Done():
		return contextError(ctx)
	}
	if g.current.Load() != old {
		return nil
	}
	c, asked := g.controller, time.Now()
	request := &controllerpb.GetGrantRequest{Namespace: c.namespace, Name: c.group, Applications: []string{c.application}}
	var response controllerpb.GetGrantResponse
	if e := c.call(ctx, "GetGrant", request, &response); e != nil {
		return e
	}
	if len(response.Grant) == 0 {
		g.current.Store(nil)
		return nil
	}
	half := max(duration(response.LifetimeMs)/2, 100*time.Millisecond)
	g.current.Store(&grant{signed: string(response.Grant), renewAt: asked.Add(half)})
	signal(g.renewed)
	return nil
}

// keepRenewing renews each grant after half of its lifetime, until the context is done.
func (g *grants) keepRenewing(ctx context.Context) {
	var delay time.Duration
	for {
		current := g.current.Load()
		var due <-chan time.Time
		if current != nil {
			due = time.After(max(time.Until(current.renewAt), jitter(delay)))
		}
		select {
		case <-ctx.Done():
			return
		case <-g.renewed:
			delay = 0
		case <-due:
			if g.renew(ctx, current) != nil {
				delay = min(2*delay+100*time.Millisecond, 10*time.Second)
			}
		}
	}
}

// signal wakes the reader of a channel with a buffer of 1.
func signal(channel chan struct{}) {
	select {
	case channel <- struct{}{}:
	default:
	}
}
