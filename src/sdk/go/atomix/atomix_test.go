package atomix_test

import (
	"context"
	"crypto/rand"
	"log"
	"net/netip"
	"os"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix"
	"github.com/synod-dev/synod/src/sdk/go/atomix/election"
	"github.com/synod-dev/synod/src/sdk/go/atomix/generic"
	"github.com/synod-dev/synod/src/sdk/go/atomix/lock"
	_map "github.com/synod-dev/synod/src/sdk/go/atomix/map"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
	"github.com/synod-dev/synod/src/sdk/go/atomix/set"
	"github.com/synod-dev/synod/src/sdk/go/atomix/value"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/synodtest"
)

var group *synodtest.Group

func TestMain(m *testing.M) {
	var err error
	if group, err = synodtest.Start(context.Background()); err != nil {
		log.Fatal(err)
	}
	defer group.Close()
	os.Setenv("SYNOD_CONTROLLER", group.Controller)
	os.Setenv("SYNOD_TIMEOUT", expect.Patience.String())
	m.Run()
}

// start returns a context and the name for the primitive of a test.
func start(t *testing.T) (context.Context, string) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*expect.Patience)
	t.Cleanup(cancel)
	return ctx, t.Name() + "-" + rand.Text()
}

// connect returns another client than the shared one.
func connect(t *testing.T) *atomix.Client {
	client := atomix.NewClient(atomix.WithBrokerPort(int(netip.MustParseAddrPort(group.Addresses[0]).Port())))
	t.Cleanup(func() { client.Close() })
	return client
}

// awaitEnd waits until a channel is closed, and returns the number of events before that.
func awaitEnd[E any](events <-chan E) int {
	count := make(chan int, 1)
	go func() {
		n := 0
		for range events {
			n++
		}
		count <- n
	}()
	return expect.Receive(count)
}

func TestCounterIsSharedByClientsAndSurvivesClose(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	stock := expect.Must(atomix.GetCounter(ctx, name))
	expect.Equal(expect.Must(stock.Get(ctx)), 0)
	expect.Equal(expect.Must(stock.Set(ctx, 40)), 40)
	expect.Equal(expect.Must(stock.Increment(ctx, 5)), 45)
	expect.Equal(expect.Must(stock.Decrement(ctx, 3)), 42)
	expect.Is(stock.CompareAndSet(ctx, 45, 1), synod.ErrConflict)
	expect.OK(stock.CompareAndSet(ctx, 42, 7))
	expect.OK(stock.Close(ctx))
	expect.Equal(expect.Must(expect.Must(connect(t).GetCounter(ctx, name)).Get(ctx)), 7)
}

func TestGettersRejectBadInput(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	invalid := atomix.NewClient(atomix.WithBrokerPort(70_000))
	expect.Is(expect.Err(invalid.GetLock(ctx, name)), synod.ErrInvalid)
	expect.OK(invalid.Close())
	expect.Is(expect.Err(atomix.GetCounter(ctx, "")), synod.ErrInvalid)
	expect.Is(expect.Err(atomix.GetMap[int, string](ctx, name, _map.WithKeyType(generic.String()))), synod.ErrInvalid)
	expect.Is(expect.Err(atomix.GetMap[string, int](ctx, name, _map.WithValueType(generic.Bytes()))), synod.ErrInvalid)
	expect.Is(expect.Err(atomix.GetSet[int](ctx, name, set.WithElementType(generic.String()))), synod.ErrInvalid)
	expect.Is(expect.Err(atomix.GetValue[int](ctx, name, value.WithType(generic.String()))), synod.ErrInvalid)

	tags := expect.Must(atomix.GetSet[string](ctx, name))
	expect.Is(expect.Err(tags.Add(ctx, "\xff")), synod.ErrInvalid)
	expect.Is(tags.Watch(ctx, nil), synod.ErrInvalid)
	expect.Must(tags.Add(ctx, "new"))
	expect.Is(expect.Err(atomix.GetLock(ctx, name)), synod.ErrForbidden)
}

