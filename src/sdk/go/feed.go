package synod

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// feed is a stream of responses that continues on another node after a failure. It ends with its context.
type feed struct {
	client *Client
	ctx    context.Context
	method string
	// request returns the first request of each stream, for the position that the reader has reached.
	request func() proto.Message
	// endless feeds wait for changes. Once they have started, they are retried without a time limit.
	endless bool
	// duplex feeds send more requests.
	duplex bool

	used    route
	stream  grpc.ClientStream
	cancel  context.CancelFunc
	started bool
}

// receive reads the next response. It returns io.EOF after the last one.
func (f *feed) receive(response proto.Message) error {
	var wait time.Duration
	if f.endless && f.started {
		wait = forever
	}
	retry := f.client.newRetry(f.ctx, wait)
	for {
		e, done := f.attempt(response, retry.limit(0))
		if e == nil && !done {
			f.started = true
			f.used.heard.Store(true)
			return nil
		}
		f.disconnect()
		if done {
			return io.EOF
		}
		if e = retry.after(f.used, e); e != nil {
			e.MayHaveHappened = false
			return e
		}
	}
}

func (f *feed) attempt(response proto.Message, limit time.Duration) (e *Error, done bool) {
	opening := f.stream == nil
	var ctx context.Context
	if opening {
		if f.used, e = f.client.router.route(); e != nil {
			return e, false
		}
		n := f.used.node
		ctx, f.cancel = context.WithCancel(f.used.grant.attach(f.ctx))
		n.waiters.Add(1)
		context.AfterFunc(ctx, func() { n.waiters.Add(-1) })
	}
	if opening || !f.endless {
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
	case f.endless:
		return errorf(ErrUnavailable, "%q has ended the stream", f.used.address), false
	}
	return nil, true
}

func (f *feed) open(ctx context.Context) *Error {
	request := f.request()
	if _, err := proto.Marshal(request); err != nil {
		return errorf(ErrInvalid, "cannot encode the request: %w", err)
	}
	stream, err := f.used.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: f.duplex}, f.method)
	if err != nil {
		return statusError(err, nil, f.used.address)
	}
	f.stream = stream
	f.send(request)
	return nil
}

// send ignores failures, because the next receive reports them.
func (f *feed) send(request proto.Message) {
	if f.stream != nil {
		_ = f.stream.SendMsg(request)
	}
}

func (f *feed) disconnect() {
	if f.cancel != nil {
		f.cancel()
	}
	f.stream = nil
}
