package synod

import (
	"context"
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
)

// defaultMessageTimeout is the default of a queue's visibility, and of a consumer's wait for an acknowledgment.
const defaultMessageTimeout = 30 * time.Second

// arrival is a message as the group has delivered it.
type arrival struct {
	claim *claim
	// position grows with each response to a request.
	position uint64
	// decode returns the message for the program.
	decode func() any
}

// backoff has a time for each delivery that counts. The last one repeats.
type backoff []time.Duration

func (b backoff) entry(counted int) time.Duration { return b[min(counted, len(b))-1] }

// source delivers the messages of an inbox.
type source struct {
	inbox inbox
	// timeout is the shortest time for which a message stays with the client.
	timeout time.Duration
	backoff backoff
	// worker is the name of a worker.
	worker string
	// start and unpack are for subscriptions.
	start  func(requestID, worker string, responseCount uint64) *grouppb.ConsumeRequest
	unpack func(*grouppb.ConsumeResponse) []arrival
}

// receive takes messages with one call. Without a wait, it counts once. With one, each attempt is a request of its own
// for the rest of the time.
func (s source) receive(o *operation, c call, id *string, maxWait **uint64, received func() []arrival) []arrival {
	defer o.asTask()()
	c.writes, c.undo = true, &undo{giveBack: func() { giveBack(convert(received(), s.keeper)) }}
	reclaim := s.withdrawal(id, new(uint64))
	if o.wait == 0 {
		*id, c.sessions = rand.Text(), o.client.sessions
	} else {
		c.alone, c.waitUntil = true, time.Now().Add(o.wait)
		c.prepare = func() { *id, *maxWait = rand.Text(), new(millis(time.Until(c.waitUntil))) }
		c.undo.withdraw, c.undo.reclaim = s.withdrawal(id, nil), reclaim
	}
	if o.execute(c); o.err == nil {
		return received()
	}
	// In a session, a retry gets the lost response. So its messages go back only after the last attempt.
	if o.wait == 0 && o.err.MayHaveHappened {
		o.client.spawn(func() {
			if c.undo.failed() {
				o.client.cleanUp("a request for messages", s.timeout, reclaim)
			}
		})
	}
	return nil
}

// decodeArrivals returns the messages that the codec accepts.
func decodeArrivals[M any](o *operation, arrivals []arrival) ([]M, error) {
	return result(o, decodeEach(o, arrivals, func(a arrival) M { return a.decode().(M) }))
}

// withdrawal returns the function that ends the wait of the latest request. With the last position that has arrived, it
// also returns the messages of lost responses. The client must then read no more responses to that request.
func (s source) withdrawal(id *string, seen *uint64) func(context.Context) error {
	return func(ctx context.Context) error {
		o := s.inbox.base().plain(ctx)
		for s.inbox.withdraw(o, *id, seen) > 0 {
		}
		return o.failure()
	}
}

// intake is the call that fills a subscription with messages.
type intake struct {
	*subscription
	// started has the result of the first response.
	started chan error
	// returned is closed after the end, when the waiting messages are back in the group.
	returned <-chan struct{}
}

// consume returns after the group has acknowledged the subscription. The credit for a message is returned when the
// program asks for another, so no more than Count messages are with the client at a time.
func (s source) consume(o *operation) (*subscription, error) {
	if o.err != nil {
		return nil, o.err
	}
	caller := o.ctx
	in := s.open(o, max(o.count, 1), false)
	select {
	case err := <-in.started:
		if err != nil {
			return nil, err
		}
		return in.subscription, nil
	case <-caller.Done():
		return nil, contextError(caller)
	}
}

// open starts to receive up to a number of messages. A patient intake also waits for its first response without a limit.
func (s source) open(o *operation, credit int, patient bool) *intake {
	in := &intake{subscription: subscribe(o), started: make(chan error, 1)}
	var requestID string
	var seen uint64
	responseCount := uint64(min(credit, responseCountMax))
	// The lock of the feed protects the credit. A new stream gets the credit that the last one has not used.
	f := o.feed("Consume", func() proto.Message {
		requestID, seen = rand.Text(), 0
		start := s.start(requestID, s.worker, responseCount)
		start.Credit = uint64(credit)
		return start
	})
	f.undo = &undo{reclaim: s.withdrawal(&requestID, &seen)}
	f.endless, f.started, f.farewell = true, patient, &grouppb.ConsumeRequest{Stop: true}
	in.stale, in.credit = f.stale, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		credit++
		f.send(&grouppb.ConsumeRequest{Credit: 1})
	}
	in.returned = o.client.spawn(func() {
		var response grouppb.ConsumeResponse
		err := f.start(&response)
		for in.started <- err; err == nil; err = f.receive(&response) {
			messages := s.unpack(&response)
			for _, message := range messages {
				seen = max(seen, message.position)
			}
			f.mu.Lock()
			credit -= len(messages)
			f.mu.Unlock()
			in.push(convert(messages, s.element))
		}
		in.end(err)
		var unread []*keeper
		in.update(func() {
			for _, e := range in.waiting {
				if e.keeper != nil {
					unread = append(unread, e.keeper)
				}
			}
			in.waiting = nil
		})
		for _, done := range giveBack(unread) {
			<-done
		}
		if f.withdrawn != nil {
			<-f.withdrawn
		}
	})
	return in
}

func (s source) element(a arrival) element {
	e := element{decode: a.decode}
	if !a.claim.receipt.empty() {
		e.keeper = s.keeper(a)
		go e.keeper.run()
	}
	return e
}
