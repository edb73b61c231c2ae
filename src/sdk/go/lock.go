package synod

import (
	"context"
	"strings"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/lockpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/semaphorepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Lock is a read-write lock with fencing tokens. Requests are granted in the order of their arrival.
type Lock struct{ grantor }

// Lock returns the lock with a name.
func (c *Client) Lock(name string) *Lock {
	return &Lock{grantor{c.handle(typespb.Kind_KIND_LOCK, "lock.v1.Lock", name)}}
}

// Acquire waits for the lock. The context applies only to this call. After the time of [Wait], which by default has no
// limit, it returns [ErrExpired].
//
// Options: [Wait], [Shared], [LeaseTime], [LockDelay], [Metadata], [RequestID], [ManualRenewal].
func (l *Lock) Acquire(ctx context.Context, options ...Option) (*Guard, error) {
	o := l.begin(ctx, options, optAcquire|optShared|optLockDelay)
	return l.acquire(o, lockMode(o.has(optShared)))
}

// TryAcquire is like Acquire, but returns [ErrExpired] at once if the lock is not free.
func (l *Lock) TryAcquire(ctx context.Context, options ...Option) (*Guard, error) {
	return l.Acquire(ctx, append([]Option{Wait(0)}, options...)...)
}

func lockMode(shared bool) lockpb.Mode {
	if shared {
		return lockpb.Mode_MODE_READ
	}
	return lockpb.Mode_MODE_WRITE
}

// LockRequest names one lock for [Client.AcquireAll].
type LockRequest struct {
	Name   string
	Shared bool
}

// AcquireAll acquires 1 to 64 locks: all or none. Calls with overlapping locks never deadlock. The guard is lost when
// one of its locks is. It has the options of [Lock.Acquire], except [Shared].
func (c *Client) AcquireAll(ctx context.Context, locks []LockRequest, options ...Option) (*Guard, error) {
	o := c.Lock(first(locks).Name).begin(ctx, options, optAcquire|optLockDelay)
	if len(locks) == 0 {
		o.invalid("the list of locks is empty: name 1 to 64 locks")
	}
	handles := convert(locks, func(lock LockRequest) handle { return c.Lock(lock.Name).handle })
	wanted := convert(locks, func(lock LockRequest) *grouppb.AcquireAllRequest_Wanted {
		return &grouppb.AcquireAllRequest_Wanted{Name: lock.Name, Mode: lockMode(lock.Shared)}
	})
	return acquire(o, handles, func(a *acquisition) time.Duration {
		request := &grouppb.AcquireAllRequest{
			Primitive: o.ref, Locks: wanted, RequestId: a.guard.requestID, LeaseMs: millis(a.guard.lease),
			Metadata: o.metadata, LockDelayMs: millis(o.lockDelay),
		}
		c := a.call(call{method: groupService + "AcquireAll", request: request}, &request.MaxWaitMs)
		copy(a.guard.fences, send[grouppb.AcquireAllResponse](o, c).Fences)
		return a.guard.lease
	})
}

// Semaphore is a number of permits that clients share. Requests are granted in the order of their arrival.
type Semaphore struct{ grantor }

// SemaphoreConfig has the options of a semaphore.
type SemaphoreConfig struct {
	// Limit is the number of permits that can be in use at once. With 0, each request needs [PermitLimit].
	Limit uint64
}

// Semaphore returns the semaphore with a name.
func (c *Client) Semaphore(name string) *Semaphore {
	return &Semaphore{grantor{c.handle(typespb.Kind_KIND_SEMAPHORE, "semaphore.v1.Semaphore", name)}}
}

// Configure creates the semaphore, or replaces its options.
func (s *Semaphore) Configure(ctx context.Context, config SemaphoreConfig) error {
	options := &commandpb.Options_Semaphore{Semaphore: &semaphorepb.Options{Limit: config.Limit}}
	return s.plain(ctx).setOptions(&commandpb.Options{OfType: options})
}

// Config returns the options of the semaphore.
func (s *Semaphore) Config(ctx context.Context) (SemaphoreConfig, error) {
	options, err := s.options(ctx)
	return SemaphoreConfig{options.GetSemaphore().GetLimit()}, err
}

// Acquire waits for permits, as [Lock.Acquire] does for a lock.
//
// Options: [Permits], [PermitLimit], [Wait], [LeaseTime], [Metadata], [RequestID], [ManualRenewal].
func (s *Semaphore) Acquire(ctx context.Context, options ...Option) (*Guard, error) {
	return s.acquire(s.begin(ctx, options, optAcquire|optPermits|optPermitLimit), lockpb.Mode_MODE_UNSPECIFIED)
}

// grantor has the methods of locks and semaphores.
type grantor struct{ handle }

func (g *grantor) acquire(o *operation, mode lockpb.Mode) (*Guard, error) {
	return acquire(o, []handle{g.handle}, func(a *acquisition) time.Duration {
		request := &lockpb.AcquireRequest{
			Primitive: o.ref, RequestId: a.guard.requestID, Mode: mode, LeaseMs: new(millis(a.guard.lease)),
			Metadata: o.metadata, LockDelayMs: millis(o.lockDelay), Permits: uint64(o.permits), Limit: uint64(o.permitLimit),
		}
		c := a.call(call{method: "Acquire", request: request}, &request.MaxWaitMs)
		granted := send[lockpb.AcquireResponse](o, c).GetGranted()
		a.guard.fences[0] = granted.GetFence()
		return duration(granted.GetLeaseMs())
	})
}

// LockState describes a lock or semaphore.
type LockState struct {
	Holders []Holder
	// Queue has the waiting requests, in the order in which they get the lock.
	Queue []Holder
	// LastFence is at least the fencing token of every holder so far.
	LastFence uint64
	// Unavailable is the rest of a lock delay.
	Unavailable time.Duration
}

// Holder is a request for a lock or for permits. Fence, LeaseLeft and Permits are 0 while it waits.
type Holder struct {
	RequestID string
	Shared    bool
	Metadata  string
	Fence     uint64
	LeaseLeft time.Duration
	Permits   uint64
}

// State returns the holders and the queue.
func (g *grantor) State(ctx context.Context) (LockState, error) {
	o := g.plain(ctx)
	state := read[lockpb.GetResponse](o, "Get", &lockpb.GetRequest{Primitive: o.ref})
	holders := convert(state.Holders, func(h *lockpb.GetResponse_Holder) Holder {
		return Holder{h.RequestId, h.Mode == lockpb.Mode_MODE_READ, h.Metadata, h.Fence, duration(h.GetLeaseLeftMs()), h.Permits}
	})
	queue := convert(state.Queue, func(w *lockpb.GetResponse_Waiter) Holder {
		return Holder{RequestID: w.RequestId, Shared: w.Mode == lockpb.Mode_MODE_READ, Metadata: w.Metadata}
	})
	return result(o, LockState{holders, queue, state.LastFence, duration(state.UnavailableMs)})
}

// CheckFence reports whether a current holder has this fencing token.
func (g *grantor) CheckFence(ctx context.Context, fence uint64) (bool, error) {
	o := g.plain(ctx)
	request := &lockpb.CheckFenceRequest{Primitive: o.ref, Fence: fence}
	return result(o, read[lockpb.CheckFenceResponse](o, "CheckFence", request).Current)
}

// ForceRelease takes the lock from the client with this fencing token, which notices that only with its next renewal.
func (g *grantor) ForceRelease(ctx context.Context, fence uint64) error {
	o := g.plain(ctx)
	write[lockpb.ForceReleaseResponse](o, "ForceRelease", &lockpb.ForceReleaseRequest{Primitive: o.ref, Fence: fence})
	return o.failure()
}

// LockEvent is a change of a lock or semaphore: [Queued], [Granted], [Renewed], [Released], [Lost] or [GaveUp].
type LockEvent struct {
	Change    Change
	RequestID string
	// Fence is 0 for a request that has not acquired the lock.
	Fence uint64
	// Reason explains Lost and GaveUp, for example "lease_expired" or "forced".
	Reason string
}

// Watch delivers the changes from now on. Options: [After], and [Key] with a request ID.
func (g *grantor) Watch(ctx context.Context, options ...Option) (*Watcher[LockEvent], error) {
	return watch(g.begin(ctx, options, optAfter|optKey), func(event *commandpb.Event) LockEvent {
		e := event.GetLock()
		fence := max(e.GetGranted().GetFence(), e.GetRenewed().GetFence(), e.GetReleased().GetFence(), e.GetLost().GetFence())
		converted := LockEvent{Change: changeOf(e), RequestID: e.GetRequestId(), Fence: fence}
		if reason := max(e.GetLost().GetReason(), e.GetGaveUp().GetReason()); reason != 0 {
			converted.Reason = strings.ToLower(strings.TrimPrefix(reason.String(), "REASON_"))
		}
		return converted
	})
}
