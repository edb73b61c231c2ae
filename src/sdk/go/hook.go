package synod

import (
	"context"
	"encoding/hex"
	"log/slog"
	"slices"
	"strings"
)

// Operation describes a call for a [Hook].
type Operation struct {
	// Method is the name in the protocol, such as "synod.map.v1.Map/Put".
	Method string
	// Primitive is the name of the primitive, if the call has one.
	Primitive string
}

// Hook observes the calls of the program, for traces or metrics. It runs before each call, and end runs after its last
// retry. For a subscription, that is when it has started. Renewals and cleanups are not observed.
//
// Both results are optional. traceParent is a header of W3C Trace Context, whose trace ID appears in the nodes' log of
// slow requests. A push or a publication also stores it as a header of its messages.
type Hook func(ctx context.Context, operation Operation) (traceParent string, end func(error))

// JobHook runs before the function of a worker. traceParent is the header "traceparent" of the message, or empty. The hook
// returns ctx or a child of it for the function. end is optional, and gets nil after a success or [Later].
type JobHook func(ctx context.Context, primitive, traceParent string) (_ context.Context, end func(error))

const traceHeader = "traceparent"

type backgroundKey struct{}

// background is the context of the calls that the client makes by itself.
var background = unobserved(context.Background())

// unobserved hides calls from the hooks.
func unobserved(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundKey{}, true)
}

// observe starts the hooks for a call.
func (c *Client) observe(ctx context.Context, method, primitive string) (trace traceParent, end func(error)) {
	var ends []func(error)
	if ctx.Value(backgroundKey{}) == nil {
		for _, hook := range c.hooks {
			header, end := hook(ctx, Operation{strings.TrimPrefix(method, "/"), primitive})
			if traceParent(header).valid() {
				trace = traceParent(header)
			}
			if end != nil {
				ends = append(ends, end)
			}
		}
	}
	return trace, endAll(ends)
}

// observeJob starts the hooks for a job.
func (c *Client) observeJob(ctx context.Context, primitive, traceParent string) (_ context.Context, end func(error)) {
	var ends []func(error)
	for _, hook := range c.router.settings.jobHooks {
		if ctx, end = hook(ctx, primitive, traceParent); end != nil {
			ends = append(ends, end)
		}
	}
	return ctx, endAll(ends)
}

func endAll(ends []func(error)) func(error) {
	return func(err error) {
		for _, end := range slices.Backward(ends) {
			end(err)
		}
	}
}

// traceParent is empty, or "VERSION-TRACE-SPAN-FLAGS".
type traceParent string

// valid keeps a wrong header from failing the call.
func (t traceParent) valid() bool {
	return len(t) == 55 && strings.Trim(string(t), "0123456789abcdef-") == "" && len(t.id()) == 16
}

func (t traceParent) id() []byte {
	if t == "" {
		return nil
	}
	id, _ := hex.DecodeString(string(t[3:35]))
	return id
}

func (t traceParent) header() []string {
	if t == "" {
		return nil
	}
	return []string{traceHeader, string(t)}
}

func (c *Client) log() *slog.Logger { return c.router.settings.log() }

// retryWithoutTrace clears the error if the header of the trace can have caused it. A trace must not fail a write, whichever
// limit it exceeds. An overload is no such limit, and a second request would only add to it.
func (o *operation) retryWithoutTrace() bool {
	if o.err == nil || o.err.MayHaveHappened {
		return false
	}
	exceedsLimit := o.err.Code == ErrInvalid || o.err.Code == ErrResourceExhausted && o.err.final
	if exceedsLimit {
		o.err = nil
	}
	return exceedsLimit
}
