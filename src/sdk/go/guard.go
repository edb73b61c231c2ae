package synod

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/lockpb"
)

// optAcquire are the options of all acquisitions.
const optAcquire = optWait | optLeaseTime | optManualRenewal | optRequestID | optMetadata

// Guard is a held lock, several locks, or permits of a semaphore. The client renews it until Release. A paused program
// can continue after the loss, so pass the fencing token to the protected resource.
type Guard struct {
	ownership
	requestID string
	locks     []handle
	fences    []uint64
}

// Fence returns the fencing token, which is greater than every earlier token of the lock. With several locks, it belongs to
// the first one.
func (g *Guard) Fence() uint64 { return g.fences[0] }

// Fences returns the fencing tokens of all locks, in the order of the request.
func (g *Guard) Fences() []uint64 { return slices.Clone(g.fences) }

// RequestID returns the ID of the acquisition.
func (g *Guard) RequestID() string { return g.requestID }

// Release releases the lock. It returns [ErrNotHeld] if the lock was lost before. After another error, also if the
// context is done, the client tries again in the background.
func (g *Guard) Release(ctx context.Context) error {
	return g.giveBack(ctx, g.release)
}

// Run calls a function, and then releases the lock. The function's context is canceled if the lock is lost. The result then
// includes [ErrNotHeld], also if the function has succeeded.
func (g *Guard) Run(ctx context.Context, f func(context.Context) error) (err error) {
	defer func() {
		// Only the release finds a recent loss. The client repeats it after a failure.
		_ = g.Release(context.WithoutCancel(ctx))
		if loss := g.finish(errReleased); loss != nil {
			err = errors.Join(loss, err)
		}
	}()
	return f(g.Context(ctx))
}

// release ends the request in any state.
func (g *Guard) release(ctx context.Context, lost bool) error {
	return g.each(ctx, func(o *operation, i int) {
		request := &lockpb.ReleaseRequest{Primitive: o.ref, RequestId: g.requestID, Fence: g.fences[i], Lost: lost}
		response := send[lockpb.ReleaseResponse](o, call{method: "Release", request: request, writes: true})
		// After an attempt that might have been executed, the end of the grant proves no loss.
		if (o.err == nil && !response.WasHeld || isGone(o.failure())) && !o.uncertain {
			g.foundGone()
		}
	})
}

func (g *Guard) renewAll(ctx context.Context) (time.Time, error) {
	sent := make([]time.Time, len(g.locks))
	err := g.each(ctx, func(o *operation, i int) {
		request := &lockpb.RenewRequest{
			Primitive: o.ref, RequestId: g.requestID, Fence: g.fences[i], LeaseMs: new(millis(g.lease)),
		}
		send[lockpb.RenewResponse](o, g.renewal(call{method: "Renew", request: request}, &sent[i]))
	})
	return slices.MinFunc(sent, time.Time.Compare), err
}

// each runs a call for all locks at once. Among their errors, it prefers a loss.
func (g *Guard) each(ctx context.Context, f func(o *operation, i int)) error {
	failures := make([]error, len(g.locks))
	var calls sync.WaitGroup
	for i := range g.locks {
		calls.Go(func() {
			o := g.locks[i].plain(ctx)
			f(o, i)
			failures[i] = o.failure()
		})
	}
	calls.Wait()
	if i := slices.IndexFunc(failures, func(err error) bool { return errors.Is(err, ErrNotHeld) }); i >= 0 {
		return failures[i]
	}
	return cmp.Or(failures...)
}

// acquisition is one request ID's attempt to get the locks of a guard.
type acquisition struct {
	*operation
	guard     *Guard
	waitUntil time.Time
	sent      time.Time
}

// call returns the call for a request. Each attempt stores the rest of the wait time in maxWait.
func (a *acquisition) call(c call, maxWait **uint64) call {
	c.writes, c.alone, c.waitUntil = true, true, a.waitUntil
	c.prepare = func() {
		if a.sent = leaseNow(); a.has(optWait) {
			*maxWait = new(millis(time.Until(a.waitUntil)))
		}
	}
	return c
}

// acquire runs request, which stores the fencing tokens in the guard and returns the rest of the lease.
func acquire(o *operation, locks []handle, request func(*acquisition) time.Duration) (*Guard, error) {
	wait := forever
	if o.has(optWait) {
		wait = o.wait
	}
	if o.err != nil {
		return nil, o.err
	}
	defer o.asTask()()
	waitUntil, retry := time.Now().Add(wait), o.client.newRetry(o.ctx, wait)
	names := convert(locks, func(h handle) string { return fmt.Sprintf("%q", h.Name()) })
	for {
		g := &Guard{requestID: cmp.Or(o.requestID, rand.Text()), locks: locks, fences: make([]uint64, len(locks))}
		g.client, g.what, g.extend = o.client, "lock "+strings.Join(names, ", "), g.renewAll
		g.lease = cmp.Or(o.leaseTime, defaultLeaseTime)
		a := &acquisition{operation: o, guard: g, waitUntil: waitUntil}
		remaining := request(a)
		err := o.failure()
		granted := err == nil
		if granted {
			err = g.start(o.ctx, safeUntil(a.sent, remaining))
		}
		if err == nil {
			if !o.has(optManualRenewal) {
				g.keep(g.release)
			}
			return g, nil
		}
		// The ID of the program can belong to a grant that it still wants to recover.
		if o.requestID != "" {
			return nil, err
		}
		if granted || mayHaveHappened(err) {
			o.client.cleanUp(g.what, g.lease, func(ctx context.Context) error { return g.release(ctx, false) })
		}
		if !errors.Is(err, ErrNotHeld) && !errors.Is(err, ErrCancelled) || retry.ended() != nil {
			return nil, err
		}
		if o.err = retry.pause(); o.err != nil {
			return nil, o.err
		}
	}
}
