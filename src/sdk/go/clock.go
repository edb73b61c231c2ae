package synod

import (
	"sync/atomic"
	"time"
)

// suspension is the greatest result of measureSuspension so far.
var suspension atomic.Int64

// suspended returns for how long the host has been suspended. Go's monotonic clock does not count that time.
func suspended() time.Duration {
	known, measured := suspension.Load(), int64(measureSuspension().Truncate(time.Millisecond))
	for measured > known && !suspension.CompareAndSwap(known, measured) {
		known = suspension.Load()
	}
	return time.Duration(max(known, measured))
}

// leaseNow reads the clock of leases, which also runs while the host is suspended.
func leaseNow() time.Time { return time.Now().Add(suspended()) }
