// Package election has the leader election of the package atomix.
package election

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Election chooses one leader among candidates, in the order in which they entered. Each instance is one candidate.
//
// A leader that is replaced, or is cut off for 15 seconds, leaves the election until it calls Enter again. It gets no event
// while it is cut off, so let the protected resource check [Term.Term].
type Election interface {
	primitive.Primitive
	// ID returns the name of this candidate.
	ID() string
	// GetTerm reads the state.
	GetTerm(ctx context.Context) (*Term, error)
	// Enter adds this candidate if it is not in the election. It waits while another instance has the same ID.
	Enter(ctx context.Context) (*Term, error)
	// Leave removes this candidate if it is in the election.
	Leave(ctx context.Context) error
	// Anoint makes a candidate the leader.
	Anoint(ctx context.Context, id string) (*Term, error)
	// Promote moves a candidate one place up.
	Promote(ctx context.Context, id string) (*Term, error)
	// Evict removes a candidate.
	Evict(ctx context.Context, id string) (*Term, error)
	// Watch sends the state after each change: see [primitive.Primitive].
	Watch(ctx context.Context, events chan<- Event) error
}

// Term is the state of an election.
type Term struct {
	// Leader is empty without a candidate.
	Leader string
	// Term is the fencing token of the leader.
	Term uint64
	// Candidates begins with the leader, and continues in the order of succession.
	Candidates []string
}

func termOf(t synod.Term, err error) (*Term, error) {
	if err != nil {
		return nil, err
	}
	candidates := t.Queue
	if t.Leader != "" {
		candidates = slices.Insert(candidates, 0, t.Leader)
	}
	return &Term{t.Leader, t.ID, candidates}, nil
}

// EventType says what an event reports.
type EventType string

// EventChange is the type of all events.
const EventChange EventType = "change"

// Event is a change of the leader or the candidates.
type Event struct {
	Type EventType
	Term Term
}

// Get opens an election. Options: [primitive.WithSessionID].
func Get(ctx context.Context, client primitive.Client, name string, options ...primitive.Option) (Election, error) {
	i, handle, err := instance.Open(ctx, client, name, (*synod.Client).Election)
	if err != nil {
		return nil, err
	}
	id := cmp.Or(instance.Apply(options).SessionID, rand.Text())
	return &election{Instance: i, handle: handle, id: id, turn: make(chan struct{}, 1)}, nil
}

type election struct {
	*instance.Instance
	handle *synod.Election
	id     string

	// turn is a mutex for candidacy, whose waiters can give up.
	turn      chan struct{}
	candidacy *synod.Candidacy
}

func (e *election) ID() string { return e.id }

func (e *election) GetTerm(ctx context.Context) (*Term, error) { return termOf(e.handle.Get(ctx)) }

func (e *election) Enter(ctx context.Context) (*Term, error) {
	ctx, cancel := e.UntilClose(ctx)
	defer cancel()
	if err := e.lock(ctx); err != nil {
		return nil, err
	}
	defer e.unlock()
	if err := e.Err(); err != nil {
		return nil, err
	}
	if e.candidacy != nil {
		term, err := e.GetTerm(ctx)
		if err != nil || slices.Contains(term.Candidates, e.id) && !e.hasEnded() {
			return term, err
		}
	}
	err := e.resign(ctx)
	if err == nil {
		e.candidacy, err = e.handle.Enter(ctx, e.id)
	}
	if err != nil {
		return nil, err
	}
	return e.GetTerm(ctx)
}

// hasEnded reports whether the candidate was evicted, or has lost its leadership.
func (e *election) hasEnded() bool {
	select {
	case <-e.candidacy.Done():
		leadership, err := e.candidacy.Wait(context.Background())
		return err != nil || !leadership.Held()
	default:
		return false
	}
}

func (e *election) Leave(ctx context.Context) error {
	if err := e.lock(ctx); err != nil {
		return err
	}
	defer e.unlock()
	return e.resign(ctx)
}

func (e *election) Close(ctx context.Context) error {
	closed := e.Instance.Close(ctx)
	// A deferred call often has a context that is done. The candidate must leave anyway, and an Enter ends at once now.
	e.turn <- struct{}{}
	defer e.unlock()
	return errors.Join(closed, e.resign(ctx))
}

// resign needs the lock. After an error, the client continues in the background.
func (e *election) resign(ctx context.Context) error {
	candidacy := e.candidacy
	if e.candidacy = nil; candidacy == nil {
		return nil
	}
	return candidacy.Resign(ctx)
}

// lock fails only if it must wait.
func (e *election) lock(ctx context.Context) error {
	select {
	case e.turn <- struct{}{}:
		return nil
	default:
	}
	select {
	case e.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (e *election) unlock() { <-e.turn }

func (e *election) Anoint(ctx context.Context, id string) (*Term, error) {
	return termOf(e.handle.Anoint(ctx, id))
}

func (e *election) Promote(ctx context.Context, id string) (*Term, error) {
	return termOf(e.handle.Promote(ctx, id))
}

func (e *election) Evict(ctx context.Context, id string) (*Term, error) {
	return termOf(e.handle.Evict(ctx, id))
}

func (e *election) Watch(ctx context.Context, events chan<- Event) error {
	return instance.Watch(ctx, e.Instance, events, e.handle.Watch, func(t synod.Term) (Event, error) {
		term, err := termOf(t, nil)
		return Event{EventChange, *term}, err
	})
}
