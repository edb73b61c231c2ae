package synod

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"
)

// optWork are the options of all workers.
const optWork = optConcurrency | optPrefetch | optRetryDelay | optMaxRetryDelay | optGracePeriod | optScope | optWorkerName

// workerCountMax limits the concurrency and the prefetch.
const workerCountMax = 1000

const workerNameBytesMax = 128

// workerSettings are the options of a worker, with their defaults.
type workerSettings struct {
	concurrency, prefetch            int
	retryDelay, maxRetryDelay, grace time.Duration
	timeLimit, cleanup               time.Duration
	name                             string
	// bounded is set if the program has chosen a time limit or a cleanup time.
	bounded bool
	// backoff replaces the retry delays, unless it is empty.
	backoff backoff
}

func (o *operation) workerSettings() workerSettings {
	s := o.worker
	s.bounded = o.has(optScope)
	if !o.has(optConcurrency) {
		s.concurrency = 1
	}
	if !o.has(optRetryDelay) {
		s.retryDelay = time.Second
	}
	if !o.has(optMaxRetryDelay) {
		s.maxRetryDelay = 5 * time.Minute
	}
	if !o.has(optGracePeriod) {
		s.grace = 20 * time.Second
	}
	if !o.has(optCleanupTime) {
		s.cleanup = defaultCleanupTime
	}
	if !o.has(optWorkerName) {
		host, _ := os.Hostname()
		s.name = cut(fmt.Sprintf("%s:%d", host, os.Getpid()), workerNameBytesMax)
	}
	return s
}

// delayAfter returns the time until a message that has failed is delivered again.
func (s workerSettings) delayAfter(deliveries int) time.Duration {
	delay, limit := s.retryDelay, max(s.maxRetryDelay, s.retryDelay)
	for ; deliveries > 1 && delay > 0 && delay < limit; deliveries-- {
		delay *= 2
	}
	return min(delay, limit)
}

// spreadDelayAfter adds jitter, so that messages that fail together do not return together.
func (s workerSettings) spreadDelayAfter(counted int) time.Duration {
	delay, limit := s.delayAfter(counted), max(s.maxRetryDelay, s.retryDelay)
	if len(s.backoff) > 0 {
		delay, limit = s.backoff.entry(counted), laterMax
	}
	if delay+delay/4 > limit {
		return delay - rand.N(delay/5+1).Truncate(time.Millisecond)
	}
	return delay + rand.N(delay/4+1).Truncate(time.Millisecond)
}

// work is [source.work] for messages of a type.
func work[M any](o *operation, s source, process func(context.Context, M) error) error {
	if process == nil {
		o.invalid("the function of the worker is nil")
	}
	return s.work(o, func(ctx context.Context, message any) error { return process(ctx, message.(M)) })
}

// work runs a function for each message, until the context of the operation is done or the subscription fails.
func (s source) work(o *operation, process func(context.Context, any) error) error {
	if o.err != nil {
		return unlessStopped(o.ctx, o.err)
	}
	c, caller, settings := o.client, o.ctx, o.workerSettings()
	if s.worker = settings.name; !o.has(optRetryDelay | optMaxRetryDelay) {
		settings.backoff = s.backoff
	}
	var calls calls
	if settings.cleanup == NoLimit {
		// Close abandons the functions, so that it can return their messages.
		defer calls.all.Wait()
	}
	c.tasks.begin()
	defer c.tasks.end()
	// A closed client cannot extend messages, so there is no grace period then.
	jobs, abort := c.untilClose(context.WithoutCancel(caller))
	defer abort()
	in := s.open(o, settings.concurrency+settings.prefetch, true)
	slots, abandoned := make(chan struct{}, settings.concurrency), newAbandoned()
	var running sync.WaitGroup
	var settling tasks
	var err error
	for err == nil {
		select {
		case slots <- struct{}{}:
		case <-in.ctx.Done():
		}
		var next element
		if next, err = in.take(context.Background()); err != nil {
			break
		}
		if next.keeper == nil {
			in.end(errorf(ErrInvalid, "the consumer of %q was replaced by one without acknowledgments", o.Name()))
			continue
		}
		message, undecodable := item(o, next.decode())
		running.Add(1)
		settling.begin()
		c.spawn(func() {
			defer settling.end()
			j := &activeJob{client: c, settings: settings, keeper: next.keeper, calls: &calls}
			settle := j.deliver(in.ctx, jobs, func(ctx context.Context) error {
				if undecodable != nil {
					return undecodable
				}
				return process(ctx, message)
			})
			running.Done()
			switch {
			case j.scope == nil || j.ended():
				<-slots
				j.report(settle)
			case j.cutOff && !settings.bounded:
				j.report(settle)
				j.awaitEnd(in.ctx)
				<-slots
			default:
				j.report(settle)
				abandoned.admit(in.ctx, j.scope)
				<-slots
			}
			in.credit()
		})
	}
	defer time.AfterFunc(settings.grace, abort).Stop()
	running.Wait()
	// During an outage, the last requests continue in the background.
	deadline := time.Now().Add(c.timeout)
	settling.wait(c.timeout)
	await(in.returned, time.Until(deadline))
	return unlessStopped(caller, err)
}

// unlessStopped drops the error with which a loop has noticed the end of its context.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		return nil
	}
	return err
}
