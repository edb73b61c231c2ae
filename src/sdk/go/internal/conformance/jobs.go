package main

import (
	"context"
	"errors"
	"sync"
)

// job is a function of a worker.
type job struct {
	worker int64
	value  string
}

// jobs has a channel for the result of each running job.
type jobs struct{ running sync.Map }

func (j *jobs) finish(key job, fail bool) {
	if result, ok := j.running.LoadAndDelete(key); ok {
		result.(chan bool) <- fail
	}
}

func (d *driver) runJob(ctx context.Context, key job, deliveries int) error {
	result := make(chan bool, 1)
	d.jobs.running.Store(key, result)
	defer d.jobs.running.CompareAndDelete(key, result)
	d.print(object{"id": key.worker, "started": key.value, "deliveries": deliveries})
	select {
	case fail := <-result:
		if fail {
			return errors.New("the suite has failed the job")
		}
		return nil
	case <-ctx.Done():
		d.print(object{"id": key.worker, "aborted": key.value})
		return ctx.Err()
	}
}
