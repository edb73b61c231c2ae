package synod

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
)

// call is a unary call with all its attempts.
type call struct {
	method            string
	request, response proto.Message
	writes            bool
	// sessions makes a write count once. Without it, the request must be safe to repeat.
	sessions *sessions
	// alone keeps the call off the shared stream, where it could hold up other calls or be held up.
	alone bool
	// waitUntil is the end of the time for which the node can wait for a lock or a message.
	waitUntil time.Time
	// patience replaces the time after which the first attempt ends.
	patience time.Duration
	// prepare runs before each attempt, and can change the request.
	prepare func()
	// undo is optional. The response must not be read after an error, because the last attempt can continue.
	undo  *undo
	trace traceParent
	// observed is set if the caller runs the hooks.
	observed bool
	// uncertain is a result: a failed attempt of the write might have been executed.
	uncertain bool
}

func (call *call) wait() time.Duration {
	if call.waitUntil.IsZero() {
		return 0
	}
	return max(time.Until(call.waitUntil), 0)
}

// invoke executes a call, with retries.
func (c *Client) invoke(ctx context.Context, call *call) *Error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	retry := c.newRetry(ctx, call.wait())
	if call.patience != 0 {
		retry.patience = call.patience
	}
	var t ticket
	if call.sessions != nil {
		t = call.sessions.begin(time.Now())
		defer func() { call.sessions.end(t) }()
	}
	for {
		var withdrawn <-chan struct{}
		used, e := c.router.route()
		if e == nil {
			if call.prepare != nil {
				call.prepare()
			}
			if call.undo != nil {
				e, withdrawn = c.attemptOrUndo(retry, used, *call, t)
			} else {
				e = attempt(ctx, used, call, t, retry.limit(call.wait()), !retry.timedOut)
			}
			if e == nil || e.fromGroup() {
				c.router.connection.responded(used.node)
			}
			if e == nil {
				return nil
			}
		}
		// Only in a session is a final error also the result of the earlier attempts.
		call.uncertain = call.writes && (call.uncertain && !(e.final && t.session != nil) || e.MayHaveHappened)
		sessionEnded := t.session != nil && e.Code == ErrSessionNotFound
		if sessionEnded {
			call.sessions.replace(t, e.minSessionTime)
		}
		renumber := t.session != nil && e.Code == ErrTimeout && e.final
		if sessionEnded && !call.uncertain {
			retry.last, renumber = e, true
			e = retry.pause()
		} else if e = retry.after(used, e); e == nil {
			e = retry.await(withdrawn)
		}
		if e != nil {
			e.MayHaveHappened = call.uncertain
			return e
		}
		if renumber {
			call.sessions.end(t)
			t = call.sessions.begin(time.Now())
		}
	}
}

func attempt(ctx context.Context, used route, call *call, t ticket, limit time.Duration, movable bool) *Error {
	request, err := proto.Marshal(call.request)
	if err != nil {
		return errorf(ErrInvalid, "cannot encode the request: %w", err)
	}
	if call.alone || len(request) > batchedRequestBytesMax {
		return attemptAlone(ctx, used, call, t, limit)
	}
	// The node gives up first, because it knows the cause.
	batched := &grouppb.Call{Method: call.method, Request: request, TimeoutMs: max(millis(limit-limit/10), 1), TraceId: call.trace.id()}
	if t.session != nil {
		batched.Session, batched.Sequence, batched.Acknowledged = t.session.id, t.sequence, t.acknowledged
		batched.SessionTimeoutMs = millis(call.sessions.timeout)
	}
	result := used.batchFor(used.grant).call(ctx, batched, limit, movable)
	if result.err != nil {
		return result.err
	}
	if err := proto.Unmarshal(result.response, call.response); err != nil {
		e := errorf(ErrInternal, "cannot decode the response: %w", err)
		e.MayHaveHappened = true
		return e
	}
	return nil
}

func attemptAlone(ctx context.Context, used route, call *call, t ticket, limit time.Duration) *Error {
	header := call.trace.header()
	if t.session != nil {
		header = append(header, t.header(call.sessions.timeout)...)
	}
	ctx, cancel := context.WithTimeout(used.grant.attach(ctx, header...), limit)
	defer cancel()
	used.waiters.Add(1)
	defer used.waiters.Add(-1)
	// The stream is opened separately: a call whose connection fails before that was not sent.
	stream, err := used.conn.NewStream(ctx, &grpc.StreamDesc{}, call.method)
	if err != nil {
		e := statusError(err, nil, used.address)
		e.MayHaveHappened = false
		return e
	}
	var trailer metadata.MD
	if err = stream.SendMsg(call.request); err == nil {
		if err = stream.RecvMsg(call.response); err == nil {
			return nil
		}
		trailer = stream.Trailer()
	}
	if ctx.Err() == context.DeadlineExceeded {
		return noResponse(used.address)
	}
	return statusError(err, trailer, used.address)
}
