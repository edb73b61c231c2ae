package synod

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
)

// operation is one method call of a handle. It keeps the first error of its arguments, and then sends nothing.
type operation struct {
	*handle
	*arguments
	client *Client
	ctx    context.Context
	ref    *primitivepb.PrimitiveReference
	err    *Error
	wrote  bool
	// uncertain is set if a failed attempt of the last call might have been executed.
	uncertain bool
	// decoding is the key whose values are being decoded, for their errors.
	decoding string
}

// noArguments is shared by calls without options, and never changes.
var noArguments = &arguments{}

// parse returns an operation that only checks its options and encodes values.
func (h *handle) parse(options []Option, allowed flags) *operation {
	o := &operation{handle: h, arguments: noArguments, client: h.owner, ref: h.reference}
	if len(options) > 0 {
		o.arguments = &arguments{}
	}
	for _, option := range options {
		switch {
		case option.flag&^allowed != 0:
			o.invalid("the option %s does not apply to this call", option.name)
		case option.problem != "":
			o.invalid("the option %s is %s", option.name, option.problem)
		case option.duration < 0:
			o.invalid("the option %s is %v: it must not be negative", option.name, option.duration)
		case option.number < 0 || option.number > math.MaxInt32:
			o.invalid("the option %s is %d: use 0 to %d", option.name, option.number, math.MaxInt32)
		case option.apply != nil:
			option.apply(o.arguments)
		}
		o.given |= option.flag
	}
	return o
}

// begin starts an operation that accepts the allowed options.
func (h *handle) begin(ctx context.Context, options []Option, allowed flags) *operation {
	o := h.parse(options, allowed)
	o.ctx = ctx
	if o.err == nil && h.owner.lazy != nil {
		o.client, o.err = h.owner.connected(ctx)
		o.ref = o.client.reference(h.Name())
		o.ref.Existing = h.reference.Existing
	}
	if o.fence != nil {
		o.ref = proto.CloneOf(o.ref)
		o.ref.IfFence = o.fence
	}
	return o
}

// beginPatient starts an operation that waits through outages, also for the first connection.
func (h *handle) beginPatient(ctx context.Context, options []Option, allowed flags) *operation {
	patient, cancel := context.WithTimeout(ctx, forever)
	defer cancel()
	o := h.begin(patient, options, allowed)
	o.ctx = ctx
	return o
}

// plain starts an operation without options.
func (h *handle) plain(ctx context.Context) *operation { return h.begin(ctx, nil, 0) }

// beginWrite starts a write of data, which can be fenced.
func (h *handle) beginWrite(ctx context.Context, options []Option, allowed flags) *operation {
	return h.begin(ctx, options, allowed|optIfFence)
}

// beginVersioned starts a write to a type whose version condition is part of the reference.
func (h *handle) beginVersioned(ctx context.Context, options []Option, allowed flags) *operation {
	o := h.beginWrite(ctx, options, allowed|optIfVersion)
	if o.version != nil {
		o.ref = proto.CloneOf(o.ref)
		o.ref.IfFence, o.ref.IfVersion = o.fence, o.version
	}
	return o
}

func (o *operation) invalid(format string, arguments ...any) {
	if o.err == nil {
		o.err = errorf(ErrInvalid, format, arguments...)
	}
}

// existingVersion returns the version condition for a request in which 0 means "any version".
func (o *operation) existingVersion() uint64 {
	if o.mustBeAbsent() {
		o.invalid("IfVersion(0) requires that there is no data, but this call needs existing data")
	}
	return orZero(o.version)
}

func (o *operation) mustBeAbsent() bool { return o.version != nil && *o.version == 0 }

// millis converts a duration that is not an option.
func (o *operation) millis(name string, d time.Duration) uint64 {
	if d < 0 {
		o.invalid("%s is %v: it must not be negative", name, d)
	}
	return millis(d)
}

