package synod

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// closeTimeout limits the wait of [Client.Close] for cleanups. A subscription can need its patience to end.
const closeTimeout = patience + time.Second

// Client is a connection to one group, for one application. Share it between goroutines: their calls are sent together.
type Client struct {
	group, application string
	timeout            time.Duration
	hooks              []Hook
	router             *router
	sessions           *sessions
	disconnect         context.CancelFunc
	// lazy is set by [New].
	lazy *lazyConnection

	open       context.Context // Done when Close begins.
	beginClose context.CancelFunc
	tasks      tasks
	closeOnce  sync.Once
}

// Connect returns a client after the group has responded. The context applies only to this call.
//
// Without options, it uses the environment variables SYNOD_*, such as SYNOD_CREDENTIALS. In a pod, it defaults to the only group of the pod's
// namespace, and elsewhere to synod dev.
func Connect(ctx context.Context, options ...ConnectOption) (*Client, error) {
	c, e := connectWith(ctx, options)
	return c, asError(e)
}

func connectWith(ctx context.Context, options []ConnectOption) (*Client, *Error) {
	s, e := readSettings(options)
	if e != nil {
		return nil, e
	}
	if listed := listedAddresses(); listed != nil && !s.direct {
		return connectEither(ctx, s, listed)
	}
	return connect(ctx, s)
}

func newClient(s *settings) *Client {
	r := &router{
		settings: s, addresses: slices.Clone(s.addresses), ca: s.ca, nodes: map[string]*node{},
		grants: &grants{renewing: make(chan struct{}, 1), renewed: make(chan struct{}, 1)},
	}
	c := &Client{application: s.application, timeout: s.timeout, hooks: s.hooks, router: r, sessions: &sessions{timeout: sessionTimeout}}
	r.connection.client, r.connection.changed = c, make(chan struct{})
	r.ctx, c.disconnect = context.WithCancel(context.Background())
	c.open, c.beginClose = context.WithCancel(r.ctx)
	return c
}

func connect(ctx context.Context, s *settings) (*Client, *Error) {
	c := newClient(s)
	r := c.router
	if s.controller != "" {
		var e *Error
		if r.controller, e = newController(s); e != nil {
			c.disconnect()
			return nil, e
		}
		r.grants.controller = r.controller
	}
	if e := c.findGroup(ctx, s); e != nil {
		c.disconnect()
		return nil, e
	}
	go r.grants.keepRenewing(r.ctx)
	if s.directory != nil {
		go r.followCredentials(r.ctx)
	}
	return c, nil
}

func (c *Client) findGroup(ctx context.Context, s *settings) *Error {
	retry := c.newRetry(ctx, 0)
	ctx, cancel := context.WithDeadline(ctx, retry.deadline)
	defer cancel()
	for c.router.controller != nil {
		group, e := c.router.discover(ctx)
		if e == nil {
			// The client stays with this group if the namespace gets another one.
			s.namespace, s.group = group.Namespace, group.Name
			if group.RequiresGrant {
				e = c.router.grants.renew(ctx, nil)
			}
		}
		if e == nil {
			break
		}
		if e = retry.after(route{}, e); e != nil {
			return e
		}
	}
	request := &grouppb.DescribeRequest{Group: s.fullGroup()}
	response := &grouppb.DescribeResponse{}
	e := c.invoke(ctx, &call{method: groupService + "Describe", request: request, response: response, alone: true})
	if e != nil && e.Code == ErrNotSupported {
		e.Message += "; use the client port of a node, or WithController for a controller"
	}
	c.group = response.Group
	return e
}

// fullGroup returns the name of the group, with its namespace if that is known.
func (s *settings) fullGroup() string {
	if s.namespace != "" && s.group != "" {
		return s.namespace + "/" + s.group
	}
	return s.group
}

// Group returns the group as "namespace/name". It is empty until a client of [New] has connected.
func (c *Client) Group() string { return c.actual().group }

// Close releases the locks that the client renews, resigns its leaderships, returns the messages that wait in it, and ends
// all calls and subscriptions. If the group does not respond within a few seconds, the locks end with their leases. The
// result is always nil.
func (c *Client) Close() error {
	if c.lazy != nil {
		c.lazy.close()
		return nil
	}
	c.closeOnce.Do(func() {
		c.beginClose()
		if c.tasks.wait(closeTimeout) {
			ctx, cancel := context.WithTimeout(background, closeTimeout/2)
			defer cancel()
			// After a failure, the session ends with its timeout.
			_ = c.closeSession(ctx, c.sessions, "")
		}
		c.disconnect()
		c.router.connection.set(false)
	})
	return nil
}

// closeSession ends a session on the partition of a primitive, or without a name on all partitions.
func (c *Client) closeSession(ctx context.Context, s *sessions, name string) error {
	request := &grouppb.CloseSessionRequest{Primitive: c.reference(name), Session: s.id()}
	if request.Session == nil {
		return nil
	}
	o := c.Election(name).plain(ctx)
	send[grouppb.CloseSessionResponse](o, call{method: groupService + "CloseSession", request: request, writes: true, alone: true})
	return o.failure()
}

func (c *Client) reference(name string) *primitivepb.PrimitiveReference {
	return &primitivepb.PrimitiveReference{Group: c.group, Application: c.application, Name: name}
}

// Primitive is an element of [Client.Primitives].
type Primitive struct {
	Name string
	// Kind is the type, such as "map" or "indexed-map".
	Kind string
}

// Primitives lists the primitives of the application, in no order.
func (c *Client) Primitives(ctx context.Context) iter.Seq2[Primitive, error] {
	return func(yield func(Primitive, error) bool) {
		c, e := c.connected(ctx)
		if e != nil {
			yield(Primitive{}, e)
			return
		}
		f := &feed{client: c, ctx: ctx, method: groupService + "ListPrimitives", request: func() proto.Message {
			return &grouppb.ListPrimitivesRequest{Group: c.group, Application: c.application}
		}}
		seen := map[Primitive]bool{} // An interrupted listing starts again.
		chunks(f, func(response *grouppb.ListPrimitivesResponse) (fresh []Primitive) {
			for _, description := range response.Primitives {
				kind := strings.TrimPrefix(typespb.Kind(description.Kind).String(), "KIND_")
				primitive := Primitive{description.Name, strings.ReplaceAll(strings.ToLower(kind), "_", "-")}
				if !seen[primitive] {
					seen[primitive], fresh = true, append(fresh, primitive)
				}
			}
			return fresh
		})(yield)
	}
}
