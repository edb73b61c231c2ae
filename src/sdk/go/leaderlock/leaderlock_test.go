package leaderlock_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/leaderlock"
	"github.com/synod-dev/synod/src/sdk/go/synodtest"
)

// clients returns two clients of one application.
func clients(t *testing.T) (a, b *synod.Client) {
	t.Parallel()
	group := synodtest.New(t)
	options := []synod.ConnectOption{synod.WithApplication("test"), synod.WithTimeout(expect.Patience)}
	return group.Client(t, options...), group.Client(t, options...)
}

type candidate struct {
	*leaderelection.LeaderElector
	leading chan context.Context
	stop    context.CancelFunc
}

func campaign(t *testing.T, client *synod.Client, identity string, lease time.Duration) candidate {
	leading := make(chan context.Context, 1)
	elector := expect.Must(leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: leaderlock.New(client, "leader", identity), ReleaseOnCancel: true,
		LeaseDuration: lease, RenewDeadline: lease / 2, RetryPeriod: 200 * time.Millisecond,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) { leading <- ctx },
			OnStoppedLeading: func() {},
		},
	}))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); elector.Run(ctx) }()
	t.Cleanup(func() { stop(); <-ended })
	return candidate{elector, leading, stop}
}

func TestSecondCandidateLeadsOnlyAfterTheFirstHasFailed(t *testing.T) {
	defer expect.Run(t)
	const lease = 8 * time.Second
	first, second := clients(t)
	term := expect.Receive(campaign(t, first, "a", lease).leading)
	b := campaign(t, second, "b", lease)
	expect.Eventually(func() bool { return b.GetLeader() == "a" })
	select {
	case <-b.leading:
		t.Fatal("two candidates lead")
	case <-time.After(lease + time.Second):
	}
	expect.OK(term.Err())
	expect.OK(first.Close())
	expect.Receive(b.leading)
	expect.Is(term.Err(), context.Canceled)
}

func TestReleaseOnCancelHandsOverBeforeTheLeaseEnds(t *testing.T) {
	defer expect.Run(t)
	first, second := clients(t)
	a := campaign(t, first, "a", time.Hour)
	expect.Receive(a.leading)
	b := campaign(t, second, "b", time.Hour)
	expect.Eventually(func() bool { return b.GetLeader() == "a" })
	a.stop()
	expect.Receive(b.leading)
}

func TestOutdatedCandidateChangesNothing(t *testing.T) {
	defer expect.Run(t)
	first, second := clients(t)
	ctx, a, b := t.Context(), leaderlock.New(first, "leader", "a"), leaderlock.New(second, "leader", "b")
	heldBy := func(holder string) resourcelock.LeaderElectionRecord {
		return resourcelock.LeaderElectionRecord{HolderIdentity: holder}
	}
	holder := func(lock *leaderlock.Lock) string {
		record, _, err := lock.Get(ctx)
		return expect.Must(record, err).HolderIdentity
	}
	expect.OK(a.Create(ctx, heldBy("a")))
	expect.True(apierrors.IsAlreadyExists(b.Create(ctx, heldBy("b"))))
	expect.Equal(holder(b), "a")
	expect.OK(b.Update(ctx, heldBy("b")))
	expect.True(apierrors.IsConflict(a.Update(ctx, heldBy("a"))))
	expect.Equal(holder(a), "b")
	expect.True(apierrors.IsConflict(a.Update(ctx, heldBy(""))))
}

func TestManagersOfControllerRuntimeLeadInTurn(t *testing.T) {
	defer expect.Run(t)
	first, second := clients(t)
	start := func(client *synod.Client, podName string) (manager.Manager, func() error) {
		options := manager.Options{
			LeaderElection:                      true,
			LeaderElectionResourceLockInterface: leaderlock.New(client, "operator", podName),
		}
		lease, period := time.Hour, 200*time.Millisecond
		options.LeaseDuration, options.RetryPeriod, options.LeaderElectionReleaseOnCancel = &lease, &period, true
		options.Metrics = metrics.Options{BindAddress: "0"}
		config := &rest.Config{Host: "http://api.invalid", Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("there is no API server")
		}}
		m := expect.Must(manager.New(config, options))
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- m.Start(ctx) }()
		return m, func() error { cancel(); return expect.Receive(ended) }
	}
	a, stopA := start(first, "a")
	expect.Receive(a.Elected())
	b, stopB := start(second, "b")
	select {
	case <-b.Elected():
		t.Error("two managers lead")
	case <-time.After(time.Second):
	}
	expect.OK(stopA())
	expect.Receive(b.Elected())
	expect.OK(stopB())
}
