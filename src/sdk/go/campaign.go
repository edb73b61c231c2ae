package synod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/electionpb"
)

// Candidacy is a candidate that has entered an election. If its lease ends before it leads, it enters again.
type Candidacy struct {
	client   *Client
	election *Election
	name     string
	lease    time.Duration
	stop     context.CancelFunc
	entered  chan struct{}

	// done is closed after the campaign has set its result.
	done       <-chan struct{}
	leadership *Leadership
	err        error
}

// errEnterAgain ends one session of a candidacy.
var errEnterAgain = errors.New("the candidate must enter again")

// Enter adds a candidate, without waiting until it leads. The context applies only to this call. It waits through outages,
// and while an earlier process still has the name. Options: [LeaseTime].
func (e *Election) Enter(ctx context.Context, candidate string, options ...Option) (*Candidacy, error) {
	o := e.beginPatient(ctx, options, optLeaseTime)
	if o.err != nil {
		return nil, o.err
	}
	if ctx.Err() != nil {
		return nil, contextError(ctx)
	}
	c := &Candidacy{client: o.client, election: e, name: candidate, lease: cmp.Or(o.leaseTime, defaultLeaseTime), entered: make(chan struct{}, 1)}
	campaign, stop := c.client.untilClose(context.WithoutCancel(ctx))
	c.stop, c.done = stop, c.client.spawn(func() {
		defer stop()
		c.leadership, c.err = c.run(campaign)
	})
	select {
	case <-c.entered:
	case <-c.done:
		if c.err != nil {
			return nil, c.err
		}
	case <-ctx.Done():
		c.abandon()
		return nil, contextError(ctx)
	}
	return c, nil
}

// Campaign is like Enter, and waits until the candidate leads. If the context is done first, the candidate leaves. The
// context does not apply to the leadership. An eviction returns [ErrNotHeld]. Options: [LeaseTime].
func (e *Election) Campaign(ctx context.Context, candidate string, options ...Option) (*Leadership, error) {
	c, err := e.Enter(ctx, candidate, options...)
	if err != nil {
		return nil, err
	}
	leadership, err := c.Wait(ctx)
	if err != nil {
		c.abandon()
	}
	return leadership, err
}

// Done returns a channel that is closed when Wait has a result.
func (c *Candidacy) Done() <-chan struct{} { return c.done }

// Wait returns when the candidate leads, or with [ErrNotHeld] if it is evicted first. If the context is done, the candidate
// stays in the election.
func (c *Candidacy) Wait(ctx context.Context) (*Leadership, error) {
	select {
	case <-c.done:
		return c.leadership, c.err
	case <-ctx.Done():
		return nil, contextError(ctx)
	}
}

