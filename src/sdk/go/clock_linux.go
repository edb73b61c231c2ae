package synod

import (
	"time"

	"golang.org/x/sys/unix"
)

// measureSuspension returns at most the time for which the host has been suspended.
func measureSuspension() time.Duration {
	var boot, awake unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot) != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &awake) != nil {
		return 0
	}
	return time.Duration(boot.Nano() - awake.Nano())
}
