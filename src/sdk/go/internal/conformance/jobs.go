package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// job is a function of a worker, or without a value that of a leader.
type job struct {
	loop  int64
	value string
}

// jobs has a channel for the request that ends the latest call of each job.
type jobs struct{ running sync.Map }

func (j *jobs) finish(r request) {
	if result, ok := j.running.LoadAndDelete(job{r.Of, r.Value}); ok {
		result.(chan request) <- r
	}
}

// await prints the lines of a function, and returns the request that ends it.
func (d *driver) await(ctx context.Context, loop request, value string, started, canceled object) (request, error) {
	key, result := job{loop.ID, value}, make(chan request, 1)
	d.jobs.running.Store(key, result)
	defer d.jobs.running.CompareAndDelete(key, result)
	started["id"], canceled["id"] = loop.ID, loop.ID
	d.print(started)
	if loop.Mode == "lock" {
		guard, err := d.client.Lock(loop.Lock).Acquire(ctx)
		if d.print(canceled); err == nil {
			err = guard.Release(ctx)
		}
		return request{}, err
	}
	select {
	case r := <-result:
		return r, nil
	case <-ctx.Done():
	}
	if d.print(canceled); loop.Mode == "deaf" {
		return <-result, nil
	}
	return request{}, ctx.Err()
}

// end ends a function as the request describes.
func (r request) end() (err error) {
	failure := errors.New(cmp.Or(r.Text, "the suite has failed the job"))
	switch {
	case r.How == "error", r.How == "" && r.Fail:
		err = failure
	case r.How == "panic":
		panic(failure)
	case r.How == "exit":
		runtime.Goexit()
	case r.How == "later":
		err = synod.Later(millis(*cmp.Or(r.DelayMs, new(int64))))
	case r.How == "never":
		err = synod.Never(failure)
	case r.How == "notHeld":
		err = &synod.Error{Code: synod.ErrNotHeld, Message: failure.Error()}
	}
	if err != nil && r.Wrap {
		return fmt.Errorf("wrapped: %w", err)
	}
	return err
}

func (d *driver) runJob(ctx context.Context, loop request, value string, ack func(context.Context, ...synod.Option) error, line object) error {
	if loop.Mode == "auto" {
		d.print(object{"id": loop.ID, "done": value, "deliveries": line["deliveries"]})
		return nil
	}
	line["started"] = value
	r, err := d.await(ctx, loop, value, line, object{"aborted": value})
	if r.How == "ack" {
		return ack(context.WithoutCancel(ctx))
	}
	return cmp.Or(err, r.end())
}

func (d *driver) lead(ctx context.Context, loop request) {
	err := errors.New("the function has exited")
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
		if err == nil || errors.As(err, new(*synod.Error)) {
			d.ended(loop.ID, err)
			return
		}
		d.print(object{"id": loop.ID, "error": object{"code": "FUNCTION", "mayHaveHappened": false, "retryable": false, "message": err.Error()}})
	}()
	err = d.client.Election(loop.Name).Lead(ctx, loop.Candidate, func(ctx context.Context, l *synod.Leadership) error {
		r, err := d.await(ctx, loop, "", object{"leading": l.Term()}, object{"stopped": l.Term()})
		return cmp.Or(err, r.end())
	}, loop.options()...)
}

func describeJob(j synod.JobInfo[string], found bool, err error) (object, error) {
	if !found {
		return object{}, err
	}
	return object{
		"state": j.State, "value": j.Value, "headers": j.Record.Headers, "deliveries": j.Record.Deliveries,
		"excused": j.Record.Excused, "lastError": j.Record.LastError, "worker": j.Worker,
	}, err
}

func previous(state synod.JobState, err error) (object, error) {
	if state == "" {
		return object{}, err
	}
	return object{"previous": state}, err
}
