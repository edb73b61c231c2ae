package synod_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/controllerpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pod"
)

const controllerHost = "synod-controller.synod-system"

// identity is a self-signed certificate for one host.
type identity struct {
	pem         []byte
	certificate tls.Certificate
}

func newIdentity(host string) *identity {
	key := expect.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{host}
	}
	der := expect.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return &identity{
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key},
	}
}

// cluster is what a pod sees: an API server, a controller, and a node with TLS that requires grants. The node passes
// its calls to the real one.
type cluster struct {
	node               string
	controllerIdentity atomic.Pointer[identity]
	published          atomic.Pointer[identity]
	token              atomic.Value
	lifetime           time.Duration
	issued             atomic.Int64 // The number of the last grant.
	revoked            atomic.Int64 // The node rejects the grants up to this number.
	used               atomic.Int64 // The number of the grant of the last batch stream.
	calls              atomic.Int64 // To the controller.
	streams            sync.Map     // Cancel functions of the calls to the node.
}

func newCluster(t *testing.T, lifetime time.Duration) *cluster {
	c, nodeIdentity, apiIdentity := &cluster{lifetime: lifetime}, newIdentity("127.0.0.1"), newIdentity("127.0.0.1")
	c.replaceCertificate()
	backend := expect.Must(grpc.NewClient(group.Addresses[0], grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() { backend.Close() })
	c.node = serve(t, func() *identity { return nodeIdentity }, func(stream grpc.ServerStream) error { return c.relay(t, backend, stream) })
	hosts.Store(controllerHost+":5679", serve(t, c.controllerIdentity.Load, func(stream grpc.ServerStream) error {
		return c.control(stream, nodeIdentity)
	}))

	api := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer for-kubernetes" || r.URL.Path != "/api/v1/namespaces/synod-system/configmaps/synod-controller-ca" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		json.NewEncoder(w).Encode(map[string]any{"data": map[string]string{"ca.crt": string(c.published.Load().pem)}})
	}))
	api.TLS = &tls.Config{Certificates: []tls.Certificate{apiIdentity.certificate}}
	api.StartTLS()
	t.Cleanup(api.Close)
	host, port, _ := net.SplitHostPort(api.Listener.Addr().String())
	t.Setenv("KUBERNETES_SERVICE_HOST", host)
	t.Setenv("KUBERNETES_SERVICE_PORT", port)
	t.Setenv("SYNOD_CONTROLLER", "")
	t.Setenv("SYNOD_APPLICATION", t.Name())

	expect.OK(os.Mkdir(pod.Directory, 0o700))
	t.Cleanup(func() { os.RemoveAll(pod.Directory); os.Remove(pod.TokenFile) })
	for name, content := range map[string]string{"namespace": "shop", "token": "for-kubernetes", "ca.crt": string(apiIdentity.pem)} {
		expect.OK(os.WriteFile(filepath.Join(pod.Directory, name), []byte(content), 0o600))
	}
	c.replaceToken("first")
	return c
}

func serve(t *testing.T, current func() *identity, handler func(grpc.ServerStream) error) string {
	config := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &current().certificate, nil }}
	server := grpc.NewServer(
		grpc.Creds(credentials.NewTLS(config)),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error { return handler(stream) }),
	)
	listener := expect.Must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func (c *cluster) replaceCertificate() {
	c.controllerIdentity.Store(newIdentity(controllerHost))
	c.published.Store(c.controllerIdentity.Load())
}

func (c *cluster) replaceToken(token string) {
	expect.OK(os.WriteFile(pod.TokenFile+".new", []byte(token+"\n"), 0o600))
	expect.OK(os.Rename(pod.TokenFile+".new", pod.TokenFile))
	c.token.Store(token)
}

// expireGrants rejects all grants so far, and ends their streams.
func (c *cluster) expireGrants() {
	c.revoked.Store(c.issued.Load())
	for _, cancel := range c.streams.Range {
		cancel.(context.CancelFunc)()
	}
}

func (c *cluster) control(stream grpc.ServerStream, node *identity) error {
	c.calls.Add(1)
	if fmt.Sprint(metadata.ValueFromIncomingContext(stream.Context(), "authorization")) != fmt.Sprintf("[Bearer %s]", c.token.Load()) {
		return status.Error(codes.Unauthenticated, "the token is not valid")
	}
	var request controllerpb.GetGrantRequest // GetGroupRequest has its first fields.
	if err := stream.RecvMsg(&request); err != nil {
		return err
	}
	if method, _ := grpc.MethodFromServerStream(stream); strings.HasSuffix(method, "/GetGrant") && len(request.Applications) == 1 {
		grant := fmt.Sprint(c.issued.Add(1))
		return stream.SendMsg(&controllerpb.GetGrantResponse{Grant: []byte(grant), LifetimeMs: uint64(c.lifetime.Milliseconds())})
	}
	if request.Namespace != "shop" && request.Name != "test" {
		return status.Error(codes.NotFound, "no group")
	}
	return stream.SendMsg(&controllerpb.Group{
		Namespace: "default", Name: "test", CaPem: string(node.pem), RequiresGrant: true,
		Partitions: []*controllerpb.Partition{{Members: []*controllerpb.Member{{Endpoint: c.node}}}},
	})
}

