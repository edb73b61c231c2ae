package synod

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pod"
)

// controller calls the operator or synod dev. Calls are rare, so each has a connection of its own.
type controller struct {
	*settings
	address string
	// publisher is the namespace whose ConfigMap has the CA certificate, unless the settings have one or TLS is off.
	publisher string
	givenCA   []byte

	mu          sync.Mutex
	publishedCA []byte
	readAt      time.Time
	suspect     bool // A connection has failed since the certificate was read.
}

func newController(s *settings) (*controller, *Error) {
	address, secure := strings.CutPrefix(strings.TrimSuffix(s.controller, "/"), "https://")
	c := &controller{settings: s, address: strings.TrimPrefix(address, "http://")}
	if !isHostPort(c.address) {
		return nil, errorf(ErrInvalid, "invalid address of the controller %q: use \"https://host:port\" or \"host:port\"",
			s.controller)
	}
	if !secure {
		return c, nil
	}
	if c.givenCA = s.controllerCA; c.givenCA != nil {
		return c, nil
	}
	host, _, _ := net.SplitHostPort(c.address)
	labels := strings.Split(host, ".")
	isService := len(labels) >= 2 && labels[0] == "synod-controller" && (len(labels) == 2 || labels[2] == "svc")
	if !isService || os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return nil, errorf(ErrInvalid, "no CA certificate for the controller at %q: set SYNOD_CONTROLLER_CA to a PEM "+
			"file, or in a pod use https://synod-controller.NAMESPACE:5679", s.controller)
	}
	c.publisher = labels[1]
	return c, nil
}

// call makes one attempt.
func (c *controller) call(ctx context.Context, method string, request, response proto.Message) *Error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	header, e := c.header()
	if e != nil {
		return e
	}
	ca, e := c.trustedCA(ctx)
	if e != nil {
		return e
	}
	var config *tls.Config
	if len(ca) > 0 {
		config = &tls.Config{RootCAs: certificates(ca)}
	}
	conn, e := c.dial(pod.DialAddress(c.address), config, grpc.WithAuthority(c.address))
	if e != nil {
		return e
	}
	defer conn.Close()
	var trailer metadata.MD
	ctx = metadata.NewOutgoingContext(ctx, header)
	err := conn.Invoke(ctx, "/synod.controller.v1.Controller/"+method, request, response, grpc.Trailer(&trailer))
	if err == nil {
		return nil
	}
	e = statusError(err, trailer, c.address)
	c.mu.Lock()
	c.suspect = c.suspect || e.transport
	c.mu.Unlock()
	e.Message, e.MayHaveHappened = "controller: "+e.Message, false
	return e
}

func (c *controller) header() (metadata.MD, *Error) {
	token, source := c.token, "the token"
	if token == "" {
		if c.tokenFile == "" {
			return nil, nil
		}
		content, err := os.ReadFile(c.tokenFile)
		if err != nil {
			return nil, errorf(ErrUnauthenticated, "cannot read the token file: %w", err)
		}
		token, source = string(content), "the token in "+c.tokenFile
	}
	token = strings.TrimSpace(strings.TrimPrefix(token, "\ufeff"))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, errorf(ErrUnauthenticated, "%s is invalid: use one line of ASCII, as printed by "+
			"`kubectl create token`", source)
	}
	return metadata.Pairs("authorization", "Bearer "+token), nil
}

// trustedCA reads the published certificate on first use, and at most every 2 seconds while connections fail.
func (c *controller) trustedCA(ctx context.Context) ([]byte, *Error) {
	if c.publisher == "" {
		return c.givenCA, nil
	}
	c.mu.Lock()
	ca, stale := c.publishedCA, c.suspect && time.Since(c.readAt) > 2*time.Second
	c.mu.Unlock()
	if ca != nil && !stale {
		return ca, nil
	}
	fresh, e := readPublishedCA(ctx, c.publisher)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readAt = time.Now()
	if e == nil {
		c.publishedCA, c.suspect = fresh, false
	} else if ca == nil {
		return nil, e
	}
	return c.publishedCA, nil
}

// readPublishedCA reads the controller's CA certificate from the API server, with the pod's ServiceAccount.
func readPublishedCA(ctx context.Context, namespace string) ([]byte, *Error) {
	server := net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
	failed := func(code Code, problem any) ([]byte, *Error) {
		return nil, errorf(code, "cannot read the ConfigMap \"synod-controller-ca\" in namespace %q from the API "+
			"server %q: %v; check that Synod is installed there, or set SYNOD_CONTROLLER_CA", namespace, server, problem)
	}
	token, err := os.ReadFile(filepath.Join(pod.Directory, "token"))
	if err != nil {
		return failed(ErrInvalid, err)
	}
	ca, err := os.ReadFile(filepath.Join(pod.Directory, "ca.crt"))
	if err != nil {
		return failed(ErrInvalid, err)
	}
	url := "https://" + server + "/api/v1/namespaces/" + namespace + "/configmaps/synod-controller-ca"
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return failed(ErrInvalid, err)
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: certificates(ca)}, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return failed(ErrUnavailable, err)
	}
	defer response.Body.Close()
	var object struct {
		Data    map[string]string
		Message string
	}
	err = json.NewDecoder(io.LimitReader(response.Body, 4<<20)).Decode(&object)
	switch {
	case response.StatusCode == http.StatusUnauthorized:
		return failed(ErrUnauthenticated, response.Status)
	case response.StatusCode == http.StatusForbidden:
		return failed(ErrForbidden, object.Message)
	case response.StatusCode != http.StatusOK:
		return failed(ErrUnavailable, response.Status)
	case err != nil || object.Data["ca.crt"] == "":
		return failed(ErrUnavailable, `the key "ca.crt" is missing`)
	}
	return []byte(object.Data["ca.crt"]), nil
}