func TestLockExcludesAnotherInstanceOfTheSameClient(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	first, second := expect.Must(atomix.GetLock(ctx, name)), expect.Must(atomix.GetLock(ctx, name))
	expect.True(!expect.Must(first.IsLocked(ctx)))
	version := expect.Must(first.Lock(ctx))
	expect.True(!expect.Must(second.Unlock(ctx)))

	brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	expect.Is(expect.Err(second.Lock(brief)), synod.ErrTimeout)
	expect.True(expect.Must(second.IsLocked(ctx)) && expect.Must(second.IsLocked(ctx, lock.WithVersion(version))))

	next := make(chan uint64, 1)
	go func() {
		defer expect.Run(t)
		next <- expect.Must(second.Lock(ctx))
	}()
	expect.True(expect.Must(first.Unlock(ctx)))
	expect.True(expect.Receive(next) > version)
	expect.True(!expect.Must(first.Unlock(ctx)) && !expect.Must(first.IsLocked(ctx, lock.WithVersion(version))))
}

func TestUnlockByVersionReleasesOnlyThatOwner(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	owner, admin := expect.Must(atomix.GetLock(ctx, name)), expect.Must(connect(t).GetLock(ctx, name))
	version := expect.Must(owner.Lock(ctx))
	for _, wrong := range []uint64{0, version + 1} {
		expect.True(!expect.Must(admin.IsLocked(ctx, lock.WithVersion(wrong))), wrong)
		expect.True(!expect.Must(admin.Unlock(ctx, lock.IfMatch(wrong))), wrong)
		expect.True(!expect.Must(owner.Unlock(ctx, lock.IfMatch(wrong))), wrong)
	}
	expect.True(expect.Must(admin.Unlock(ctx, lock.IfMatch(version))))
	expect.True(!expect.Must(admin.Unlock(ctx, lock.IfMatch(version))))

	later := expect.Must(admin.Lock(ctx))
	expect.True(!expect.Must(owner.Unlock(ctx)))
	expect.True(expect.Must(admin.Unlock(ctx, lock.IfMatch(later))))
	expect.True(!expect.Must(owner.IsLocked(ctx)))

	// An owner learns from Unlock that it has lost the lock, also if no other client has acquired it since.
	expect.True(expect.Must(admin.Unlock(ctx, lock.IfMatch(expect.Must(owner.Lock(ctx))))))
	expect.True(!expect.Must(owner.Unlock(ctx)))
}

func TestCloseReleasesTheLockAndEndsTheWait(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	client := connect(t)
	holder := expect.Must(client.GetLock(ctx, name, primitive.WithSessionID("billing")))
	waiter := expect.Must(client.GetLock(ctx, name))
	state := func() synod.LockState { return expect.Must(expect.Must(client.Synod()).Lock(name).State(ctx)) }
	expect.Must(holder.Lock(ctx))
	expect.Equal(state().Holders[0].Metadata, "billing")
	ended := make(chan error, 1)
	go func() { ended <- expect.Err(waiter.Lock(ctx)) }()
	expect.Eventually(func() bool { return len(state().Queue) == 1 })

	expect.OK(waiter.Close(ctx))
	expect.Is(expect.Receive(ended), synod.ErrCancelled)
	expect.OK(holder.Close(ctx))
	expect.Eventually(func() bool { return len(state().Holders) == 0 })
	expect.Is(expect.Err(holder.Lock(ctx)), synod.ErrCancelled)
}

