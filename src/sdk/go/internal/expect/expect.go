// Package expect has the assertions of the tests. They panic, so that they can take the two results of a call directly.
// [Run] turns the panic into the failure of one test.
package expect

import (
	"errors"
	"fmt"
	"iter"
	"runtime"
	"testing"
	"time"
)

// Patience is long enough for a slow, busy machine.
const Patience = time.Minute

type failure string

func fail(format string, arguments ...any) {
	_, file, line, _ := runtime.Caller(2)
	panic(failure(fmt.Sprintf("%s:%d: ", file, line) + fmt.Sprintf(format, arguments...)))
}

// Run reports a failed assertion. Defer it at the start of a test or goroutine.
func Run(t testing.TB) {
	switch cause := recover().(type) {
	case nil:
	case failure:
		t.Error(cause)
	default:
		panic(cause)
	}
}

// OK requires that there is no error.
func OK(err error) {
	if err != nil {
		fail("unexpected error: %v", err)
	}
}

// Must returns the result of a call that must succeed.
func Must[T any](value T, err error) T {
	if err != nil {
		fail("unexpected error: %v", err)
	}
	return value
}

// All returns the elements of a listing that must succeed.
func All[T any](listing iter.Seq2[T, error]) (all []T) {
	var failed error
	for element, err := range listing {
		all, failed = append(all, element), errors.Join(failed, err)
	}
	if failed != nil {
		fail("unexpected error: %v", failed)
	}
	return all
}

// Err returns the error of a call.
func Err[T any](_ T, err error) error { return err }

// Is requires that an error matches a target.
func Is(err, target error) {
	if !errors.Is(err, target) {
		fail("got the error %v, want %v", err, target)
	}
}

// Equal requires that two values print the same.
func Equal(got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		fail("got %v, want %v", got, want)
	}
}

// True requires a condition.
func True(condition bool, details ...any) {
	if !condition {
		fail("the condition is false %v", details)
	}
}

// Eventually polls a condition until it holds.
func Eventually(condition func() bool) {
	for start := time.Now(); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > Patience {
			fail("the condition is still false after %v", Patience)
		}
	}
}

// Receive waits for a value or the end of a channel.
func Receive[T any](channel <-chan T) (value T) {
	select {
	case value = <-channel:
	case <-time.After(Patience):
		fail("nothing was received within %v", Patience)
	}
	return value
}
