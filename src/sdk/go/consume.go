package synod

import (
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
)

// receiveCall returns the call that takes messages. Without a wait, it counts once. With one, each attempt is a request
// of its own for the rest of the time.
func (o *operation) receiveCall(method string, request proto.Message, id *string, maxWait **uint64) call {
	c := call{method: method, request: request, writes: true}
	if o.wait == 0 {
		*id, c.sessions = rand.Text(), o.client.sessions
		return c
	}
	c.alone, c.waitUntil = true, time.Now().Add(o.wait)
	c.prepare = func() { *id, *maxWait = rand.Text(), pointer(millis(time.Until(c.waitUntil))) }
	return c
}

// consume returns after the group has acknowledged the subscription. The credit for a message is returned when the
// program asks for another, so no more than Count messages are with the client at a time.
func consume[W, M any](
	o *operation, start *grouppb.ConsumeRequest, unpack func(*grouppb.ConsumeResponse) []W, message func(W) M,
) (*Subscription[M], error) {
	if o.err != nil {
		return nil, o.err
	}
	s := subscribe[M](o)
	start.Credit = uint64(max(o.count, 1))
	f := &feed{
		client: o.client, ctx: o.ctx, method: groupService + "Consume", endless: true, duplex: true,
		request: func() proto.Message { return start },
	}
	var response grouppb.ConsumeResponse
	var pushed []W
	taken := false
	s.pull = func() (element M, skipped, ended error) {
		if taken {
			f.send(&grouppb.ConsumeRequest{Credit: 1})
		}
		for ; len(pushed) == 0; pushed = unpack(&response) {
			if ended = f.receive(&response); ended != nil {
				return element, nil, ended
			}
		}
		element, skipped = item(o, message(pushed[0]))
		pushed, taken = pushed[1:], true
		return element, skipped, nil
	}
	if err := f.receive(&response); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// responseCount returns the most messages in one response of a subscription.
func (o *operation) responseCount() uint64 { return uint64(min(o.count, 16)) }