func TestElectionPassesToTheNextCandidate(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	east := expect.Must(atomix.GetElection(ctx, name, primitive.WithSessionID("east")))
	other, observer := expect.Must(connect(t).GetElection(ctx, name)), expect.Must(atomix.GetElection(ctx, name))
	expect.True(east.ID() == "east" && other.ID() != observer.ID())
	expect.Equal(*expect.Must(east.GetTerm(ctx)), election.Term{})
	events := make(chan election.Event)
	expect.OK(observer.Watch(ctx, events))

	first := expect.Must(east.Enter(ctx))
	expect.Equal(first.Leader, "east")
	expect.Equal(expect.Must(other.Enter(ctx)).Candidates, []string{"east", other.ID()})
	expect.Equal(*expect.Must(east.Enter(ctx)), election.Term{Leader: "east", Term: first.Term, Candidates: []string{"east", other.ID()}})
	expect.OK(east.Leave(ctx))
	expect.OK(east.Leave(ctx))
	second := expect.Must(east.GetTerm(ctx))
	expect.True(second.Leader == other.ID() && second.Term > first.Term, second)

	// Close also works with the context of a call that has ended.
	done, cancel := context.WithCancel(ctx)
	cancel()
	_ = other.Close(done)
	for _, candidates := range [][]string{{"east"}, {"east", other.ID()}, {other.ID()}, {}} {
		expect.Equal(expect.Receive(events).Term.Candidates, candidates)
	}
	expect.Is(expect.Err(other.Enter(ctx)), synod.ErrCancelled)
}

func TestCandidateEntersAgainAfterItWasEvictedOrReplaced(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	enter := func(id string) election.Election {
		candidate := expect.Must(atomix.GetElection(ctx, name, primitive.WithSessionID(id)))
		t.Cleanup(func() { candidate.Close(context.Background()) })
		expect.Must(candidate.Enter(ctx))
		return candidate
	}
	a, b, c := enter("a"), enter("b"), enter("c")
	expect.Equal(expect.Must(a.Promote(ctx, "c")).Candidates, "[a c b]")
	expect.Equal(expect.Must(a.Evict(ctx, "c")).Candidates, "[a b]")
	expect.Equal(expect.Must(c.Enter(ctx)).Candidates, "[a b c]")
	expect.Equal(expect.Must(b.Anoint(ctx, "b")).Leader, "b")
	expect.Eventually(func() bool { return len(expect.Must(a.GetTerm(ctx)).Candidates) == 2 })
	expect.Equal(expect.Must(a.Enter(ctx)).Candidates, "[b c a]")
}

func TestMapRejectsOutdatedTimestampsAndReportsChanges(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	text := generic.String()
	orders := expect.Must(atomix.GetMap[string, string](ctx, name, _map.WithKeyType(text), _map.WithValueType(text)))
	events := make(chan _map.Event[string, string])
	expect.OK(orders.Watch(ctx, events))
	expect.Is(expect.Err(orders.Get(ctx, "17")), synod.ErrNotFound)
	expect.Is(expect.Err(orders.Update(ctx, "17", "paid")), synod.ErrNotFound)

	placed := expect.Must(orders.Put(ctx, "17", "placed"))
	expect.Equal(*expect.Must(orders.Get(ctx, "17")), *placed)
	expect.Is(expect.Err(orders.Insert(ctx, "17", "placed")), synod.ErrAlreadyExists)
	paid := expect.Must(orders.Update(ctx, "17", "paid", _map.IfTimestamp(placed.Timestamp)))
	expect.True(paid.Value == "paid" && paid.Timestamp > placed.Timestamp && paid.Version > placed.Version, paid)
	expect.Is(expect.Err(orders.Update(ctx, "17", "lost", _map.IfTimestamp(placed.Timestamp))), synod.ErrConflict)
	expect.Is(expect.Err(orders.Remove(ctx, "17", _map.IfTimestamp(placed.Timestamp))), synod.ErrConflict)
	expect.Equal(*expect.Must(orders.Remove(ctx, "17", _map.IfTimestamp(paid.Timestamp))), *paid)
	again := expect.Must(orders.Insert(ctx, "17", "returned"))
	expect.OK(orders.Clear(ctx))
	expect.Equal(expect.Must(orders.Len(ctx)), 0)

	type event = _map.Event[string, string]
	for _, want := range []event{
		{Type: _map.EventInsert, Entry: *placed}, {Type: _map.EventUpdate, Entry: *paid}, {Type: _map.EventRemove, Entry: *paid},
		{Type: _map.EventInsert, Entry: *again}, {Type: _map.EventRemove, Entry: *again},
	} {
		expect.Equal(expect.Receive(events), want)
	}
	expect.OK(orders.Close(ctx))
	expect.Equal(awaitEnd(events), 0)
	expect.Is(orders.Watch(ctx, make(chan event)), synod.ErrCancelled)
}

