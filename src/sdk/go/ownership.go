package synod

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

const defaultLeaseTime = 15 * time.Second

// errReleased ends an ownership that was not lost.
var errReleased = errorf(ErrNotHeld, "the program has released it")

// ownership is a lock, leadership or lease as its holder sees it. It is safe until 90 % of the lease after the last
// confirmed request was sent, by leaseNow. A loss is final.
type ownership struct {
	client *Client
	what   string // For messages, such as `lock "deploy"`.
	lease  time.Duration
	// quiet is set if the end of the lease is no reason for a warning.
	quiet bool
	// extend restarts the lease. It returns when the successful attempt was sent.
	extend func(context.Context) (sent time.Time, err error)

	ctx  context.Context
	end  context.CancelCauseFunc
	lost chan struct{}

	mu       sync.Mutex
	deadline time.Time
	timer    *time.Timer
	// releases counts the releases that have begun. Only the first one can tell a loss from an earlier release.
	releases int
	// lateLoss is a loss that only the release has found.
	lateLoss *Error
}

func safeUntil(sent time.Time, lease time.Duration) time.Time { return sent.Add(lease - lease/10) }

// untilRenewal returns the time until a third of the lease has passed.
func (h *ownership) untilRenewal(deadline time.Time) time.Duration {
	return deadline.Sub(leaseNow()) - (h.lease - h.lease/10 - h.lease/3)
}

// renewal returns a call that restarts the lease, and records the time of each attempt.
func (h *ownership) renewal(c call, sent *time.Time) call {
	c.alone, c.prepare = true, func() { *sent = leaseNow() }
	// There must be time for another node before the deadline.
	c.patience = min(max(h.lease/5, 100*time.Millisecond), patience)
	return c
}

// start begins the ownership. If the grant is old, because the call has waited, it renews the lease first.
func (h *ownership) start(ctx context.Context, deadline time.Time) error {
	if h.untilRenewal(deadline) < 0 {
		sent, err := h.extend(ctx)
		if err != nil {
			return err
		}
		deadline = safeUntil(sent, h.lease)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ctx, h.end = context.WithCancelCause(background)
	context.AfterFunc(h.ctx, func() {
		if cause := context.Cause(h.ctx); !h.quiet && cause != error(errReleased) && errors.Is(cause, ErrNotHeld) {
			h.client.log().Warn("synod: ownership lost", "error", cause)
		}
	})
	h.lost, h.deadline = make(chan struct{}), deadline
	h.timer = time.AfterFunc(deadline.Sub(leaseNow()), func() { h.Held() })
	return nil
}

// keep renews the lease in the background. After a loss, or when the client is closed, it calls giveUp.
func (h *ownership) keep(giveUp func(ctx context.Context, lost bool) error) {
	h.client.spawn(func() {
		defer context.AfterFunc(h.client.open, func() { h.finish(errClosed()) })()
		for pause := time.Duration(0); h.Held(); pause = h.lease / 20 {
			select {
			case <-time.After(max(h.untilRenewal(h.Expiry().Add(suspended())), pause)):
				// Renew records a loss. Other failures can pass before the deadline.
				_ = h.Renew(h.ctx)
			case <-h.ctx.Done():
			}
		}
		if cause := context.Cause(h.ctx); cause != error(errReleased) {
			h.client.cleanUp(h.what, h.lease, func(ctx context.Context) error { return giveUp(ctx, errors.Is(cause, ErrNotHeld)) })
		}
	})
}

// giveBack ends the ownership for the program. A deferred call often has a context that is done, so a failed release is
// repeated in the background.
func (h *ownership) giveBack(ctx context.Context, release func(ctx context.Context, lost bool) error) error {
	h.client.tasks.begin()
	defer h.client.tasks.end()
	lost := h.finish(errReleased) != nil
	h.countRelease()
	err := release(ctx, lost)
	if err != nil {
		h.countRelease()
		h.client.cleanUp(h.what, h.lease, func(ctx context.Context) error { return release(ctx, lost) })
	}
	if isGone(err) {
		err = nil
	}
	return cmp.Or(h.finish(errReleased), err)
}

func (h *ownership) countRelease() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.releases++
}

// awaitsVerdict reports whether the first release is in progress, and no loss is known.
func (h *ownership) awaitsVerdict() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.releases == 1 && h.lateLoss == nil && context.Cause(h.ctx) == error(errReleased)
}

// foundGone records that the group no longer had the ownership when a release arrived.
func (h *ownership) foundGone() {
	if !h.awaitsVerdict() {
		return
	}
	loss := errorf(ErrNotHeld, "%s was lost: the group had ended it before its release", h.what)
	h.mu.Lock()
	h.lateLoss = loss
	h.mu.Unlock()
	if !h.quiet {
		h.client.log().Warn("synod: ownership lost", "error", loss)
	}
}

// finish ends the ownership, unless it has ended. It returns the reason of a loss.
func (h *ownership) finish(cause *Error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkClock()
	h.finishLocked(cause)
	if err := context.Cause(h.ctx); err != error(errReleased) {
		return err
	}
	return asError(h.lateLoss)
}

func (h *ownership) finishLocked(cause *Error) {
	if h.ctx.Err() != nil {
		return
	}
	h.timer.Stop()
	h.end(cause)
	if cause != errReleased {
		close(h.lost)
	}
}

func (h *ownership) checkClock() {
	if h.ctx.Err() == nil && !leaseNow().Before(h.deadline) {
		h.finishLocked(errorf(ErrNotHeld, "%s was lost: its lease was not renewed in time", h.what))
	}
}

// Held reports whether the ownership is certain at this moment. It reads the clock, so it is right also after a pause of
// the process. Once it is false, it stays false.
func (h *ownership) Held() bool { return h.Err() == nil }

// Err returns nil while the ownership is held, and then why it has ended.
func (h *ownership) Err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkClock()
	return context.Cause(h.ctx)
}

// Expiry returns the time until which the ownership is safe without another renewal.
func (h *ownership) Expiry() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.deadline.Add(-suspended())
}

// Lost returns a channel that is closed when the ownership is lost, before another client can get it through the end
// of the lease. A release by the program does not close it.
func (h *ownership) Lost() <-chan struct{} {
	h.Held()
	return h.lost
}

// Context returns a child of parent that is canceled when the ownership is lost or released. Use it for the protected
// work.
func (h *ownership) Context(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	if err := h.Err(); err != nil {
		cancel(err)
		return ctx
	}
	stop := context.AfterFunc(h.ctx, func() { cancel(context.Cause(h.ctx)) })
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// Renew restarts the lease now, with retries until the expiry. Only programs with [ManualRenewal] need it.
func (h *ownership) Renew(ctx context.Context) error {
	if err := h.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, h.Expiry())
	defer cancel()
	sent, err := h.extend(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	if errors.Is(err, ErrNotHeld) || errors.Is(err, ErrSessionNotFound) {
		h.finishLocked(errorf(ErrNotHeld, "%s was lost: the group has ended it", h.what))
	}
	if h.checkClock(); h.ctx.Err() != nil {
		return context.Cause(h.ctx)
	}
	if deadline := safeUntil(sent, h.lease); err == nil && deadline.After(h.deadline) {
		h.deadline = deadline
		h.timer.Reset(deadline.Sub(leaseNow()))
	}
	return err
}
