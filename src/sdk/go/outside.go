package synod

import (
	"context"
	"time"
)

// headStart is the time for which a client tries only the nodes that the controller names.
const headStart = 250 * time.Millisecond

// connectEither uses the nodes that the controller names, or those in SYNOD_ADDRESSES if they respond earlier. The variable
// can be meant for another group, so it must neither delay nor fail the client.
func connectEither(ctx context.Context, s *settings, listed []string) (*Client, *Error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outside := *s
	outside.addresses, outside.direct, outside.needsCA = listed, true, true
	var second *Client
	var problem *Error
	done := make(chan struct{})
	timer := time.AfterFunc(headStart, func() {
		defer close(done)
		if problem = outside.checkAddresses(); problem != nil {
			return
		}
		if second, problem = connect(ctx, &outside); problem == nil {
			cancel()
		}
	})
	first, e := connect(ctx, s)
	if timer.Stop() {
		return first, e
	}
	unavailable := e != nil && e.transient()
	if !unavailable {
		cancel()
	}
	<-done
	switch {
	case second != nil && first == nil:
		return second, nil
	case second != nil:
		second.Close()
	case unavailable:
		s.log().Warn("synod: cannot use SYNOD_ADDRESSES", "error", problem.Message)
	}
	return first, e
}
