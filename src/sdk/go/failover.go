package synod

import (
	"context"
	"slices"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
)

const (
	// silenceTime is how long the calls of a batch get no result before the client asks the node for a sign of life. It
	// is also the time between two questions to other nodes.
	silenceTime = 250 * time.Millisecond
	// signTime is how long the client waits for that sign before it asks other nodes.
	signTime = 500 * time.Millisecond
	// candidatesMax limits the connections to other nodes for one silence.
	candidatesMax = 4
	// searchPauseFirst and searchPauseMax limit the pause between two searches among other nodes, before its jitter.
	searchPauseFirst = 8 * time.Second
	searchPauseMax   = 64 * time.Second
	// quietTime without a search, after the end of a pause, resets the backoff.
	quietTime = time.Minute
)

// searchBackoff spaces the searches of a client, because their connections add to the load of a node that is only slow.
type searchBackoff struct {
	pause time.Duration
	until time.Time
}

// admit reports whether a search can start now. If so, it starts the next pause.
func (b *searchBackoff) admit() bool {
	overdue := time.Since(b.until)
	if overdue < 0 {
		return false
	}
	if overdue > quietTime {
		b.pause = 0
	}
	b.pause = min(max(2*b.pause, searchPauseFirst), searchPauseMax)
	b.until = time.Now().Add(jitter(b.pause))
	return true
}

// watch ends the attempts of a batch early if its node is lost. It runs while the batch has any.
func (b *batch) watch() {
	for {
		b.mu.Lock()
		heard, watched := b.responses, len(b.pending) > 0
		b.watched = watched
		b.mu.Unlock()
		if !watched {
			return
		}
		select {
		case <-time.After(silenceTime):
		case <-b.ctx.Done():
			return
		}
		silent := func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.responses == heard && b.hasMovable()
		}
		if silent() && b.node.router.replace(b.ctx, b.node, silent) {
			b.interrupt()
		}
	}
}

// hasMovable needs the lock.
func (b *batch) hasMovable() bool {
	for _, w := range b.pending {
		if w.movable {
			return true
		}
	}
	return false
}

// interrupt ends the attempts that can move, as if their time was over.
func (b *batch) interrupt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for tag, w := range b.pending {
		if w.movable {
			e := noResponse(b.node.address)
			b.withdraw(tag, e)
			w.done <- outcome{err: e}
		}
	}
}

// replace makes another node the current one if that responds before a silent one. Describe does not involve a replica,
// so a node that is only busy keeps its clients.
func (r *router) replace(ctx context.Context, n *node, silent func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	go func() {
		defer cancel()
		n.describe(ctx)
	}()
	responded := make(chan *node)
	next := time.After(signTime)
	var addresses []string
	for first := true; ; first = false {
		select {
		case <-ctx.Done():
			return false
		case other := <-responded:
			r.move(n, other)
			return true
		case <-next:
		}
		if !silent() {
			return false
		}
		if current := r.current.Load(); current != nil && current != n && current.ctx.Err() == nil {
			return true
		}
		if first {
			addresses = r.candidates(n)
		}
		if len(addresses) > 0 {
			go r.ask(ctx, addresses[0], responded)
			addresses = addresses[1:]
		}
		next = time.After(silenceTime)
	}
}

// candidates starts a search, and returns the addresses after that of a node, or none during the backoff. The only
// address can be a Service, which has other nodes.
func (r *router) candidates(n *node) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.searches.admit() {
		return nil
	}
	if len(r.addresses) == 1 {
		return slices.Repeat(r.addresses, candidatesMax)
	}
	index := slices.Index(r.addresses, n.address)
	others := slices.Concat(r.addresses[index+1:], r.addresses[:max(index, 0)])
	return others[:min(len(others), candidatesMax)]
}

// ask connects to an address, and hands the connection over if the node responds.
func (r *router) ask(ctx context.Context, address string, responded chan<- *node) {
	r.mu.Lock()
	other, e := newNode(r, address)
	r.mu.Unlock()
	if e != nil {
		return
	}
	if other.describe(ctx) == nil {
		select {
		case responded <- other:
			return
		case <-ctx.Done():
		}
	}
	other.close()
}

// move sends later calls to another node.
func (r *router) move(n, other *node) {
	r.connection.client.log().Info("synod: no response, moving to another node", "from", n.address, "to", other.address)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retire(n)
	if earlier := r.nodes[other.address]; earlier != nil {
		r.retire(earlier)
	}
	r.nodes[other.address], r.next = other, slices.Index(r.addresses, other.address)+1
	// The files can have been renewed since the connection was opened.
	if other.credentials == r.credentials {
		r.current.Store(other)
	} else {
		r.retire(other)
		r.current.CompareAndSwap(n, nil)
	}
	r.rediscover()
}

// describe asks for a sign of life.
func (n *node) describe(ctx context.Context) error {
	request := &grouppb.DescribeRequest{Group: n.router.settings.fullGroup()}
	return n.conn.Invoke(n.router.grants.current.Load().attach(ctx), groupService+"Describe", request, &grouppb.DescribeResponse{})
}
