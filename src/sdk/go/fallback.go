package synod

import (
	"context"
	"sync/atomic"
	"time"
)

// extra is a field that the client adds by itself, and that older groups do not support.
type extra struct{ rejected atomic.Pointer[time.Time] }

func (e *extra) omit() { e.rejected.Store(new(time.Now())) }

func (e *extra) wanted() bool {
	rejected := e.rejected.Load()
	return rejected == nil || time.Since(*rejected) > time.Minute
}

// fallBack clears the error if the group does not support the request. Use it only for requests that are safe to repeat.
func (o *operation) fallBack() bool {
	if o.err == nil || o.err.Code != ErrNotSupported {
		return false
	}
	o.err = nil
	return true
}

// retryWithoutTrace clears the error if the header of the trace can have caused it. A trace must not fail a write, whichever
// limit it exceeds.
func (o *operation) retryWithoutTrace() bool {
	if o.err == nil || !o.err.canComeFromTrace() {
		return false
	}
	if o.err.Code == ErrNotSupported {
		o.client.traceHeaders.omit()
	}
	o.err = nil
	return true
}

// canComeFromTrace is false for an overload, which a second request would only add to.
func (e *Error) canComeFromTrace() bool {
	return !e.MayHaveHappened && (e.Code == ErrNotSupported || e.Code == ErrInvalid || e.Code == ErrResourceExhausted && e.final)
}

// rejection describes how deliveries end without a success. At most one flag is set.
type rejection struct {
	unstarted, excused, dead bool
	// delay applies to a dead message only if the group cannot end it.
	delay *uint64
	text  string
}

// send uses the closest form that the group supports, and returns the number of receipts that were valid.
func (r rejection) send(o *operation, to inbox, receipts []receipt) int {
	for {
		count := to.reject(o, receipts, r)
		if r == (rejection{delay: r.delay}) || !o.fallBack() {
			return count
		}
		switch {
		case r.text != "":
			r.text = ""
		case r.dead:
			o.client.log().Warn("synod: Never requires feature level 4, the job counts as an ordinary failure", "primitive", o.Name())
			r.dead = false
		default:
			r.unstarted, r.excused = r.excused, false
		}
	}
}

func (c *claim) rejecting(r rejection) settlement {
	return func(ctx context.Context) error {
		return c.settle(ctx, nil, 0, func(o *operation, receipts []receipt) int { return r.send(o, c.inbox, receipts) })
	}
}
