package synod

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"
)

// optWork are the options of all workers.
const optWork = optConcurrency | optPrefetch | optRetryDelay | optMaxRetryDelay | optGracePeriod

// workerCountMax limits the concurrency and the prefetch.
const workerCountMax = 1000

// workerSettings are the options of a worker, with their defaults.
type workerSettings struct {
	concurrency, prefetch            int
	retryDelay, maxRetryDelay, grace time.Duration
}

func (o *operation) workerSettings() workerSettings {
	s := o.worker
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
		return o.err
	}
	c, caller, settings := o.client, o.ctx, o.workerSettings()
	c.tasks.begin()
	defer c.tasks.end()
	// A closed client cannot extend messages, so there is no grace period then.
	jobs, abort := c.untilClose(context.WithoutCancel(caller))
	defer abort()
	in := s.open(o, settings.concurrency+settings.prefetch, true)
	slots := make(chan struct{}, settings.concurrency)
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
			settle := settings.run(jobs, next.keeper, func(ctx context.Context) error {
				if undecodable != nil {
					return undecodable
				}
				return process(ctx, message)
			})
			running.Done()
			<-slots
			next.keeper.report(jobs, settle)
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

// run processes one message. It returns the request that settles it, or nil if there is nothing left to settle.
func (s workerSettings) run(jobs context.Context, k *keeper, process func(context.Context) error) func(context.Context) error {
	ctx, cancel := context.WithCancelCause(jobs)
	defer cancel(nil)
	defer k.stop()
	defer context.AfterFunc(k.ctx, func() { cancel(context.Cause(k.ctx)) })()
	err := recovering(ctx, process)
	h := k.inbox.base()
	var undecodable *DecodeError
	switch {
	case k.settled.Load() || k.ctx.Err() != nil:
		return nil
	case jobs.Err() != nil:
		return func(ctx context.Context) error { return k.reject(ctx, nil) }
	case err == nil:
		return func(ctx context.Context) error { return k.acknowledge(ctx, nil) }
	case errors.As(err, &undecodable):
		// The error of a codec can quote the value.
		err = errors.New("the codec has rejected a value")
	}
	delay := s.delayAfter(k.deliveries)
	h.client.log().Warn("synod: job failed", "primitive", h.Name(), "deliveries", k.deliveries, "delay", delay, "error", err)
	return func(ctx context.Context) error { return k.reject(ctx, []Option{Delay(delay)}) }
}

// recovering turns a panic into a failure. It would end the process, whose other messages would then count as delivered.
func recovering(ctx context.Context, process func(context.Context) error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return process(ctx)
}

// report sends the result of a job.
func (k *keeper) report(ctx context.Context, settle func(context.Context) error) {
	if settle == nil {
		return
	}
	h := k.inbox.base()
	if err := h.client.persist(ctx, settleTime, settle); err != nil {
		h.client.log().Warn("synod: cannot settle a message, it might be delivered again", "primitive", h.Name(), "error", err)
	}
}