func TestOtherTypesAreJSONAndAnUnreadableChangeEndsTheWatch(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	type item struct{ Price int }
	client := connect(t)
	items := expect.Must(_map.Get[int, item](ctx, client, name))
	events := make(chan _map.Event[int, item])
	expect.OK(items.Watch(ctx, events))
	written := expect.Must(items.Put(ctx, 4, item{250}))
	expect.Equal(expect.Receive(events).Entry, *written)

	raw := synod.MapOf(expect.Must(client.Synod()), name, synod.Text)
	expect.Equal(expect.Must(raw.Get(ctx, "4")).Value, `{"Price":250}`)
	expect.Must(raw.Put(ctx, "four", "{}"))
	expect.Equal(awaitEnd(events), 0)
}

func TestSetReportsChangesUntilTheContextEnds(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	tags := expect.Must(atomix.GetSet[string](ctx, name, set.WithElementType(generic.String())))
	watching, stop := context.WithCancel(ctx)
	defer stop()
	events := make(chan set.Event)
	expect.OK(tags.Watch(watching, events))
	expect.True(expect.Must(tags.Add(ctx, "sale")) && !expect.Must(tags.Add(ctx, "sale")))
	expect.True(expect.Must(tags.Contains(ctx, "sale")) && expect.Must(tags.Len(ctx)) == 1)
	expect.True(expect.Must(tags.Remove(ctx, "sale")) && !expect.Must(tags.Remove(ctx, "sale")))
	expect.Must(tags.Add(ctx, "sale"))
	expect.OK(tags.Clear(ctx))
	expect.True(!expect.Must(tags.Contains(ctx, "sale")))
	for _, kind := range []set.EventType{set.EventAdd, set.EventRemove, set.EventAdd, set.EventRemove} {
		expect.Equal(expect.Receive(events), set.Event{Type: kind, Value: "sale"})
	}
	stop()
	expect.Equal(awaitEnd(events), 0)
}

func TestValueComparesTimestampsAlsoWhileItIsEmpty(t *testing.T) {
	defer expect.Run(t)
	ctx, name := start(t)
	banner := expect.Must(atomix.GetValue[string](ctx, name, value.WithType(generic.String())))
	events := make(chan value.Event)
	expect.OK(banner.Watch(ctx, events))
	text, none, err := banner.Get(ctx)
	expect.True(text == "" && none == 0 && err == nil, text, none, err)

	first := expect.Must(banner.Set(ctx, "open", value.IfTimestamp(none)))
	expect.Is(expect.Err(banner.Set(ctx, "late", value.IfTimestamp(none))), synod.ErrConflict)
	second := expect.Must(banner.Set(ctx, "closed", value.IfTimestamp(first)))
	expect.Is(expect.Err(banner.Set(ctx, "late", value.IfTimestamp(first))), synod.ErrConflict)
	text, current, err := banner.Get(ctx)
	expect.True(text == "closed" && current == second && err == nil, text, current, err)
	expect.Equal(expect.Receive(events), value.Event{Type: value.EventUpdate, Value: "open", Timestamp: first})
	expect.Equal(expect.Receive(events), value.Event{Type: value.EventUpdate, Value: "closed", Timestamp: second})
}
