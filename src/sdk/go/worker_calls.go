package synod

import (
	"sync"
	"time"
)

const (
	// earlierCallWait is the time that a delivery without a time limit waits for an earlier call for its job.
	earlierCallWait = time.Second
	// earlierCallDelay postpones the delivery after that.
	earlierCallDelay = 5 * time.Second
)

// jobKey is the same in each delivery of a job. A job that is pushed with the ID of a removed one has another time.
type jobKey struct {
	id       string
	pushedMs uint64
}

// calls are the running calls of a worker's function, including the abandoned ones.
type calls struct {
	// byJob has a channel for each jobKey, which is closed at the end of the call.
	byJob sync.Map
	all   sync.WaitGroup
}

// begin registers a call, or returns the channel of an earlier call for the same job.
func (c *calls) begin(job jobKey) (earlier <-chan struct{}) {
	// A job that a queue has stored before feature level 4 can have no ID.
	if job.id != "" {
		if ended, found := c.byJob.LoadOrStore(job, make(chan struct{})); found {
			return ended.(chan struct{})
		}
	}
	c.all.Add(1)
	return nil
}

func (c *calls) end(job jobKey) {
	if ended, found := c.byJob.LoadAndDelete(job); found {
		close(ended.(chan struct{}))
	}
	c.all.Done()
}
