package waymaker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// Scope says how a fencing token is replicated.
type Scope int

// ScopeQuorum replicates fencing tokens by consensus. Synod does that for every lock, also if the scope is not set.
const ScopeQuorum Scope = 1

// LockConfig has the settings of an acquisition.
type LockConfig struct {
	// MaxWait limits the wait for the lock. With 0, a lock that is not free returns the code "expired" at once.
	MaxWait time.Duration
	// LeaseTTL is how long the lock is held without a renewal. Defaults to 30 seconds.
	LeaseTTL time.Duration
	Scope    Scope
	// RequestID is optional. If a holder has the same ID, the call recovers its ownership and fencing token.
	RequestID string
}

// LockState is a snapshot of a [Lock].
type LockState struct {
	FenceToken       uint64
	LeaseExpiresAtMs int64
	Lost, Released   bool
}

// LockRequest names one lock of [Client.MultiLock].
type LockRequest struct {
	Key string
	// Read requests a read lock.
	Read bool
}

// Lock is a held lock, or several. Only Unlock releases it: otherwise, it stays held until its lease ends.
type Lock struct {
	guard     *synod.Guard
	keys      []string
	lease     time.Duration
	requestID string

	mu       sync.Mutex
	changed  chan struct{}
	lost     bool
	released bool
}

// AcquireLock acquires an exclusive lock. The context applies only to this call.
func (c *Client) AcquireLock(ctx context.Context, key string, config LockConfig) (*Lock, error) {
	return c.MultiLock(ctx, []LockRequest{{Key: key}}, config)
}

// AcquireReadLock acquires a lock that other readers can hold at the same time.
func (c *Client) AcquireReadLock(ctx context.Context, key string, config LockConfig) (*Lock, error) {
	return c.MultiLock(ctx, []LockRequest{{Key: key, Read: true}}, config)
}

// MultiLock acquires up to 64 locks, all or none, without deadlocks. A key that occurs twice gets the stronger mode.
// The loss of one lock is the loss of all.
func (c *Client) MultiLock(ctx context.Context, requests []LockRequest, config LockConfig) (*Lock, error) {
	l := &Lock{lease: cmp.Or(config.LeaseTTL, 30*time.Second), changed: make(chan struct{})}
	var wanted []synod.LockRequest
	for _, request := range requests {
		if i := slices.Index(l.keys, request.Key); i >= 0 {
			wanted[i].Shared = wanted[i].Shared && request.Read
		} else {
			l.keys, wanted = append(l.keys, request.Key), append(wanted, synod.LockRequest{Name: request.Key, Shared: request.Read})
		}
	}
	options := []synod.Option{
		synod.Wait(config.MaxWait), synod.LeaseTime(l.lease), synod.ManualRenewal(), synod.Metadata(config.RequestID),
	}
	earlier, err := c.earlierRequest(ctx, l.keys, config.RequestID)
	if earlier != "" {
		l.guard, err = c.acquire(ctx, wanted, append(options, synod.RequestID(earlier)))
		err = ignore(synod.ErrNotHeld, err)
	}
	if err == nil && l.guard == nil {
		l.guard, err = c.acquire(ctx, wanted, options)
	}
	if err != nil {
		return nil, wrap(err)
	}
	l.requestID = cmp.Or(config.RequestID, l.guard.RequestID())
	held := l.guard.Context(context.Background())
	context.AfterFunc(held, func() { l.State() })
	for i, key := range l.keys {
		go l.monitor(held, c.synod.Lock(key), l.guard.Fences()[i])
	}
	return l, nil
}

func (c *Client) acquire(ctx context.Context, wanted []synod.LockRequest, options []synod.Option) (*synod.Guard, error) {
	if len(wanted) != 1 {
		return c.synod.AcquireAll(ctx, wanted, options...)
	}
	if wanted[0].Shared {
		options = append(options, synod.Shared())
	}
	return c.synod.Lock(wanted[0].Name).Acquire(ctx, options...)
}

// earlierRequest returns Synod's ID of a holder or waiter with the ID of the program. Programs can use their ID again
// after a release, which Synod does not allow, so it is kept in the metadata.
func (c *Client) earlierRequest(ctx context.Context, keys []string, id string) (string, error) {
	if id == "" {
		return "", nil
	}
	for _, key := range keys {
		state, err := c.synod.Lock(key).State(ctx)
		if err != nil {
			return "", err
		}
		for _, request := range slices.Concat(state.Holders, state.Queue) {
			if request.Metadata == id || request.RequestID == id {
				return request.RequestID, nil
			}
		}
	}
	return "", nil
}

