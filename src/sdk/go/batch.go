package synod

import (
	"context"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
)

const (
	// batchBytes ends a message of calls.
	batchBytes = 256 << 10
	// batchedRequestBytesMax keeps large requests off the stream: they would delay other calls, and one that exceeds
	// the limit of the node would end the stream for all.
	batchedRequestBytesMax = 128 << 10
)

// batch is one stream of Group/Batch. All calls that arrive while a message is being sent share the next one.
type batch struct {
	node  *node
	grant *grant
	ctx   context.Context
	end   context.CancelFunc
	wake  chan struct{}

	mu       sync.Mutex
	queue    []*grouppb.Call // Not sent yet, in the order of their tags.
	canceled []uint64
	pending  map[uint64]*waiter // Whoever removes a waiter decides its outcome.
	lastTag  uint64
	sentTag  uint64 // No later call has left the client.
	retired  bool
	failure  *Error

	responses uint64
	watched   bool // A goroutine looks for silence.
}

type outcome struct {
	response []byte
	err      *Error
}

type waiter struct {
	done  chan outcome
	timer *time.Timer
	// movable is false after an attempt of the call has timed out, so that a large call on a slow network completes.
	movable bool
}

var waiters = sync.Pool{New: func() any { return &waiter{done: make(chan outcome, 1), timer: time.NewTimer(time.Hour)} }}

func newBatch(n *node, g *grant) *batch {
	b := &batch{node: n, grant: g, wake: make(chan struct{}, 1), pending: map[uint64]*waiter{}}
	b.ctx, b.end = context.WithCancel(n.ctx)
	go b.run()
	return b
}

func (b *batch) serves(g *grant) bool { return b != nil && b.grant == g && b.ctx.Err() == nil }

// idle reports whether no call waits for its result.
func (b *batch) idle() bool {
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.pending) == 0
}

// call sends a call and waits up to a limit for its result.
func (b *batch) call(ctx context.Context, call *grouppb.Call, limit time.Duration, movable bool) outcome {
	w := waiters.Get().(*waiter)
	defer waiters.Put(w)
	b.mu.Lock()
	if b.failure != nil {
		defer b.mu.Unlock()
		return outcome{err: b.failed(false)}
	}
	b.lastTag++
	tag := b.lastTag
	call.Tag = tag
	w.movable = movable
	b.pending[tag] = w
	if !b.watched {
		b.watched = true
		go b.watch()
	}
	b.queue = append(b.queue, call)
	isFirst := len(b.queue) == 1
	b.mu.Unlock()
	if isFirst {
		signal(b.wake)
	}

	w.timer.Reset(limit)
	defer w.timer.Stop()
	var e *Error
	select {
	case result := <-w.done:
		return result
	case <-w.timer.C:
		e = noResponse(b.node.address)
	case <-ctx.Done():
		e = contextError(ctx)
	}
	if !b.abandon(tag, e) {
		return <-w.done
	}
	return outcome{err: e}
}

// abandon withdraws a call. It reports false if the call has an outcome.
func (b *batch) abandon(tag uint64, e *Error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending[tag] == nil {
		return false
	}
	b.withdraw(tag, e)
	return true
}

// withdraw records in e whether the call was sent. It needs the lock.
func (b *batch) withdraw(tag uint64, e *Error) {
	b.remove(tag)
	if e.MayHaveHappened = tag <= b.sentTag; e.MayHaveHappened {
		b.canceled = append(b.canceled, tag)
		signal(b.wake)
	} else {
		b.queue = slices.DeleteFunc(b.queue, func(call *grouppb.Call) bool { return call.Tag == tag })
	}
}

// remove needs the lock.
func (b *batch) remove(tag uint64) {
	delete(b.pending, tag)
	if b.retired && len(b.pending) == 0 {
		b.end()
	}
}

// retire ends the stream after its last result.
func (b *batch) retire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.retired = true
	b.remove(0)
}

// failed returns the error of one call after the end of the stream.
func (b *batch) failed(sent bool) *Error {
	e := *b.failure
	e.MayHaveHappened, e.final = sent, false
	return &e
}

func (b *batch) run() {
	failure := b.receive()
	failure.raced = b.ctx.Err() != nil && b.node.ctx.Err() == nil
	if !failure.raced && failure.Code == ErrUnavailable && b.node.router.ctx.Err() == nil {
		// An idle client has no call that would notice.
		defer b.node.router.leave(b.node, failure)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.end()
	b.failure = failure
	for tag, w := range b.pending {
		w.done <- outcome{err: b.failed(tag <= b.sentTag)}
	}
	b.pending, b.queue = nil, nil
}

func (b *batch) receive() *Error {
	description := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := b.node.conn.NewStream(b.grant.attach(b.ctx), description, groupService+"Batch")
	if err != nil {
		return statusError(err, nil, b.node.address)
	}
	go b.send(stream)
	for {
		var response grouppb.BatchResponse
		if err := stream.RecvMsg(&response); err == io.EOF {
			return errorf(ErrUnavailable, "%q has ended the stream", b.node.address)
		} else if err != nil {
			return statusError(err, stream.Trailer(), b.node.address)
		}
		b.node.heard.Store(true)
		b.deliver(response.Results)
	}
}

func (b *batch) deliver(results []*grouppb.CallResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.responses++
	for _, result := range results {
		w := b.pending[result.Tag]
		if w == nil {
			continue
		}
		b.remove(result.Tag)
		if result.Error != nil {
			w.done <- outcome{err: wireError(result.Error)}
		} else {
			w.done <- outcome{response: result.Response}
		}
	}
}

func (b *batch) send(stream grpc.ClientStream) {
	for {
		select {
		case <-b.wake:
		case <-b.ctx.Done():
			return
		}
		// Callers that have just got their results can add their next calls to this message.
		runtime.Gosched()
		// After a failure, receive gets the cause.
		if request := b.take(); request != nil && stream.SendMsg(request) != nil {
			return
		}
	}
}

// take returns the next message, if there is anything to send.
func (b *batch) take() *grouppb.BatchRequest {
	b.mu.Lock()
	defer b.mu.Unlock()
	count := 0
	for size := 0; count < len(b.queue) && size < batchBytes; count++ {
		size += len(b.queue[count].Request) + 100
		b.sentTag = b.queue[count].Tag
	}
	if count == 0 && len(b.canceled) == 0 {
		return nil
	}
	request := &grouppb.BatchRequest{Calls: slices.Clone(b.queue[:count]), Canceled: b.canceled}
	b.queue, b.canceled = slices.Delete(b.queue, 0, count), nil
	if len(b.queue) > 0 {
		signal(b.wake)
	}
	return request
}
