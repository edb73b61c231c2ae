// Package lock has the lock of the package atomix.
package lock

import (
	"context"
	"errors"
	"sync"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Lock is an exclusive lock. Its owner is the instance, so give each goroutine its own one.
//
// The client renews the lock. A client that is cut off for 15 seconds loses it without a notice, so let the protected
// resource check the version.
type Lock interface {
	primitive.Primitive
	// Lock waits for the lock until the context is done. It returns the version, which is the fencing token.
	Lock(ctx context.Context) (uint64, error)
	// Unlock releases the lock of this instance, or with [IfMatch] that of any owner. It reports whether that lock was held.
	Unlock(ctx context.Context, options ...Option) (bool, error)
	// IsLocked reports whether the lock has an owner, or with [WithVersion] a certain one.
	IsLocked(ctx context.Context, options ...Option) (bool, error)
}

// Option selects an owner of the lock.
type Option struct{ version uint64 }

// WithVersion selects the owner with a version.
func WithVersion(version uint64) Option { return Option{version} }

// IfMatch is the same as [WithVersion].
func IfMatch(version uint64) Option { return Option{version} }

// Get opens a lock.
func Get(ctx context.Context, client primitive.Client, name string, options ...primitive.Option) (Lock, error) {
	i, handle, err := instance.Open(ctx, client, name, (*synod.Client).Lock)
	if err != nil {
		return nil, err
	}
	return &lock{Instance: i, handle: handle, holder: instance.Apply(options).SessionID}, nil
}

type lock struct {
	*instance.Instance
	handle *synod.Lock
	holder string

	mu    sync.Mutex
	guard *synod.Guard // The latest grant, until it is released.
}

func (l *lock) Lock(ctx context.Context) (uint64, error) {
	if err := l.Err(); err != nil {
		return 0, err
	}
	ctx, cancel := l.UntilClose(ctx)
	defer cancel()
	guard, err := l.handle.Acquire(ctx, synod.Metadata(l.holder))
	if err != nil {
		return 0, err
	}
	if err := l.keep(guard); err != nil {
		// The client repeats a release that fails.
		_ = guard.Release(ctx)
		return 0, err
	}
	return guard.Fence(), nil
}

// keep stores a grant for Unlock and Close, unless Close has begun.
func (l *lock) keep(guard *synod.Guard) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.Err()
	if err == nil && (l.guard == nil || l.guard.Fence() < guard.Fence()) {
		l.guard = guard
	}
	return err
}

// take removes the stored grant if the options select it.
func (l *lock) take(options []Option) (guard *synod.Guard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if version, given := selected(options); l.guard != nil && (!given || version == l.guard.Fence()) {
		guard, l.guard = l.guard, nil
	}
	return guard
}

func selected(options []Option) (version uint64, given bool) {
	if len(options) == 0 {
		return 0, false
	}
	return options[len(options)-1].version, true
}

func (l *lock) Unlock(ctx context.Context, options ...Option) (bool, error) {
	if guard := l.take(options); guard != nil {
		return wasHeld(guard.Release(ctx))
	}
	if version, _ := selected(options); version != 0 {
		return wasHeld(l.handle.ForceRelease(ctx, version))
	}
	return false, nil
}

func wasHeld(err error) (bool, error) {
	if errors.Is(err, synod.ErrNotHeld) {
		return false, nil
	}
	return err == nil, err
}

func (l *lock) IsLocked(ctx context.Context, options ...Option) (bool, error) {
	if version, given := selected(options); given {
		return l.handle.CheckFence(ctx, version)
	}
	state, err := l.handle.State(ctx)
	return len(state.Holders) > 0, err
}

func (l *lock) Close(ctx context.Context) error {
	closed := l.Instance.Close(ctx)
	_, err := l.Unlock(ctx)
	return errors.Join(closed, err)
}
