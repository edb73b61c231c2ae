package synod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Code is the category of an [Error]. Each code is a target for [errors.Is].
type Code uint32

// The codes that a program can receive.
const (
	ErrInvalid           Code = 1  // An argument is invalid.
	ErrNotFound          Code = 2  // The entry or object does not exist.
	ErrAlreadyExists     Code = 3  // The entry or object to create exists.
	ErrConflict          Code = 4  // The version or value is not the expected one.
	ErrForbidden         Code = 5  // The caller has no permission, or a primitive of another type has the name.
	ErrNotHeld           Code = 6  // The lock, lease, leadership or message is not held, or a fencing token is outdated.
	ErrExpired           Code = 7  // The lock was not granted within the wait time.
	ErrUnavailable       Code = 10 // No node responds, or a partition has no leader.
	ErrTimeout           Code = 11 // The deadline passed first.
	ErrResourceExhausted Code = 12 // A limit is reached.
	ErrCompacted         Code = 13 // The requested history is no longer known: read the state again.
	ErrSessionNotFound   Code = 14 // The session of a write has ended.
	ErrUnauthenticated   Code = 16 // The token, grant or certificate is missing, invalid, expired or revoked.
	ErrNotSupported      Code = 17 // The server does not support the request.
	ErrCorrupt           Code = 18 // Data is damaged.
	ErrCancelled         Code = 19 // The context was canceled, or the client or subscription was closed.
	ErrInternal          Code = 20 // A bug in Synod.
	ErrLocked            Code = 22 // A transaction in progress has locked the key.

	errWrongPartition   Code = 8
	errNotLeader        Code = 9
	errUnknownPrimitive Code = 21
)

// String returns the name of the code, such as "NOT_FOUND".
func (c Code) String() string {
	return strings.TrimPrefix(typespb.ErrorCode(c).String(), "ERROR_CODE_")
}

// Error returns the name of the code.
func (c Code) Error() string { return c.String() }

// Error describes a failed call.
type Error struct {
	Code Code
	// Message names the cause, for people.
	Message string
	// MayHaveHappened is set if a write might have been executed despite the error. Read the state before a retry.
	MayHaveHappened bool

	cause          error
	final          bool // The error is the stored result of a write.
	transport      bool // The error is not a response of Synod.
	wire           bool // A node has sent the error.
	raced          bool // The call has met the end of a stream that the client has replaced. The connection works.
	minSessionTime uint64
}

// Error returns the message and the code.
func (e *Error) Error() string {
	if e.MayHaveHappened {
		return fmt.Sprintf("synod: %s (%s; the write might have been executed)", e.Message, e.Code.String())
	}
	return fmt.Sprintf("synod: %s (%s)", e.Message, e.Code.String())
}

// Retryable reports whether a retry is safe and can succeed: nothing has changed, and the cause can pass.
func (e *Error) Retryable() bool {
	return !e.MayHaveHappened && (e.transient() || e.Code == ErrResourceExhausted)
}

// Is reports whether target is the code of the error.
func (e *Error) Is(target error) bool { return target == error(e.Code) }

// Unwrap returns the cause on the side of the client, such as [context.Canceled] or a [*DecodeError], or nil.
func (e *Error) Unwrap() error { return e.cause }

func (e *Error) transient() bool {
	return e.Code == ErrUnavailable || e.Code == ErrTimeout || e.Code == ErrLocked
}

// fromGroup reports whether the error is a response that shows a working connection.
func (e *Error) fromGroup() bool { return e.wire && (e.final || !e.transient()) }

// errorf returns a new error. The verb %w sets its cause.
func errorf(code Code, format string, arguments ...any) *Error {
	formatted := fmt.Errorf(format, arguments...)
	return &Error{Code: code, Message: formatted.Error(), cause: errors.Unwrap(formatted)}
}

// asError keeps a nil pointer from becoming an error.
func asError(e *Error) error {
	if e == nil {
		return nil
	}
	return e
}

// mayHaveHappened reports whether the outcome of a failed write is unknown.
func mayHaveHappened(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.MayHaveHappened
}

// canPass reports whether another call can succeed after this error, if it is safe to repeat.
func canPass(err error) bool {
	var e *Error
	return errors.As(err, &e) && (e.transient() || e.Code == ErrSessionNotFound || e.Code == ErrResourceExhausted && !e.final)
}

// isGone reports whether a lock, lease or message no longer belongs to the client.
func isGone(err error) bool { return errors.Is(err, ErrNotHeld) || errors.Is(err, ErrNotFound) }

func errClosed() *Error { return errorf(ErrCancelled, "%v", errClosing) }

// contextError describes why a context is done.
func contextError(ctx context.Context) *Error {
	if context.Cause(ctx) == errClosing {
		return errClosed()
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errorf(ErrTimeout, "%w", ctx.Err())
	}
	return errorf(ErrCancelled, "%w", ctx.Err())
}

// versionAdvice ends each ErrNotSupported. The client has no other form of a request for an old node.
const versionAdvice = " (this client needs Synod 0.1.3 or later on all nodes, at feature level 5 or higher)"

func wireError(wire *typespb.Error) *Error {
	code, message := Code(wire.Code), wire.Message
	switch code {
	case errUnknownPrimitive:
		code = ErrNotFound
	case errNotLeader, errWrongPartition:
		code = ErrUnavailable
	case ErrNotSupported:
		message += versionAdvice
	}
	return &Error{
		Code: code, Message: message, MayHaveHappened: wire.MayHaveHappened,
		wire: true, final: wire.IsFinal, minSessionTime: wire.MinSessionTimeMs,
	}
}

// statusError converts the end of a gRPC call to the server at an address.
func statusError(err error, trailer metadata.MD, address string) *Error {
	var wire typespb.Error
	if values := trailer.Get("synod-error-bin"); len(values) > 0 && proto.Unmarshal([]byte(values[0]), &wire) == nil {
		return wireError(&wire)
	}
	s := status.Convert(err)
	switch s.Code() {
	case codes.Unimplemented:
		return errorf(ErrNotSupported, "%q does not serve the request: %s%s", address, cmp.Or(s.Message(), "unknown method"), versionAdvice)
	case codes.Unauthenticated:
		return errorf(ErrUnauthenticated, "%s", s.Message())
	case codes.PermissionDenied:
		return errorf(ErrForbidden, "%s", s.Message())
	case codes.NotFound:
		return errorf(ErrNotFound, "%s", s.Message())
	case codes.InvalidArgument, codes.OutOfRange, codes.FailedPrecondition:
		return errorf(ErrInvalid, "%s", s.Message())
	case codes.DeadlineExceeded:
		return noResponse(address)
	}
	e := errorf(ErrUnavailable, "connection to %q failed: %s", address, s.Message())
	e.transport, e.MayHaveHappened = true, true
	return e
}

func noResponse(address string) *Error {
	e := errorf(ErrTimeout, "no response from %q", address)
	e.transport, e.MayHaveHappened = true, true
	return e
}
