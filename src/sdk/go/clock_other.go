//go:build !linux

package synod

import "time"

func measureSuspension() time.Duration { return 0 }