// Resign leaves the election, also if the candidate leads. If it returns an error, the client continues in the background.
func (c *Candidacy) Resign(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, c.client.newRetry(ctx, 0).deadline)
	defer cancel()
	select {
	case <-c.abandon():
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// abandon ends the candidacy in any state. The channel is closed when the candidate has left.
func (c *Candidacy) abandon() <-chan struct{} {
	c.stop()
	return c.client.spawn(func() {
		if <-c.done; c.leadership != nil {
			c.leadership.finish(errReleased)
			<-c.leadership.leaveLater()
		}
	})
}

// run returns after the candidate leads or has left.
func (c *Candidacy) run(ctx context.Context) (*Leadership, error) {
	for retry := c.client.newRetry(ctx, forever); ; {
		l, err := c.stand(ctx)
		switch {
		case err == nil:
			return l, nil
		case err != errEnterAgain && !canPass(err) && !errors.Is(err, ErrCompacted):
			return nil, err
		}
		if e := retry.pause(); e != nil {
			return nil, e
		}
	}
}

// stand enters with a new session, and waits until the candidate leads. After an error, that session is closed.
func (c *Candidacy) stand(ctx context.Context) (_ *Leadership, err error) {
	e := c.election
	l := &Leadership{election: e, sessions: &sessions{timeout: c.lease}}
	l.client, l.lease, l.extend = c.client, c.lease, l.keepAlive
	l.what = fmt.Sprintf("the candidacy of %q in election %q", c.name, e.Name())

	// The watch outlives a campaign that succeeds.
	watchCtx, stopWatch := context.WithCancel(context.WithoutCancel(ctx))
	detach := context.AfterFunc(ctx, stopWatch)
	defer func() {
		if detach(); err != nil {
			stopWatch()
		}
		if err != nil && ctx.Err() != nil {
			err = contextError(ctx)
		}
	}()
	terms, err := e.Watch(watchCtx)
	if err != nil {
		return nil, err
	}
	entered, err := l.enter(ctx, c.name)
	if err != nil {
		<-l.leaveLater()
		if errors.Is(err, ErrAlreadyExists) {
			return nil, c.awaitName(terms)
		}
		return nil, err
	}
	signal(c.entered)
	l.keep(func(ctx context.Context, _ bool) error { return l.leave(ctx) })
	context.AfterFunc(l.ctx, stopWatch)
	next := termsFrom(terms, entered)
	if err = c.awaitLead(ctx, l, entered, next); err == nil && !detach() {
		err = contextError(ctx)
	}
	if err != nil {
		l.finish(errReleased)
		<-l.leaveLater()
		return nil, err
	}
	go l.follow(next)
	return l, nil
}

func (t Term) has(candidate string) bool {
	return t.Leader == candidate || slices.Contains(t.Queue, candidate)
}

// awaitName waits until an earlier process has left the election.
func (c *Candidacy) awaitName(terms *Watcher[Term]) error {
	c.client.log().Info("synod: waiting for an earlier candidate of the same name", "election", c.election.Name(), "candidate", c.name)
	for {
		if t, err := terms.Next(); err != nil {
			return err
		} else if !t.has(c.name) {
			return errEnterAgain
		}
	}
}

// termsFrom skips the terms before the candidate's entry. They can name a previous candidate of the same name.
func termsFrom(terms *Watcher[Term], entered Term) func() (Term, error) {
	reached := false
	return func() (Term, error) {
		for {
			next, err := terms.Next()
			if reached = reached || next.equal(entered) || next.ID > entered.ID; reached || err != nil {
				return next, err
			}
		}
	}
}

func (c *Candidacy) awaitLead(ctx context.Context, l *Leadership, current Term, next func() (Term, error)) (err error) {
	for err == nil && current.Leader != c.name && current.has(c.name) {
		current, err = next()
	}
	switch {
	case !l.Held():
		return errEnterAgain
	case err != nil:
		return err
	case current.Leader == c.name:
		l.term = current.ID
		return nil
	}
	// The candidate was evicted only if its session lives, and the term was not about an earlier process.
	if _, err = l.keepAlive(ctx); err == nil {
		current, err = c.election.Get(ctx)
	}
	if err != nil || current.has(c.name) {
		return errEnterAgain
	}
	return errorf(ErrNotHeld, "%s was lost: the candidate was removed", l.what)
}

func (l *Leadership) enter(ctx context.Context, candidate string) (Term, error) {
	o, sent := l.election.plain(ctx), leaseNow()
	response := send[electionpb.EnterResponse](o, call{
		method: "Enter", request: &electionpb.EnterRequest{Primitive: o.ref, Candidate: candidate}, writes: true, sessions: l.sessions,
	})
	if o.err != nil {
		return Term{}, o.err
	}
	return term(response.Term), l.start(ctx, safeUntil(sent, l.lease))
}

// follow ends the leadership with its term.
func (l *Leadership) follow(next func() (Term, error)) {
	for {
		current, err := next()
		var failure *Error
		switch {
		case l.client.open.Err() != nil:
			l.finish(errClosed())
		case errors.As(err, &failure):
			l.finish(errorf(ErrNotHeld, "%s was lost: its watch has ended: %s", l.what, failure.Message))
		case current.ID != l.term:
			l.finish(errorf(ErrNotHeld, "%s was lost: the candidate was removed or replaced", l.what))
		default:
			continue
		}
		return
	}
}