func (c *cluster) relay(t *testing.T, backend *grpc.ClientConn, front grpc.ServerStream) error {
	header, _ := metadata.FromIncomingContext(front.Context())
	if header.Get("authorization") != nil {
		t.Error("the node has received a token")
	}
	ctx, cancel := context.WithCancel(front.Context())
	defer cancel()
	c.streams.Store(front, cancel)
	defer c.streams.Delete(front)
	var grant int64
	fmt.Sscan(strings.Join(header.Get("synod-grant-bin"), ""), &grant)
	expired := status.Error(codes.Unauthenticated, "the grant has expired")
	if grant <= c.revoked.Load() {
		return expired
	}
	method, _ := grpc.MethodFromServerStream(front)
	if strings.HasSuffix(method, "/Batch") {
		c.used.Store(grant)
	}
	back, err := backend.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return expired
	}
	// A message without fields keeps all others as unknown ones.
	go func() {
		for message := (&controllerpb.DeleteGroupResponse{}); front.RecvMsg(message) == nil; {
			back.SendMsg(message)
		}
		back.CloseSend()
	}()
	for message := (&controllerpb.DeleteGroupResponse{}); ; front.SendMsg(message) {
		if err := back.RecvMsg(message); ctx.Err() != nil {
			return expired
		} else if err == io.EOF {
			return nil
		} else if err != nil {
			front.SetTrailer(back.Trailer())
			return err
		}
	}
}

func TestPodConnectsWithoutArgumentsAndFollowsRotations(t *testing.T) {
	defer expect.Run(t)
	c, ctx := newCluster(t, time.Hour), t.Context()
	client := expect.Must(synod.Connect(ctx))
	defer client.Close()
	counter := client.Counter("c")
	events := expect.Must(counter.Watch(metadata.AppendToOutgoingContext(ctx, "authorization", "of the program")))
	expect.Equal(expect.Must(counter.Increment(ctx, 1)), 1)
	c.replaceToken("second")
	c.replaceCertificate()
	c.expireGrants()
	expect.Equal(expect.Must(counter.Increment(ctx, 1)), 2)
	expect.Equal([]any{expect.Must(events.Next()), expect.Must(events.Next())}, "[{1 0} {2 1}]")
	expect.Eventually(func() bool { return expect.Must(counter.Get(ctx)) == 2 && c.used.Load() >= 2 })
}

func TestPodWithAddressRenewsGrantBeforeItExpires(t *testing.T) {
	defer expect.Run(t)
	c, ctx := newCluster(t, 300*time.Millisecond), t.Context()
	client := expect.Must(synod.Connect(ctx, synod.WithAddresses(c.node)))
	defer client.Close()
	for count := 1; c.used.Load() < 4; count++ {
		expect.Equal(expect.Must(client.Counter("c").Increment(ctx, 1)), count)
	}
}

func TestPodWithWrongCredentialsFails(t *testing.T) {
	defer expect.Run(t)
	c := newCluster(t, time.Hour)
	fails := func(code synod.Code, text string, options ...synod.ConnectOption) {
		_, err := synod.Connect(t.Context(), options...)
		expect.Is(err, code)
		expect.True(strings.Contains(err.Error(), text), err)
	}
	c.published.Store(newIdentity(controllerHost))
	_, err := synod.Connect(t.Context(), synod.WithTimeout(300*time.Millisecond))
	expect.True(errors.Is(err, synod.ErrUnavailable) || errors.Is(err, synod.ErrTimeout), err)
	expect.Equal(c.calls.Load(), 0)
	c.replaceCertificate()
	fails(synod.ErrUnauthenticated, "token is not valid", synod.WithToken("wrong"))
	expect.OK(os.WriteFile(filepath.Join(pod.Directory, "token"), []byte("wrong"), 0o600))
	fails(synod.ErrUnauthenticated, "synod-controller-ca")
	expect.OK(os.RemoveAll(pod.Directory))
	fails(synod.ErrInvalid, "automountServiceAccountToken")
}
