package synod

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"time"
)

const (
	// leadPause keeps a leader whose function fails at once from campaigning without a break.
	leadPause = 500 * time.Millisecond
	// leadPauseMax ends the doubling of the pause after campaigns that fail.
	leadPauseMax = 5 * time.Second
)

// Lead runs a function whenever the candidate leads. At a loss or at the time limit, it cancels the function's context, waits
// for its end, and campaigns again. An error of Synod that an outage or an outdated term can cause counts as a loss. After any
// other result, Lead resigns and returns it, or continues the panic. When the context is done, Lead waits for the function,
// resigns and returns nil, unless the function fails for another reason. Options: [LeaseTime], [TimeLimit], [CleanupTime].
func (e *Election) Lead(ctx context.Context, candidate string, f func(context.Context, *Leadership) error, options ...Option) error {
	if f == nil {
		return errorf(ErrInvalid, "the function of the leader is nil")
	}
	o := e.beginPatient(ctx, options, optLeaseTime|optScope)
	if o.err != nil {
		return unlessStopped(ctx, o.err)
	}
	loop := &leaderLoop{o, f, o.client.log().With("election", e.Name(), "candidate", candidate), newAbandoned()}
	for pause := leadPause; ; {
		l, err := e.Campaign(ctx, candidate, LeaseTime(o.leaseTime))
		full := errors.Is(err, ErrResourceExhausted)
		if err == nil {
			var again bool
			pause = leadPause
			if again, err = loop.lead(l); again {
				continue
			}
		}
		if ctx.Err() != nil || !full && !canPass(err) && !errors.Is(err, ErrNotHeld) {
			if err = unlessStopped(ctx, err); err != nil && l != nil {
				loop.log.Warn("synod: leader failed", "error", answerOf(err).error)
			}
			return err
		}
		loop.log.Warn("synod: will campaign again", "error", err)
		await(ctx.Done(), jitter(pause))
		pause = min(2*pause, leadPauseMax)
	}
}

type leaderLoop struct {
	*operation
	f         func(context.Context, *Leadership) error
	log       *slog.Logger
	abandoned abandoned
}

// lead runs the function for one term. If it reports again, the result of the function does not count.
func (p *leaderLoop) lead(l *Leadership) (again bool, err error) {
	s := newScope(l.Context(p.ctx), p.worker.timeLimit)
	defer s.cancel(nil)
	defer func() {
		// The client repeats a resignation that fails. After a loss, it has already begun.
		if l.finish(errReleased) != nil {
			again = true
		} else {
			_ = l.Resign(context.WithoutCancel(p.ctx))
		}
		open, cancel := p.client.untilClose(p.ctx)
		defer cancel()
		p.abandoned.admit(open, s)
	}()
	switch ended := p.call(s, l); {
	case !ended:
		p.log.Warn("synod: leader abandoned, its function ignores the cancellation", "cause", context.Cause(s.ctx))
		return true, nil
	case s.panicked != nil:
		panic(s.panicked)
	case s.stack != "":
		runtime.Goexit()
	case s.cause == error(s.limit):
		p.log.Warn("synod: will campaign again", "error", s.cause)
		return true, nil
	}
	return false, s.err
}

// call reports whether the function has ended. It runs in the caller's goroutine, unless it can be abandoned.
func (p *leaderLoop) call(s *scope, l *Leadership) bool {
	run := func() {
		defer func() {
			if s.stack != "" {
				p.log.Warn("synod: leader failed", s.details(nil)...)
			}
		}()
		s.call(func(ctx context.Context) error { return p.f(ctx, l) })
	}
	if !p.has(optCleanupTime) {
		defer context.AfterFunc(s.ctx, func() {
			if !await(s.done, defaultCleanupTime) {
				p.log.Warn("synod: waiting for a leader whose function ignores the cancellation", "cause", context.Cause(s.ctx))
			}
		})()
		run()
		return true
	}
	logged := make(chan struct{})
	go func() {
		defer close(logged)
		run()
	}()
	select {
	case <-logged:
	case <-s.ctx.Done():
		await(logged, p.worker.cleanup)
	}
	return s.ended()
}