// unsigned converts a position or a count that is not an option.
func (o *operation) unsigned(name string, n int) uint64 {
	if n < 0 {
		o.invalid("%s is %d: it must not be negative", name, n)
	}
	return uint64(n)
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

func encode[V any](o *operation, codec Codec[V], value V) []byte {
	data, err := codec.Encode(value)
	if err != nil {
		o.invalid("cannot encode a value for %q: %w", o.Name(), err)
	}
	return data
}

func encodeAll[V any](o *operation, codec Codec[V], values []V) [][]byte {
	return convert(values, func(value V) []byte { return encode(o, codec, value) })
}

// decode adds a value that the codec rejects to the error of the operation.
func decode[V any](o *operation, codec Codec[V], data []byte) (value V) {
	var rejected *DecodeError
	if o.err != nil && !errors.As(o.err, &rejected) {
		return value
	}
	value, err := codec.Decode(data)
	if err != nil && rejected != nil {
		rejected.Data = append(rejected.Data, data)
	} else if err != nil {
		what := "a value"
		if o.decoding != "" {
			what += fmt.Sprintf(" of key %q", o.decoding)
		}
		o.invalid("cannot decode %s of %q as %T: %w", what, o.Name(), value, &DecodeError{[][]byte{data}, err})
		o.err.MayHaveHappened = o.wrote
	}
	return value
}

// decodeAll returns the values that the codec accepts.
func decodeAll[V any](o *operation, codec Codec[V], all [][]byte) []V {
	return decodeEach(o, all, func(data []byte) V { return decode(o, codec, data) })
}

// decodeEach converts elements, and leaves out those with a value that the codec rejects.
func decodeEach[W, T any](o *operation, elements []W, f func(W) T) (accepted []T) {
	rejections := func() int {
		if rejected, ok := errors.AsType[*DecodeError](o.failure()); ok {
			return len(rejected.Data)
		}
		return 0
	}
	for _, element := range elements {
		before := rejections()
		if converted := f(element); rejections() == before {
			accepted = append(accepted, converted)
		}
	}
	return accepted
}

// failure returns the first error of the operation.
func (o *operation) failure() error { return asError(o.err) }

// result returns a value with the first error. Go evaluates the argument, and so its decoding, first.
func result[T any](o *operation, value T) (T, error) { return value, o.failure() }

// item is like result for one element of a listing or subscription, which can continue after its error.
func item[T any](o *operation, value T) (T, error) {
	err := o.failure()
	o.err, o.decoding = nil, ""
	return value, err
}

func convert[A, B any](values []A, f func(A) B) []B {
	converted := make([]B, len(values))
	for i, value := range values {
		converted[i] = f(value)
	}
	return converted
}

type message[R any] interface {
	*R
	proto.Message
}

// execute makes a call, unless the operation has failed. Its method belongs to the service of the type, unless it is a path.
func (o *operation) execute(c call) {
	if o.err != nil {
		return
	}
	if !strings.HasPrefix(c.method, "/") {
		c.method = o.service + c.method
	}
	if o.client.hooks != nil && !c.observed {
		var end func(error)
		c.trace, end = o.client.observe(o.ctx, c.method, o.Name())
		defer func() { end(o.failure()) }()
	}
	o.err = o.client.invoke(o.ctx, &c)
	o.wrote, o.uncertain = o.wrote || c.writes && o.err == nil, c.uncertain
}

// send executes a call. After a failure, the response is empty and the operation has the error.
func send[R any, P message[R]](o *operation, c call) P {
	response := P(new(R))
	c.response = response
	if o.execute(c); o.err != nil {
		return new(R)
	}
	return response
}

func read[R any, P message[R]](o *operation, method string, request proto.Message) P {
	return send[R, P](o, call{method: method, request: request})
}

// write executes a write exactly once.
func write[R any, P message[R]](o *operation, method string, request proto.Message) P {
	return send[R, P](o, call{method: method, request: request, writes: true, sessions: o.client.sessions})
}

// conflictIfExists reports a failed IfVersion(0) like any other version.
func (o *operation) conflictIfExists() {
	if o.err != nil && o.err.Code == ErrAlreadyExists {
		o.err.Code = ErrConflict
	}
}
