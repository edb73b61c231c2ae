package synod

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// errClaimExpired cancels a function before another worker can get its message.
var errClaimExpired = errorf(ErrNotHeld, "the message was lost: it was not extended in time")

// activeJob is a message from the time at which it gets a slot to its settlement.
type activeJob struct {
	// scope is nil unless the function has started.
	*scope
	client   *Client
	settings workerSettings
	keeper   *keeper
	calls    *calls
	// traced is the context of the settlement.
	traced context.Context
	// cutOff is set if the message was lost because it was not extended in time.
	cutOff bool
}

// settlement is the request that ends a delivery, or nil if there is nothing left to settle.
type settlement func(context.Context) error

// deliver runs the function as soon as no earlier call for the same job is running. That wait has a time limit of its own,
// so that a job whose first call never ends still becomes a dead letter.
func (j *activeJob) deliver(receiving, jobs context.Context, process func(context.Context) error) settlement {
	k, limit := j.keeper, j.settings.timeLimit
	defer k.stop()
	j.traced = jobs
	for earlier := j.calls.begin(k.jobKey); earlier != nil; earlier = j.calls.begin(k.jobKey) {
		select {
		case <-earlier:
		case <-receiving.Done():
		case <-k.ctx.Done():
		case <-time.After(cmp.Or(limit, earlierCallWait)):
			if limit > 0 {
				err := fmt.Errorf("%w: an earlier call for this job still runs", timeLimitError(limit))
				return j.fail(&answer{error: err}, "error", err)
			}
			j.warn("synod: job postponed, an earlier call for it still runs")
			return k.rejecting(rejection{excused: true, delay: new(millis(earlierCallDelay))})
		}
		if receiving.Err() != nil || k.lost() {
			return unlessGone(k.rejecting(rejection{unstarted: true}))
		}
	}
	return j.run(jobs, process)
}

// run returns when the function has ended or is abandoned.
func (j *activeJob) run(jobs context.Context, process func(context.Context) error) settlement {
	k := j.keeper
	traced, end := j.client.observeJob(jobs, k.inbox.base().Name(), k.traceParent)
	j.traced, j.scope = traced, newScope(traced, j.settings.timeLimit)
	defer j.cancel(nil)
	go j.call(func(ctx context.Context) error {
		defer j.calls.end(k.jobKey)
		if err := process(ctx); err != nil {
			// The methods of the error are code of the program, which can panic, too.
			return answerOf(err)
		}
		return nil
	})
	j.watchClaim()
	if !j.awaitCleanup() {
		cause := context.Cause(j.ctx)
		j.warn("synod: job abandoned, its function ignores the cancellation", "cause", cause)
		end(cause)
		return j.afterCancellation(cause)
	}
	result, cause := j.answer(), j.cause
	// Close can fail a call of the function before it cancels the scope.
	if cause == nil && j.err != nil && j.client.open.Err() != nil {
		cause = errClosing
	}
	if result.later {
		end(cause)
	} else {
		end(cmp.Or(cause, result.error))
	}
	switch {
	case cause != nil || k.settled.Load():
		if j.stack != "" {
			j.warn("synod: job failed after its end", j.details(result.error)...)
		}
		return j.afterCancellation(cause)
	case j.err == nil:
		return func(ctx context.Context) error { return k.acknowledge(ctx, nil) }
	case result.later:
		return k.rejecting(rejection{excused: true, delay: new(millis(result.delay))})
	}
	return j.fail(result, j.details(result.error)...)
}

// answer returns the result of an ended function. A panic is always an ordinary failure.
func (j *activeJob) answer() *answer {
	if result, ok := j.err.(*answer); ok {
		return result
	}
	if err, ok := j.panicked.(*Error); ok && err != nil {
		return &answer{error: fmt.Errorf("panic: %w", answerOf(err).error)}
	}
	return &answer{error: j.err}
}

// watchClaim returns when the function has ended or is canceled. It cancels the function if the message is lost.
func (j *activeJob) watchClaim() {
	for k := j.keeper; j.ctx.Err() == nil; {
		var expired <-chan time.Time
		if !k.settled.Load() {
			// Timers stand still while the host is suspended.
			expired = time.After(min(k.safeFor(), time.Second))
		}
		select {
		case <-j.done:
			return
		case <-j.ctx.Done():
		case <-k.ctx.Done():
			j.cutOff = k.safeFor() <= 0
			j.cancel(context.Cause(k.ctx))
		case <-expired:
			if k.safeFor() <= 0 && !k.settled.Load() && !j.ended() {
				j.cutOff = true
				j.cancel(errClaimExpired)
				k.stop()
				j.warn("synod: message lost, it was not extended in time")
			}
		}
	}
}

// awaitCleanup reports whether the function has ended within its cleanup time.
func (j *activeJob) awaitCleanup() bool {
	deadline := time.Now().Add(j.settings.cleanup)
	select {
	case <-j.done:
	case <-time.After(j.settings.cleanup):
	case <-j.client.open.Done():
		// The settlement must fit into the time for which Close waits.
		await(j.done, min(time.Until(deadline), closeTimeout/2))
	}
	return j.ended()
}

// awaitEnd returns when an abandoned function has ended, or the worker stops.
func (j *activeJob) awaitEnd(receiving context.Context) {
	select {
	case <-j.done:
	case <-receiving.Done():
	}
}

// unlessGone accepts that the message was delivered again, or removed.
func unlessGone(settle settlement) settlement {
	return func(ctx context.Context) error {
		if err := settle(ctx); !isGone(err) {
			return err
		}
		return nil
	}
}

// afterCancellation ignores the result of the function, which might have returned without doing its work.
func (j *activeJob) afterCancellation(cause error) settlement {
	excuse := j.keeper.rejecting(rejection{excused: true})
	switch {
	case j.keeper.settled.Load():
		return nil
	case cause == error(j.limit):
		return j.fail(&answer{error: cause}, "error", cause)
	case cause == error(errClaimExpired):
		return unlessGone(excuse)
	case isGone(cause):
		return nil
	}
	j.warn("synod: job interrupted by a stop, it will be delivered again")
	return excuse
}

func (j *activeJob) fail(result *answer, details ...any) settlement {
	// Sprint survives an Error method that panics.
	text := cut(fmt.Sprint(result.error), errorBytesMax)
	if result.never {
		j.warn("synod: job failed", append([]any{"dead", true}, details...)...)
		return j.keeper.rejecting(rejection{dead: true, text: text})
	}
	delay := j.settings.spreadDelayAfter(j.keeper.counted())
	j.warn("synod: job failed", append([]any{"delay", delay}, details...)...)
	return j.keeper.rejecting(rejection{delay: new(millis(delay)), text: text})
}

// report sends the result of the job.
func (j *activeJob) report(settle settlement) {
	if settle == nil {
		return
	}
	if err := j.client.persist(j.traced, settleTime, settle); err != nil && !j.keeper.settled.Load() {
		j.warn("synod: cannot settle a message, it might be delivered again", "error", err)
	}
}

func (j *activeJob) warn(message string, details ...any) {
	k := j.keeper
	j.client.log().With("primitive", k.inbox.base().Name(), "id", k.id, "deliveries", k.deliveries).Warn(message, details...)
}