// monitor notices when the group ends the grant. A lost connection does not affect the lock.
func (l *Lock) monitor(held context.Context, lock *synod.Lock, fence uint64) {
	for held.Err() == nil {
		if l.hasEnded(held, lock, fence) {
			// The group rejects the renewal, which records the loss.
			if errors.Is(l.guard.Renew(held), synod.ErrNotHeld) && l.IsLost() {
				_ = l.guard.Release(context.Background()) // The other locks also end with their leases.
			}
		}
		select {
		case <-held.Done():
		case <-time.After(time.Second):
		}
	}
}

// hasEnded waits for the end of a grant. It reports false if the watch fails first.
func (l *Lock) hasEnded(ctx context.Context, lock *synod.Lock, fence uint64) bool {
	events, err := lock.Watch(ctx, synod.Key(l.guard.RequestID()))
	if err != nil {
		return false
	}
	defer events.Close()
	if current, err := lock.CheckFence(ctx, fence); err != nil || !current {
		return err == nil
	}
	for event, err := range events.All() {
		if err == nil && (event.Change == synod.Lost || event.Change == synod.Released) {
			return true
		}
	}
	return false
}

// notify needs the mutex. After a loss, the channel stays closed, so that a loop cannot miss it between two calls of Watch.
func (l *Lock) notify() {
	if !l.lost {
		close(l.changed)
		l.changed = make(chan struct{})
	}
}

// checkLoss needs the mutex.
func (l *Lock) checkLoss() {
	if !l.lost && !l.released && !l.guard.Held() {
		l.lost = true
		close(l.changed)
	}
}

// State returns the current state.
func (l *Lock) State() LockState {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkLoss()
	return LockState{l.guard.Fence(), l.guard.Expiry().UnixMilli(), l.lost, l.released}
}

// Watch returns a channel that is closed at the next change of the state: a renewal, the release or the loss. Call it
// again after each change. After the loss, it returns a closed channel.
func (l *Lock) Watch() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkLoss()
	return l.changed
}

// FenceToken returns the fencing token. With several locks, it belongs to the first one.
func (l *Lock) FenceToken() uint64 { return l.guard.Fence() }

// FenceTokens returns the fencing token of each key.
func (l *Lock) FenceTokens() map[string]uint64 {
	tokens := map[string]uint64{}
	for i, fence := range l.guard.Fences() {
		tokens[l.keys[i]] = fence
	}
	return tokens
}

// RequestID returns the ID with which another call can recover the lock.
func (l *Lock) RequestID() string { return l.requestID }

// LeaseExpiresAtMs returns the time until which the lock is safe, in milliseconds since 1970. That is a tenth of the
// lease before the group ends it.
func (l *Lock) LeaseExpiresAtMs() int64 { return l.State().LeaseExpiresAtMs }

// IsLost reports whether the lock has ended without Unlock. It is true before the lease lets another client acquire it.
func (l *Lock) IsLost() bool { return l.State().Lost }

// Renew restarts the lease once.
func (l *Lock) Renew(ctx context.Context) error {
	err := l.guard.Renew(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.checkLoss(); err == nil {
		l.notify()
	}
	return wrap(err)
}

// Unlock releases the lock and ends its renewal. It also succeeds if the lock has ended before.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	if l.checkLoss(); !l.released {
		l.released = true
		l.notify()
	}
	l.mu.Unlock()
	return ignore(synod.ErrNotHeld, l.guard.Release(ctx))
}

// Renewal renews a lock in the background.
type Renewal struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// SpawnRenewal renews the lock at an interval until Stop, Unlock or the loss. An interval that is not positive, or longer
// than half of the lease, becomes half of the lease.
func (l *Lock) SpawnRenewal(interval time.Duration) *Renewal {
	if interval <= 0 || interval > l.lease/2 {
		interval = l.lease / 2
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &Renewal{cancel, make(chan struct{})}
	held := l.guard.Context(ctx)
	go func() {
		defer close(r.done)
		for pause := time.Duration(0); ; pause = interval / 10 {
			renewedAt := l.guard.Expiry().Add(l.lease/10 - l.lease)
			select {
			case <-held.Done():
				return
			case <-time.After(max(time.Until(renewedAt.Add(interval)), pause)):
				_ = l.Renew(held) // The state reports a loss. Other failures can pass before the expiry.
			}
		}
	}()
	return r
}

// Stop ends the renewal. The lock stays held until its lease ends.
func (r *Renewal) Stop() {
	r.cancel()
	<-r.done
}
