package synod

import (
	"context"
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
}

// Term returns the ID of the term, which is the fencing token of the leader: pass it to [IfFence] with the name of the
// election.
func (l *Leadership) Term() uint64 { return l.term }

// Resign leaves the election. It returns [ErrNotHeld] if the leadership was lost before.
func (l *Leadership) Resign(ctx context.Context) error {
	return l.giveBack(ctx, func(ctx context.Context, _ bool) error {
		if l.awaitsVerdict() && l.hasPassed(ctx) {
			l.foundGone()
		}
		return l.leave(ctx)
	})
}

// hasPassed reports whether the election has left the term. The end of a session does not tell, and an outage must not delay
// it for long.
func (l *Leadership) hasPassed(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(unobserved(ctx), patience)
	defer cancel()
	current, err := l.election.Get(ctx)
	return err == nil && current.ID != l.term || isGone(err)
}

func (l *Leadership) leave(ctx context.Context) error {
	return l.client.closeSession(ctx, l.sessions, l.election.Name())
}

func (l *Leadership) leaveLater() <-chan struct{} {
	l.countRelease()
	return l.client.cleanUp(l.what, l.lease, l.leave)
}

func (l *Leadership) keepAlive(ctx context.Context) (sent time.Time, err error) {
	o := l.election.plain(ctx)
	request := &grouppb.KeepAliveRequest{Primitive: o.ref, Session: l.sessions.id()}
	send[grouppb.KeepAliveResponse](o, l.renewal(call{method: groupService + "KeepAlive", request: request}, &sent))
	return sent, o.failure()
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
