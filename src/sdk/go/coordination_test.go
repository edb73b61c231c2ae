package synod_test

import (
	"context"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// inBackground runs a call that waits.
func inBackground[T any](t *testing.T, call func() (T, error)) <-chan T {
	result := make(chan T, 1)
	go func() {
		defer expect.Run(t)
		result <- expect.Must(call())
	}()
	return result
}

func TestLock(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	lock := client.Lock("deploy")
	events := expect.Must(lock.Watch(ctx))
	first := expect.Must(lock.Acquire(ctx, synod.Metadata("first"), synod.LeaseTime(time.Hour)))
	work := first.Context(ctx)
	expect.Is(expect.Err(lock.TryAcquire(ctx)), synod.ErrExpired)
	expect.Is(expect.Err(lock.Acquire(ctx, synod.Wait(50*time.Millisecond))), synod.ErrExpired)
	waiting := inBackground(t, func() (*synod.Guard, error) { return lock.Acquire(ctx, synod.Shared(), synod.LeaseTime(time.Hour)) })
	expect.Eventually(func() bool { return len(expect.Must(lock.State(ctx)).Queue) == 1 })
	expect.Equal(expect.Must(lock.State(ctx)).Holders[0].Metadata, "first")
	expect.OK(first.Release(ctx))
	expect.Receive(work.Done())
	second := expect.Receive(waiting)
	expect.True(second.Fence() > first.Fence() && second.Held() && !first.Held())
	expect.OK(expect.Must(lock.TryAcquire(ctx, synod.Shared())).Release(ctx))
	expect.Equal(expect.Must(lock.CheckFence(ctx, first.Fence())), false)
	expect.Equal(expect.Must(events.Next()), synod.LockEvent{Change: synod.Granted, RequestID: first.RequestID(), Fence: first.Fence()})

	expect.OK(lock.ForceRelease(ctx, second.Fence()))
	expect.Is(second.Renew(ctx), synod.ErrNotHeld)
	expect.Receive(second.Lost())
	expect.Is(second.Release(ctx), synod.ErrNotHeld)
}

func TestReleaseReportsLossThatOnlyTheGroupKnows(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	lock, semaphore, hour := client.Lock("a"), client.Semaphore("s"), synod.LeaseTime(time.Hour)
	guard := expect.Must(lock.Acquire(ctx, hour))
	expect.OK(lock.ForceRelease(ctx, guard.Fence()))
	expect.Is(guard.Release(ctx), synod.ErrNotHeld)
	expect.Is(guard.Release(ctx), synod.ErrNotHeld)

	// The context of the caller ends with the function.
	canceled, cancel := context.WithCancel(ctx)
	guard = expect.Must(semaphore.Acquire(ctx, hour, synod.PermitLimit(1)))
	expect.Is(guard.Run(canceled, func(context.Context) error {
		defer cancel()
		return semaphore.ForceRelease(ctx, guard.Fence())
	}), synod.ErrNotHeld)

	guard = expect.Must(client.AcquireAll(ctx, []synod.LockRequest{{Name: "a"}, {Name: "b"}}, hour))
	expect.OK(lock.ForceRelease(ctx, guard.Fence()))
	expect.Is(guard.Release(ctx), synod.ErrNotHeld)
	expect.Equal(len(expect.Must(client.Lock("b").State(ctx)).Holders), 0)

	lease := expect.Must(client.Keyspace("k").GrantLease(ctx, time.Hour))
	expect.OK(client.Keyspace("k").RevokeLease(ctx, lease.ID()))
	expect.Is(lease.Revoke(ctx), synod.ErrNotHeld)
}

func TestResignationReportsLossThatTheWatchHasNotDelivered(t *testing.T) {
	defer expect.Run(t)
	ctx, outage, client, direct := withOutage(t)
	leadership := expect.Must(client.Election("e").Campaign(ctx, "a", synod.LeaseTime(time.Hour)))
	outage.begin()
	expect.Must(direct.Election("e").Evict(ctx, "a"))
	outage.end()
	expect.Is(leadership.Resign(ctx), synod.ErrNotHeld)
}

func TestRepeatedReleaseReportsNoLoss(t *testing.T) {
	defer expect.Run(t)
	p := newProxy(t)
	ctx, client, direct := behind(t, p)
	hour := synod.LeaseTime(time.Hour)
	guard, leadership := expect.Must(client.Lock("l").Acquire(ctx, hour)), expect.Must(client.Election("e").Campaign(ctx, "a", hour))
	p.muted.Store(true)
	result := inBackground(t, func() (error, error) { return guard.Release(ctx), nil })
	expect.Eventually(func() bool { return len(expect.Must(direct.Lock("l").State(ctx)).Holders) == 0 })
	p.cut()
	p.muted.Store(false)
	expect.OK(expect.Receive(result))
	expect.OK(guard.Release(ctx))
	expect.OK(leadership.Resign(ctx))
	expect.OK(leadership.Resign(ctx))
}

func TestLockIsRenewed(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	guard := expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(9*time.Second)))
	expiry := guard.Expiry()
	expect.True(time.Until(expiry) <= 8100*time.Millisecond)
	expect.Eventually(func() bool { return guard.Expiry().After(expiry) })
}

