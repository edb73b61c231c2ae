package synod

import (
	"context"
	"math/rand/v2"
	"time"
)

// forever is the wait time of a call without a limit.
const forever = 100 * 365 * 24 * time.Hour

// retry decides after each failed attempt whether there is another.
type retry struct {
	client   *Client
	ctx      context.Context
	deadline time.Time
	patience time.Duration // For the next attempt. It grows, so that slow calls can complete.
	timedOut bool          // An attempt has had too little time.
	delay    time.Duration
	rejected int    // Attempts that a node has rejected although their grant was fresh.
	last     *Error // The most telling failure so far.
}

// newRetry starts the time of a call that can wait for a lock or a message.
func (c *Client) newRetry(ctx context.Context, wait time.Duration) retry {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(c.timeout + wait)
	}
	return retry{client: c, ctx: ctx, deadline: deadline, patience: patience}
}

// limit returns the time for an attempt that can wait for a lock or a message.
func (r *retry) limit(wait time.Duration) time.Duration {
	return min(r.patience+wait, time.Until(r.deadline))
}

// after waits before the next attempt. It returns the error of the call if there is none.
func (r *retry) after(used route, e *Error) *Error {
	if ended := r.ended(); ended != nil && (e.transient() || e.Code == ErrCancelled) {
		if r.last == nil && e.cause == nil {
			r.last = e
		}
		if used.node != nil {
			// Callers with short deadlines must leave a paused node, too.
			signal(used.suspect)
		}
		return r.explain(ended)
	}
	switch router := r.client.router; {
	case e.Code == ErrUnauthenticated && used.node != nil && router.controller != nil && r.rejected < 3:
		ctx, cancel := context.WithDeadline(r.ctx, r.deadline)
		defer cancel()
		if failure := router.grants.renew(ctx, used.grant); failure != nil {
			if e = failure; !e.transient() {
				return e
			}
		} else if used.grant == nil || time.Now().Before(used.grant.renewAt) {
			r.rejected++
		}
	case router.rejectsCertificate(used, e):
		if router.reloadCredentials() == used.credentials {
			return e
		}
	case e.Code == ErrTimeout && e.final, e.Code == ErrLocked && !e.final, e.raced:
	case e.transient() && !e.final:
		if e.Code == ErrTimeout {
			r.patience = min(2*r.patience, time.Minute)
			r.timedOut = true
		}
		if used.node != nil {
			router.leave(used.node, e)
		}
	default:
		return e
	}
	// A grant or certificate that the client has replaced does not explain why the time is over.
	if e.Code != ErrUnauthenticated {
		r.last = e
	}
	r.client.log().Debug("synod: attempt failed, will retry", "code", e.Code.String(), "error", e.Message)
	return r.pause()
}

// pause waits for a growing delay. It returns an error if the call must end instead.
func (r *retry) pause() *Error {
	select {
	case <-time.After(min(jitter(r.delay), time.Until(r.deadline))):
	case <-r.ctx.Done():
	case <-r.client.router.ctx.Done():
	}
	r.delay = min(2*r.delay+5*time.Millisecond, 500*time.Millisecond)
	if ended := r.ended(); ended != nil {
		return r.explain(ended)
	}
	return nil
}

// await waits for a cleanup that must precede the next attempt, if there is one. It returns an error if the call must end.
func (r *retry) await(cleanup <-chan struct{}) *Error {
	if cleanup == nil {
		return nil
	}
	select {
	case <-cleanup:
	case <-time.After(time.Until(r.deadline)):
	case <-r.ctx.Done():
	}
	if ended := r.ended(); ended != nil {
		return r.explain(ended)
	}
	return nil
}

// ended returns an error if the caller is gone, or the time is over.
func (r *retry) ended() *Error {
	switch {
	case r.ctx.Err() != nil:
		return contextError(r.ctx)
	case r.client.router.ctx.Err() != nil:
		return errClosed()
	case !time.Now().Before(r.deadline):
		return errorf(ErrTimeout, "%w", context.DeadlineExceeded)
	}
	return nil
}

// explain replaces "deadline exceeded" with the reason for which the attempts have failed.
func (r *retry) explain(e *Error) *Error {
	if e.Code == ErrTimeout && r.last != nil {
		e.Code, e.Message = r.last.Code, r.last.Message
	}
	return e
}

func jitter(delay time.Duration) time.Duration { return delay/2 + rand.N(delay/2+1) }

// millis rounds up, so that a short time does not become "none".
func millis(d time.Duration) uint64 {
	return uint64((min(max(d, 0), forever) + time.Millisecond - 1) / time.Millisecond)
}

func duration(millis uint64) time.Duration {
	return time.Duration(min(millis, uint64(forever/time.Millisecond))) * time.Millisecond
}
