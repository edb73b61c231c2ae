package synod

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

const (
	// patience is the time without a response after which the client tries another node.
	patience = 3 * time.Second
	// probeInterval is how often a silent node is asked for a sign of life, while calls wait on it.
	probeInterval = time.Second
	// responseBytesMax is above the greatest limit that a group can have for a response.
	responseBytesMax = 256 << 20
	// windowBytes is the fixed window of a stream. It saves the pings with which gRPC estimates one.
	windowBytes = 1 << 20

	groupService = "/synod.group.v1.Group/"
)

func certificates(pem []byte) *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return pool
}

// nodeTLS returns the configuration for the nodes, or nil if they use no TLS.
func (s *settings) nodeTLS(ca []byte, set *credentialSet) *tls.Config {
	if set != nil && set.ca != nil {
		ca = set.ca
	}
	if s.tls == nil && len(ca) == 0 {
		return nil
	}
	config := cmp.Or(s.tls, &tls.Config{}).Clone()
	if config.RootCAs == nil && len(ca) > 0 {
		config.RootCAs = certificates(ca)
	}
	if set != nil && config.GetClientCertificate == nil && len(config.Certificates) == 0 {
		config.GetClientCertificate = set.certificate
	}
	return config
}

// dial returns a connection that is established on first use, with TLS if there is a configuration.
func (s *settings) dial(address string, config *tls.Config, options ...grpc.DialOption) (*grpc.ClientConn, *Error) {
	transport := insecure.NewCredentials()
	if config != nil {
		transport = credentials.NewTLS(config)
	}
	if s.dialer != nil {
		options = append(options, grpc.WithContextDialer(s.dialer))
	}
	conn, err := grpc.NewClient("passthrough:///"+address, append(options,
		grpc.WithTransportCredentials(transport), grpc.WithNoProxy(), grpc.WithDisableRetry(),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(16*windowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)),
	)...)
	if err != nil {
		return nil, errorf(ErrInvalid, "invalid address %q: %w", address, err)
	}
	return conn, nil
}

// node is the connection to one node. Closing it fails its calls and streams, which then move to another node.
type node struct {
	router  *router
	address string
	conn    *grpc.ClientConn
	ctx     context.Context
	close   context.CancelFunc
	waiters atomic.Int64  // Streams and unary calls in flight.
	heard   atomic.Bool   // The node has responded since the last probe.
	suspect chan struct{} // A call has got no response.

	credentials *credentialSet // nil: the client has no directory.
	openedAt    time.Time
	retired     atomic.Bool // No new call gets the connection.

	mu    sync.Mutex
	batch atomic.Pointer[batch]
}

// newNode needs the lock of the router.
func newNode(r *router, address string) (*node, *Error) {
	conn, e := r.settings.dial(address, r.settings.nodeTLS(r.ca, r.credentials))
	if e != nil {
		return nil, e
	}
	n := &node{router: r, address: address, conn: conn, suspect: make(chan struct{}, 1), credentials: r.credentials, openedAt: time.Now()}
	n.ctx, n.close = context.WithCancel(r.ctx)
	go n.supervise()
	return n, nil
}

// supervise closes the connection when the node stops responding. A paused process keeps its connections open, and
// gRPC sends its own pings at most every 10 seconds. It also closes a retired connection after its last call.
func (n *node) supervise() {
	defer n.conn.Close()
	defer n.close()
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for wasUnused := false; ; {
		select {
		case <-n.ctx.Done():
			return
		case <-n.suspect:
			n.heard.Store(false)
		case <-ticker.C:
			// A call can have chosen the node just before it was retired.
			isUnused := n.retired.Load() && n.waiters.Load() == 0 && n.batch.Load().idle()
			if isUnused && wasUnused {
				return
			}
			wasUnused = isUnused
			if n.heard.Swap(false) || n.waiters.Load() == 0 {
				continue
			}
		}
		ctx, cancel := context.WithTimeout(n.ctx, patience)
		err := n.describe(ctx)
		cancel()
		if status.Code(err) == codes.DeadlineExceeded && !n.heard.Load() {
			return
		}
	}
}

// batchFor returns the stream for unary calls. A new grant gets a new stream, before the node ends the old one.
func (n *node) batchFor(g *grant) *batch {
	if b := n.batch.Load(); b.serves(g) {
		return b
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.batch.Load()
	if old.serves(g) {
		return old
	}
	b := newBatch(n, g)
	n.batch.Store(b)
	if old != nil {
		old.retire()
	}
	return b
}
