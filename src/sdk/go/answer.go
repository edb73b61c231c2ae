package synod

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	errorBytesMax = 1024
	// laterMax is the longest delay that a group accepts.
	laterMax = 3650 * day
)

// answer is an error with which the function of a worker decides about its message.
type answer struct {
	error
	later, never bool
	delay        time.Duration
}

func (a *answer) Unwrap() error { return a.error }

// Later returns the error with which the function of a worker postpones its message, by up to 10 years. The delivery does
// not count toward the maximum. The error can be wrapped.
func Later(delay time.Duration) error {
	return &answer{error: fmt.Errorf("postponed by %v", delay), later: true, delay: min(delay, laterMax)}
}

// Never returns the error with which the function of a worker gives up its message. It becomes a dead letter of its queue,
// or a failed message of its consumer. The error can be wrapped.
func Never(reason error) error {
	return &answer{error: cmp.Or(reason, errors.New("the message cannot be processed")), never: true}
}

// answerOf finds the decision in an error of a function.
func answerOf(err error) *answer {
	found := &answer{}
	errors.As(err, &found)
	// The error of a codec can quote the value.
	if errors.As(err, new(*DecodeError)) {
		err = errors.New("the codec has rejected a value")
	}
	return &answer{err, found.later, found.never, found.delay}
}

// cut returns valid UTF-8 of at most a number of bytes.
func cut(text string, bytes int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	return strings.ToValidUTF8(text[:min(len(text), bytes)], "")
}
