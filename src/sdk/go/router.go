package synod

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/controllerpb"
)

// stayTime is how long a client uses the only address before it connects to it again, so that errors cause no flood of
// connections.
const stayTime = 500 * time.Millisecond

// router chooses the node that gets the calls of a client: the same one until it fails, then the next.
type router struct {
	ctx        context.Context // Done when the client is closed.
	settings   *settings
	controller *controller // nil: the client has only addresses.
	grants     *grants
	current    atomic.Pointer[node]
	connection connection

	mu           sync.Mutex
	addresses    []string
	ca           []byte
	credentials  *credentialSet
	next         int
	nodes        map[string]*node
	discovering  bool
	discoveredAt time.Time
	searches     searchBackoff
}

// route is what one attempt uses.
type route struct {
	*node
	grant *grant
}

func (r *router) route() (route, *Error) {
	n := r.current.Load()
	if n == nil || n.ctx.Err() != nil {
		var e *Error
		if n, e = r.advance(); e != nil {
			return route{}, e
		}
	}
	return route{n, r.grants.current.Load()}, nil
}

func (r *router) advance() (*node, *Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return nil, errClosed()
	}
	if n := r.current.Load(); n != nil && n.ctx.Err() == nil {
		return n, nil
	}
	r.reloadCredentialsLocked()
	address := r.addresses[r.next%len(r.addresses)]
	r.next++
	n := r.nodes[address]
	if n == nil || n.ctx.Err() != nil {
		var e *Error
		if n, e = newNode(r, address); e != nil {
			return nil, e
		}
		r.nodes[address] = n
	}
	r.current.Store(n)
	return n, nil
}

// leave sends later calls to another node. Calls in flight continue, unless the connection has failed.
func (r *router) leave(n *node, e *Error) {
	if e.transport && e.Code == ErrUnavailable {
		n.close()
	} else if e.transport {
		signal(n.suspect)
	}
	if !r.current.CompareAndSwap(n, nil) {
		return
	}
	if e.transport || e.Code == ErrUnavailable {
		r.connection.failed(n, e)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Only a new connection lets a Service choose another node.
	if len(r.addresses) == 1 && r.current.Load() != n && time.Since(n.openedAt) > stayTime {
		r.retire(n)
	}
	if e.transport {
		r.rediscover()
	}
}

// rediscover asks the controller for the nodes in the background, at most once a second. It needs the lock.
func (r *router) rediscover() {
	if r.controller != nil && !r.discovering && time.Since(r.discoveredAt) > time.Second {
		r.discovering = true
		// If the controller does not respond, the known nodes stay in use.
		go r.discover(r.ctx)
	}
}

// retire closes a connection after its calls and streams. It needs the lock.
func (r *router) retire(n *node) {
	n.retired.Store(true)
	if r.nodes[n.address] == n {
		delete(r.nodes, n.address)
	}
}

// discover asks the controller for the nodes and their CA certificate.
func (r *router) discover(ctx context.Context) (*controllerpb.Group, *Error) {
	var group controllerpb.Group
	request := &controllerpb.GetGroupRequest{Namespace: r.settings.namespace, Name: r.settings.group}
	e := r.controller.call(ctx, "GetGroup", request, &group)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.discovering, r.discoveredAt = false, time.Now()
	if e != nil {
		return nil, e
	}
	if r.settings.ca == nil {
		if r.settings.needsCA && group.CaPem == "" {
			return nil, errorf(ErrInvalid, "group %q does not use TLS: unset the controller, or use WithAddresses", group.Name)
		}
		r.ca = []byte(group.CaPem)
	}
	if r.settings.direct {
		return &group, nil
	}
	addresses := endpoints(&group)
	if len(addresses) == 0 {
		return nil, errorf(ErrUnavailable, "group %q has no nodes yet: %s", group.Name, group.Message)
	}
	// The same nodes keep their order, so that a failed leader that the controller still names is not tried first.
	if !slices.Equal(slices.Sorted(slices.Values(addresses)), slices.Sorted(slices.Values(r.addresses))) {
		r.addresses, r.next = addresses, 0
	}
	for address, n := range r.nodes {
		if n.ctx.Err() != nil {
			delete(r.nodes, address)
		}
	}
	return &group, nil
}

// endpoints returns the addresses of leaders, then of other ready members, then of the rest, each in random order.
func endpoints(group *controllerpb.Group) []string {
	ranks := map[string]int{}
	var addresses []string
	for _, partition := range group.Partitions {
		for _, member := range partition.Members {
			rank := 1
			if member.Ready && member.Id == partition.Leader {
				rank = 3
			} else if member.Ready {
				rank = 2
			}
			if member.Endpoint != "" && ranks[member.Endpoint] == 0 {
				addresses = append(addresses, member.Endpoint)
			}
			ranks[member.Endpoint] = max(ranks[member.Endpoint], rank)
		}
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	slices.SortStableFunc(addresses, func(a, b string) int { return cmp.Compare(ranks[b], ranks[a]) })
	return addresses
}
