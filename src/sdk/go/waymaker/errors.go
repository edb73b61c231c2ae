package waymaker

import (
	"errors"
	"fmt"
	"strings"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// The kinds of an [Error].
const (
	KindRPC     = "rpc"     // The group was not reached, or the call ended before its result.
	KindServer  = "server"  // The group has rejected the request.
	KindInvalid = "invalid" // An argument is invalid.
)

// Error is the type of all errors of this package.
type Error struct {
	Kind string
	// Code is a code of Synod in lower case, such as "expired", "not_found", "already_exists" or "conflict".
	Code    string
	Message string
	cause   error
}

// Error returns the kind, the code and the message.
func (e *Error) Error() string {
	return fmt.Sprintf("waymaker: %s error (%s): %s", e.Kind, e.Code, e.Message)
}

// Unwrap returns the [*synod.Error], which says whether a write might have happened.
func (e *Error) Unwrap() error { return e.cause }

// IsServerCode reports whether the group has rejected a request with this code.
func IsServerCode(err error, code string) bool {
	var e *Error
	return errors.As(err, &e) && e.Kind == KindServer && e.Code == code
}

// wrap converts an error of the package synod.
func wrap(err error) error {
	var cause *synod.Error
	if _, wrapped := err.(*Error); wrapped || !errors.As(err, &cause) {
		return err
	}
	kind := KindServer
	switch cause.Code {
	case synod.ErrInvalid:
		kind = KindInvalid
	case synod.ErrUnavailable, synod.ErrTimeout, synod.ErrCancelled, synod.ErrUnauthenticated, synod.ErrSessionNotFound:
		kind = KindRPC
	}
	return &Error{kind, strings.ToLower(cause.Code.String()), cause.Message, cause}
}

func wrapped[T any](value T, err error) (T, error) { return value, wrap(err) }

// failed drops the result of a call.
func failed[T any](_ T, err error) error { return wrap(err) }

// ignore treats one code as a success.
func ignore(code synod.Code, err error) error {
	if errors.Is(err, code) {
		return nil
	}
	return wrap(err)
}

func errorf(code synod.Code, format string, arguments ...any) error {
	return wrap(&synod.Error{Code: code, Message: fmt.Sprintf(format, arguments...)})
}