func TestGrantAfterLongWaitHasFreshLease(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	lock := client.Lock("l")
	dropped := expect.Must(lock.Acquire(ctx, synod.LeaseTime(4*time.Second), synod.ManualRenewal()))
	next := expect.Must(lock.Acquire(ctx, synod.LeaseTime(3*time.Second)))
	expect.True(next.Held() && !dropped.Held())
}

func TestCanceledAcquisitionLeavesQueue(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	lock := client.Lock("l")
	expect.Must(lock.Acquire(ctx, synod.LeaseTime(time.Hour)))
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	result := inBackground(t, func() (error, error) { return expect.Err(lock.Acquire(waiting)), nil })
	expect.Eventually(func() bool { return len(expect.Must(lock.State(ctx)).Queue) == 1 })
	cancel()
	expect.Is(expect.Receive(result), context.Canceled)
	expect.Eventually(func() bool { return len(expect.Must(lock.State(ctx)).Queue) == 0 })
}

func TestReleaseWithCanceledContextFreesLock(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	guard := expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(time.Hour)))
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	expect.Is(guard.Release(canceled), context.Canceled)
	expect.Must(client.Lock("l").Acquire(ctx))
}

func TestCloseReleasesOnlyRenewedLocks(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t, synod.WithApplication(t.Name()))
	renewed := expect.Must(client.Lock("renewed").Acquire(ctx, synod.LeaseTime(time.Hour)))
	manual := expect.Must(client.Lock("manual").Acquire(ctx, synod.LeaseTime(time.Hour), synod.ManualRenewal()))
	expect.OK(client.Close())
	expect.Receive(renewed.Lost())
	expect.Is(expect.Err(client.Counter("c").Get(ctx)), synod.ErrCancelled)
	other := group.Client(t, synod.WithApplication(t.Name()))
	expect.Must(other.Lock("renewed").Acquire(ctx))
	expect.Equal(expect.Must(other.Lock("manual").TryAcquire(ctx, synod.RequestID(manual.RequestID()))).Fence(), manual.Fence())
}

func TestAcquireAll(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	locks := []synod.LockRequest{{Name: "c"}, {Name: "a", Shared: true}, {Name: "b"}}
	blocker := expect.Must(client.Lock("b").Acquire(ctx, synod.LeaseTime(time.Hour)))
	expect.Is(expect.Err(client.AcquireAll(ctx, locks, synod.Wait(0))), synod.ErrExpired)
	expect.OK(blocker.Release(ctx))
	guard := expect.Must(client.AcquireAll(ctx, locks, synod.LeaseTime(time.Hour)))
	expect.OK(guard.Renew(ctx))
	expect.OK(client.Lock("b").ForceRelease(ctx, guard.Fences()[2]))
	expect.Is(guard.Renew(ctx), synod.ErrNotHeld)
	expect.Must(client.Lock("c").Acquire(ctx))
}

func TestSemaphore(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	semaphore := client.Semaphore("builds")
	expect.OK(semaphore.Configure(ctx, synod.SemaphoreConfig{Limit: 3}))
	guard := expect.Must(semaphore.Acquire(ctx, synod.Permits(2), synod.LeaseTime(time.Hour)))
	expect.Is(expect.Err(semaphore.Acquire(ctx, synod.Permits(2), synod.Wait(0))), synod.ErrExpired)
	expect.OK(guard.Renew(ctx))
	expect.OK(guard.Release(ctx))
	expect.Must(semaphore.Acquire(ctx, synod.Permits(3), synod.Wait(0)))
}

func TestElection(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	election, hour := client.Election("scheduler"), synod.LeaseTime(time.Hour)
	campaign := func(name string) <-chan *synod.Leadership {
		result := inBackground(t, func() (*synod.Leadership, error) { return election.Campaign(ctx, name, hour) })
		expect.Eventually(func() bool { return len(expect.Must(election.Get(ctx)).Queue) == 1 })
		return result
	}
	a := expect.Must(election.Campaign(ctx, "a", hour))
	expect.OK(a.Renew(ctx))
	next := campaign("b")
	expect.OK(a.Resign(ctx))
	b := expect.Receive(next)
	expect.True(b.Term() > a.Term())
	next = campaign("c")
	expect.Equal(expect.Must(election.Anoint(ctx, "c")).Leader, "c")
	expect.Receive(b.Lost())
	expect.True(expect.Receive(next).Held())
	expect.Eventually(func() bool { return len(expect.Must(election.Get(ctx)).Queue) == 0 })

	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	result := inBackground(t, func() (error, error) { return expect.Err(election.Campaign(waiting, "d", hour)), nil })
	expect.Eventually(func() bool { return len(expect.Must(election.Get(ctx)).Queue) == 1 })
	cancel()
	expect.Is(expect.Receive(result), context.Canceled)
	expect.Eventually(func() bool { return len(expect.Must(election.Get(ctx)).Queue) == 0 })
}

func TestCampaignWaitsForEarlierCandidacyOfItsName(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	election := client.Election("e")
	earlier := expect.Must(election.Campaign(ctx, "pod-0", synod.LeaseTime(time.Hour)))
	restarted := inBackground(t, func() (*synod.Leadership, error) { return election.Campaign(ctx, "pod-0") })
	short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	expect.Is(expect.Err(election.Campaign(short, "pod-0")), context.DeadlineExceeded)
	expect.True(earlier.Held() && len(restarted) == 0)
	expect.OK(earlier.Resign(ctx))
	expect.True(expect.Receive(restarted).Term() > earlier.Term())
}
