package synod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/electionpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Election chooses one leader among candidates, in the order in which they entered.
type Election struct{ handle }

// Election returns the election with a name.
func (c *Client) Election(name string) *Election {
	return &Election{c.handle(typespb.Kind_KIND_ELECTION, "election.v1.Election", name)}
}

// Term is the state of an election.
type Term struct {
	// ID is the fencing token of the leader. It is 0 without a leader.
	ID     uint64
	Leader string
	// Queue has the other candidates. The first one is the next leader.
	Queue []string
}

func term(t *electionpb.Term) Term { return Term{t.GetId(), t.GetLeader(), t.GetQueue()} }

func (t Term) equal(other Term) bool {
	return t.ID == other.ID && t.Leader == other.Leader && slices.Equal(t.Queue, other.Queue)
}

// Leadership is one term of a candidate. When it is lost, the candidate leaves the election.
type Leadership struct {
	ownership
	election *Election
	sessions *sessions
	term     uint64
	elected  chan struct{}
}

// Term returns the ID of the term, which is the fencing token of the leader.
func (l *Leadership) Term() uint64 { return l.term }

// Resign leaves the election. It returns [ErrNotHeld] if the leadership was lost before.
func (l *Leadership) Resign(ctx context.Context) error {
	return l.giveBack(ctx, func(ctx context.Context, _ bool) error { return l.leave(ctx) })
}

func (l *Leadership) leave(ctx context.Context) error {
	return l.client.closeSession(ctx, l.sessions, l.election.Name())
}

// Campaign enters a candidate, and waits until it leads. If the context is done first, the candidate leaves. The context
// does not apply to the leadership. A name that is in the election returns [ErrAlreadyExists]. Options: [LeaseTime].
func (e *Election) Campaign(ctx context.Context, candidate string, options ...Option) (*Leadership, error) {
	o := e.begin(ctx, options, optLeaseTime)
	if o.err != nil {
		return nil, o.err
	}
	l := &Leadership{election: e, elected: make(chan struct{})}
	l.client, l.lease, l.extend = e.client, cmp.Or(o.leaseTime, defaultLeaseTime), l.keepAlive
	l.what, l.sessions = fmt.Sprintf("the candidacy of %q in election %q", candidate, e.Name()), &sessions{timeout: l.lease}

	// The watch outlives the context, but not a call that ends here.
	watchCtx, stopWatch := context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, stopWatch)
	terms, err := e.Watch(watchCtx)
	if !detach() {
		return nil, contextError(ctx)
	}
	var entered Term
	if err == nil {
		entered, err = l.enter(o, candidate)
	}
	// If the candidate cannot leave, its session expires.
	leave := func(ctx context.Context, _ bool) { _ = l.leave(ctx) }
	if err != nil {
		stopWatch()
		e.client.spawn(func() { leave(context.Background(), false) })
		return nil, err
	}
	context.AfterFunc(l.ctx, stopWatch)
	l.keep(leave)
	go l.follow(terms, candidate, entered)
	select {
	case <-l.elected:
	case <-l.ctx.Done():
	case <-ctx.Done():
		l.finish(contextError(ctx))
	}
	if err := l.Err(); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *Leadership) enter(o *operation, candidate string) (Term, error) {
	request, sent := &electionpb.EnterRequest{Primitive: o.ref, Candidate: candidate}, leaseNow()
	response := send[electionpb.EnterResponse](o, call{method: "Enter", request: request, writes: true, sessions: l.sessions})
	if o.err != nil {
		return Term{}, o.err
	}
	return term(response.Term), l.start(o.ctx, safeUntil(sent, l.lease))
}

func (l *Leadership) keepAlive(ctx context.Context) (sent time.Time, err error) {
	o := l.election.plain(ctx)
	request := &grouppb.KeepAliveRequest{Primitive: o.ref, Session: l.sessions.id()}
	send[grouppb.KeepAliveResponse](o, l.renewal(call{method: groupService + "KeepAlive", request: request}, &sent))
	return sent, o.failure()
}

// follow applies the terms from the candidate's entry on. Earlier ones can name a previous candidate of the same name.
func (l *Leadership) follow(terms *Watcher[Term], candidate string, entered Term) {
	current, reached := entered, false
	for {
		if l.term == 0 && current.Leader == candidate {
			l.term = current.ID
			close(l.elected)
		}
		if l.term != 0 && current.ID != l.term || l.term == 0 && !slices.Contains(current.Queue, candidate) {
			l.finish(errorf(ErrNotHeld, "%s was lost: the candidate was removed or replaced", l.what))
			return
		}
		next, err := terms.Next()
		var failure *Error
		if errors.As(err, &failure) {
			l.finish(errorf(ErrNotHeld, "%s was lost: its watch has ended: %s", l.what, failure.Message))
			return
		}
		if reached = reached || next.equal(entered) || next.ID > entered.ID; reached {
			current = next
		}
	}
}

// Get returns the current term.
func (e *Election) Get(ctx context.Context) (Term, error) {
	o := e.plain(ctx)
	return result(o, term(read[electionpb.GetResponse](o, "Get", &electionpb.GetRequest{Primitive: o.ref}).Term))
}

// Anoint makes a waiting candidate the leader.
func (e *Election) Anoint(ctx context.Context, candidate string) (Term, error) {
	o := e.plain(ctx)
	request := &electionpb.AnointRequest{Primitive: o.ref, Candidate: candidate}
	return result(o, term(write[electionpb.AnointResponse](o, "Anoint", request).Term))
}

// Promote moves a candidate one place up. The first one in the queue becomes the leader.
func (e *Election) Promote(ctx context.Context, candidate string) (Term, error) {
	o := e.plain(ctx)
	request := &electionpb.PromoteRequest{Primitive: o.ref, Candidate: candidate}
	return result(o, term(write[electionpb.PromoteResponse](o, "Promote", request).Term))
}

// Demote moves a candidate one place down. The leader makes way for the first one in the queue.
func (e *Election) Demote(ctx context.Context, candidate string) (Term, error) {
	o := e.plain(ctx)
	request := &electionpb.DemoteRequest{Primitive: o.ref, Candidate: candidate}
	return result(o, term(write[electionpb.DemoteResponse](o, "Demote", request).Term))
}

// Evict removes a candidate of any client.
func (e *Election) Evict(ctx context.Context, candidate string) (Term, error) {
	o := e.plain(ctx)
	request := &electionpb.EvictRequest{Primitive: o.ref, Candidate: candidate}
	return result(o, term(write[electionpb.EvictResponse](o, "Evict", request).Term))
}

// Watch delivers the state after each change from now on. Options: [After].
func (e *Election) Watch(ctx context.Context, options ...Option) (*Watcher[Term], error) {
	return watch(e.begin(ctx, options, optAfter), func(event *commandpb.Event) Term {
		return term(event.GetElection().GetTerm())
	})
}
