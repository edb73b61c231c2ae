package synod

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// feed is a stream of responses that continues on another node after a failure. It ends with its context.
type feed struct {
	client    *Client
	ctx       context.Context
	method    string
	primitive string
	// request returns the first request of each stream, for the position that the reader has reached. It has the lock.
	request func() proto.Message
	// endless feeds wait for changes. Once they have started, they are retried without a time limit.
	endless bool
	// farewell makes a feed that sends more requests. It is the last one, sent when the context is done. The responses that
	// are on their way can then still be received.
	farewell proto.Message
	// undo is optional. It withdraws the request of a stream that has failed.
	undo *undo
	// withdrawn is closed after the latest withdrawal, if there is one.
	withdrawn <-chan struct{}

	trace   traceParent
	used    route
	cancel  context.CancelFunc
	started bool
	// live is the node of the stream, from its first response to its end.
	live atomic.Pointer[node]

	mu     sync.Mutex // For sending, and for changes of the stream.
	stream grpc.ClientStream
}

// feed returns a feed for a method of Group.
func (o *operation) feed(method string, request func() proto.Message) *feed {
	return &feed{client: o.client, ctx: o.ctx, method: groupService + method, primitive: o.Name(), request: request}
}

// observe starts the hooks.
func (f *feed) observe() (end func(error)) {
	f.trace, end = f.client.observe(f.ctx, f.method, f.primitive)
	return end
}

// start reads the first response of a subscription.
func (f *feed) start(response proto.Message) error {
	end := f.observe()
	err := f.receive(response)
	f.trace = ""
	end(err)
	return err
}

func (f *feed) stale() bool {
	n := f.live.Load()
	return n == nil || n.ctx.Err() != nil
}

// receive reads the next response. It returns io.EOF after the last one.
func (f *feed) receive(response proto.Message) error {
	resumes := f.endless && f.started
	var wait time.Duration
	if resumes {
		wait = forever
	}
	retry := f.client.newRetry(f.ctx, wait)
	// A stream also ends in normal operation, when its grant expires. So only a second failure is a warning.
	const warnAfter = 2
	for failures := 0; ; {
		e, done := f.attempt(response, &retry)
		if e == nil && !done {
			f.started = true
			f.used.heard.Store(true)
			f.live.Store(f.used.node)
			// A node acknowledges a consumer without asking a leader.
			if f.farewell == nil {
				f.client.router.connection.responded(f.used.node)
			}
			if resumes && failures >= warnAfter {
				f.client.log().Info("synod: subscription resumed", "primitive", f.primitive)
			}
			return nil
		}
		sent := f.stream != nil
		f.disconnect()
		if f.undo != nil && sent {
			f.withdrawn = f.undo.afterFailure(f.client, e, wait)
		}
		if done {
			return io.EOF
		}
		if failures++; resumes && failures == warnAfter && retry.ended() == nil {
			f.client.log().Warn("synod: subscription is stale, will retry", "primitive", f.primitive, "error", e.Message)
		}
		// A subscription waits for renewed credentials.
		if resumes && (e.Code == ErrResourceExhausted && !e.final || f.client.router.rejectsCertificate(f.used, e)) {
			e = retry.pause()
		} else {
			e = retry.after(f.used, e)
		}
		if e == nil {
			e = retry.await(f.withdrawn)
		}
		if e != nil {
			e.MayHaveHappened = false
			return e
		}
	}
}

func (f *feed) attempt(response proto.Message, retry *retry) (e *Error, done bool) {
	opening := f.stream == nil
	var ctx context.Context
	if opening {
		if f.used, e = f.client.router.route(); e != nil {
			return e, false
		}
		ctx = f.streamContext()
	}
	if opening || !f.endless {
		limit := retry.limit(0)
		if _, ends := f.ctx.Deadline(); ends && f.farewell != nil {
			limit = retry.patience
		}
		timer := time.AfterFunc(limit, f.cancel)
		defer func() {
			if !timer.Stop() {
				e, done = noResponse(f.used.address), false
			}
		}()
	}
	if opening {
		if e := f.open(ctx); e != nil {
			return e, false
		}
	}
	switch err := f.stream.RecvMsg(response); {
	case err == nil:
		return nil, false
	case err != io.EOF:
		return statusError(err, f.stream.Trailer(), f.used.address), false
	case f.endless && f.ctx.Err() != nil:
		return contextError(f.ctx), false
	case f.endless:
		return errorf(ErrUnavailable, "%q has ended the stream", f.used.address), false
	}
	return nil, true
}

func (f *feed) streamContext() context.Context {
	parent, n := f.ctx, f.used.node
	if f.farewell != nil {
		parent = context.WithoutCancel(parent)
	}
	ctx, cancel := context.WithCancel(f.used.grant.attach(parent, f.trace.header()...))
	f.cancel = cancel
	n.waiters.Add(1)
	context.AfterFunc(ctx, func() { n.waiters.Add(-1) })
	if f.farewell != nil {
		stop := context.AfterFunc(f.ctx, func() { f.leave(cancel) })
		context.AfterFunc(ctx, func() { stop() })
	}
	return ctx
}

// leave sends the farewell. The node might not respond, so the stream has a limited time to end.
func (f *feed) leave(cancel context.CancelFunc) {
	time.AfterFunc(patience, cancel)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stream == nil {
		cancel()
		return
	}
	_ = f.stream.SendMsg(f.farewell)
	_ = f.stream.CloseSend()
}

func (f *feed) open(ctx context.Context) *Error {
	stream, err := f.used.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: f.farewell != nil}, f.method)
	if err != nil {
		return statusError(err, nil, f.used.address)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ctx.Err() != nil {
		return contextError(f.ctx)
	}
	request := f.request()
	if _, err := proto.Marshal(request); err != nil {
		return errorf(ErrInvalid, "cannot encode the request: %w", err)
	}
	f.stream = stream
	_ = stream.SendMsg(request) // The next receive reports a failure.
	return nil
}

// send needs the lock. It ignores failures, because the next receive reports them.
func (f *feed) send(request proto.Message) {
	if f.stream != nil && f.ctx.Err() == nil {
		_ = f.stream.SendMsg(request)
	}
}

func (f *feed) disconnect() {
	if f.cancel != nil {
		f.cancel()
	}
	f.live.Store(nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stream = nil
}
