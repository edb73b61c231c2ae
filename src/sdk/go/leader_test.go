package synod_test

import (
	"context"
	"errors"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestLeaderLoopCampaignsAgainAfterLoss(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, client := start(t, logs.option())
	election, terms, canceled, proceed := client.Election("e"), make(chan uint64, 2), make(chan bool, 2), make(chan bool)
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := errorOf(t, func() error {
		return election.Lead(running, "a", func(ctx context.Context, l *synod.Leadership) error {
			terms <- l.Term()
			<-ctx.Done()
			canceled <- true
			<-proceed
			return ctx.Err()
		}, synod.LeaseTime(time.Hour))
	})
	first := expect.Receive(terms)
	expect.Must(election.Evict(ctx, "a"))
	expect.Receive(canceled)
	expect.Equal(expect.Must(election.Get(ctx)).Leader, "")
	proceed <- true
	second := expect.Receive(terms)
	expect.Must(client.Value("v").Set(ctx, nil, synod.IfFence("e", second)))
	expect.Is(expect.Err(client.Value("v").Set(ctx, nil, synod.IfFence("e", first))), synod.ErrNotHeld)
	expect.Eventually(func() bool { return logs.has("ownership lost") })

	stop()
	expect.Receive(canceled)
	expect.Equal(expect.Must(election.Get(ctx)).Leader, "a")
	proceed <- true
	expect.OK(expect.Receive(ended))
	expect.Equal(expect.Must(election.Get(ctx)).Leader, "")
}

func TestLeaderLoopResignsWhenItsFunctionEnds(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	election, failure := client.Election("e"), errors.New("failed")
	fail := func(context.Context, *synod.Leadership) error { return failure }
	expect.Is(election.Lead(ctx, "a", fail), failure)
	expect.Equal(expect.Must(election.Get(ctx)).Leader, "")
	expect.OK(election.Lead(ctx, "a", func(ctx context.Context, l *synod.Leadership) error { return l.Resign(context.WithoutCancel(ctx)) }))
	expect.Is(election.Lead(ctx, "", fail), synod.ErrInvalid)
	expect.Is(election.Lead(ctx, "a", fail, synod.LeaseTime(time.Millisecond)), synod.ErrInvalid)
}

func TestCandidacyWaitsUntilItLeadsResignsOrIsEvicted(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	election, hour := client.Election("e"), synod.LeaseTime(time.Hour)
	var candidates []*synod.Candidacy
	for _, name := range []string{"a", "b", "c", "d"} {
		candidates = append(candidates, expect.Must(election.Enter(ctx, name, hour)))
	}
	expect.Equal(expect.Must(election.Get(ctx)).Queue, "[b c d]")
	leadership := expect.Must(candidates[0].Wait(ctx))
	expect.OK(candidates[1].Resign(ctx))
	expect.Must(election.Evict(ctx, "c"))
	expect.Is(expect.Err(candidates[2].Wait(ctx)), synod.ErrNotHeld)
	expect.OK(candidates[0].Resign(ctx))
	expect.Receive(candidates[3].Done())
	expect.True(!leadership.Held() && expect.Must(candidates[3].Wait(ctx)).Held())
}

func TestCampaignWaitsThroughOutageLongerThanLeaseAndTimeout(t *testing.T) {
	defer expect.Run(t)
	ctx, outage, client, direct := withOutage(t, synod.WithTimeout(3*time.Second))
	leader := expect.Must(direct.Election("e").Campaign(ctx, "a", synod.LeaseTime(time.Hour)))
	waiting := expect.Must(client.Election("e").Enter(ctx, "b", synod.LeaseTime(4*time.Second)))
	outage.begin()
	late := inBackground(t, func() (*synod.Leadership, error) { return client.Election("other").Campaign(ctx, "c") })
	expect.Eventually(func() bool { return len(expect.Must(direct.Election("e").Get(ctx)).Queue) == 0 })
	outage.end()
	expect.Receive(late)
	expect.OK(leader.Resign(ctx))
	expect.True(expect.Must(waiting.Wait(ctx)).Term() > leader.Term())
}

func TestRunReleasesLockAndReportsItsLoss(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	lock, failure := client.Lock("l"), errors.New("failed")
	expect.Is(expect.Must(lock.Acquire(ctx)).Run(ctx, func(context.Context) error { return failure }), failure)
	guard := expect.Must(lock.TryAcquire(ctx))
	expect.Is(guard.Run(ctx, func(work context.Context) error {
		expect.OK(lock.ForceRelease(ctx, guard.Fence()))
		expect.Is(guard.Renew(ctx), synod.ErrNotHeld)
		expect.Receive(work.Done())
		return nil
	}), synod.ErrNotHeld)
}

func TestReleaseIsRetriedLongerThanTimeout(t *testing.T) {
	defer expect.Run(t)
	ctx, outage, client, direct := withOutage(t, synod.WithTimeout(2*time.Second))
	guard := expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(time.Hour)))
	outage.begin()
	expect.Is(guard.Release(context.Background()), synod.ErrUnavailable)
	for range 2 {
		expect.Is(expect.Err(client.Counter("c").Get(context.Background())), synod.ErrUnavailable)
	}
	outage.end()
	expect.Must(direct.Lock("l").Acquire(ctx))
}

func TestLeaderLoopCampaignsAgainAfterAnOutdatedWrite(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	value, runs := client.Value("v"), 0
	expect.OK(client.Election("e").Lead(ctx, "a", func(ctx context.Context, l *synod.Leadership) error {
		if runs++; runs > 1 {
			return nil
		}
		expect.Must(value.Set(ctx, nil, synod.IfFence("e", l.Term()+1)))
		return expect.Err(value.Set(ctx, nil, synod.IfFence("e", l.Term())))
	}))
	expect.Equal(runs, 2)
}
