package synod

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pod"
)

// ConnectOption is a setting for [Connect]. It overrides its environment variable.
type ConnectOption func(*settings)

type settings struct {
	addresses                     []string
	direct                        bool // The addresses replace discovery.
	needsCA                       bool // Only TLS shows that the addresses are those of the controller's group.
	controller                    string
	controllerCA, ca              []byte
	credentials, tlsDir           string
	directory                     *credentialDirectory // Of credentials or tlsDir.
	token, tokenFile              string
	namespace, group, application string
	timeout                       time.Duration
	tls                           *tls.Config
	dialer                        func(context.Context, string) (net.Conn, error)
	logger                        *slog.Logger
	hooks                         []Hook
	jobHooks                      []JobHook
}

// defaultPort is the client port of a node.
const defaultPort = "5678"

// WithCredentials sets the directory with ca.crt, tls.crt, tls.key and addresses, such as a mounted Secret. The client then
// needs no controller, token or group, and loads renewed files while it runs. [WithAddresses] and [WithCA] replace their
// files. Defaults to SYNOD_CREDENTIALS, unless an option sets addresses, a controller, a token or [WithTLSDir].
func WithCredentials(path string) ConnectOption { return func(s *settings) { s.credentials = path } }

// WithAddresses connects to these nodes, each as "host" or "host:port", instead of those that the controller names. One
// address is enough, also that of the group's Service. With a token or [WithController], the controller still provides the
// CA certificate and the grant. Defaults to the list in SYNOD_ADDRESSES. If a controller is set, that list applies only
// if the group uses TLS, and the nodes that the controller names do not respond first.
func WithAddresses(addresses ...string) ConnectOption {
	return func(s *settings) { s.addresses, s.direct = addresses, true }
}

// WithController sets the address of the controller: "https://host:port", or "host:port" without TLS. Defaults to
// SYNOD_CONTROLLER, to the operator in a pod, and to synod dev elsewhere.
func WithController(address string) ConnectOption {
	return func(s *settings) { s.controller = address }
}

// WithControllerCA sets the CA certificates that verify the controller. Defaults to the file SYNOD_CONTROLLER_CA, or
// in a pod to the certificate that the operator publishes.
func WithControllerCA(pem []byte) ConnectOption { return func(s *settings) { s.controllerCA = pem } }

// WithCA sets the CA certificates that verify the nodes. Defaults to the file SYNOD_CA, or to those that the controller
// provides.
func WithCA(pem []byte) ConnectOption { return func(s *settings) { s.ca = pem } }

// WithTLSDir sets the directory with ca.crt, tls.crt and tls.key, for the nodes of a group on plain machines. The
// client loads renewed files while it runs. With addresses, it defaults to SYNOD_TLS_DIR.
func WithTLSDir(path string) ConnectOption { return func(s *settings) { s.tlsDir = path } }

// WithTLSConfig makes the connections to the nodes use TLS with this configuration. Other settings provide the CA
// certificates and the client's certificate if it has none.
func WithTLSConfig(config *tls.Config) ConnectOption { return func(s *settings) { s.tls = config } }

// WithDialer sets the function that opens the connections to the nodes and the controller. It gets "host:port".
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) ConnectOption {
	return func(s *settings) { s.dialer = dial }
}

// WithLogger sets the logger. Defaults to [slog.Default]. In normal operation, the client logs only debug messages.
func WithLogger(logger *slog.Logger) ConnectOption { return func(s *settings) { s.logger = logger } }

// WithHook adds a hook that observes each call. The module otelsynod has one for OpenTelemetry.
func WithHook(hook Hook) ConnectOption {
	return func(s *settings) {
		if hook != nil {
			s.hooks = append(s.hooks, hook)
		}
	}
}

// WithJobHook adds a hook that observes each call of the function of a worker.
func WithJobHook(hook JobHook) ConnectOption { return func(s *settings) { s.AddJobHook(hook) } }

// AddJobHook is exported for otelsynod, which also builds with releases that lack it.
func (s *settings) AddJobHook(hook func(context.Context, string, string) (context.Context, func(error))) {
	if hook != nil {
		s.jobHooks = append(s.jobHooks, hook)
	}
}

func (s *settings) log() *slog.Logger { return cmp.Or(s.logger, slog.Default()) }

// WithToken sets the ServiceAccount token for the controller. Defaults to SYNOD_TOKEN.
func WithToken(token string) ConnectOption { return func(s *settings) { s.token = token } }

// WithTokenFile reads the token from a file, for each call to the controller. Defaults to SYNOD_TOKEN_FILE, or in a pod
// to /var/run/secrets/synod.dev/token.
func WithTokenFile(path string) ConnectOption { return func(s *settings) { s.tokenFile = path } }

// WithNamespace sets the namespace of the group. Defaults to SYNOD_NAMESPACE, the pod's namespace, or "default".
func WithNamespace(name string) ConnectOption { return func(s *settings) { s.namespace = name } }

// WithGroup sets the group, as "name" or "namespace/name". Defaults to SYNOD_GROUP, or the only group of the namespace.
func WithGroup(name string) ConnectOption { return func(s *settings) { s.group = name } }

// WithApplication sets the application to which the primitives belong. Defaults to SYNOD_APPLICATION, or "default".
func WithApplication(name string) ConnectOption { return func(s *settings) { s.application = name } }

// WithTimeout limits calls whose context has no deadline, including their retries: 1 ms to 24 hours. Defaults to
// SYNOD_TIMEOUT, or 10 seconds. The time for which a call waits for a lock or a message does not count.
func WithTimeout(timeout time.Duration) ConnectOption {
	return func(s *settings) { s.timeout = timeout }
}

// readSettings applies the options, then the environment, then the defaults. Without a controller in the result, the
// client uses only the addresses.
func readSettings(options []ConnectOption) (*settings, *Error) {
	s := &settings{}
	for _, option := range options {
		option(s)
	}
	s.application = cmp.Or(s.application, os.Getenv("SYNOD_APPLICATION"), "default")
	s.group = cmp.Or(s.group, os.Getenv("SYNOD_GROUP"))
	if namespace, name, ok := strings.Cut(s.group, "/"); ok {
		s.namespace, s.group = namespace, name
	}
	s.namespace = cmp.Or(s.namespace, os.Getenv("SYNOD_NAMESPACE"))
	needsOthers := s.controller != "" || s.controllerCA != nil || s.token != "" || s.tokenFile != "" || s.tlsDir != ""
	if path := os.Getenv("SYNOD_CREDENTIALS"); path != "" && s.credentials == "" && !s.direct && !needsOthers {
		s.credentials, s.addresses = path, listedAddresses()
		s.direct = s.addresses != nil
	}
	if s.credentials != "" {
		if needsOthers {
			return s, errorf(ErrInvalid, "WithCredentials replaces the controller, the token and WithTLSDir: use only one")
		}
		return s, cmp.Or(s.checkAddresses(), s.readTimeout(), s.readCredentials())
	}
	hasController := s.controller != "" || os.Getenv("SYNOD_CONTROLLER") != ""
	// Those addresses are of plain machines, as for the command line.
	listed := !s.direct && !hasController && listedAddresses() != nil
	if listed {
		s.addresses, s.direct = listedAddresses(), true
	}
	if !s.direct && !hasController && s.group == "" && os.Getenv("SYNOD_CONFIG") != "" {
		s.log().Warn("synod: only the command line reads SYNOD_CONFIG: set SYNOD_ADDRESSES and SYNOD_TLS_DIR")
	}
	e := cmp.Or(s.checkAddresses(), s.readTimeout(), s.readCertificates())
	if e == nil && !listed {
		e = s.findController()
	}
	return s, e
}

func listedAddresses() []string {
	if list := os.Getenv("SYNOD_ADDRESSES"); list != "" {
		return convert(strings.Split(list, ","), strings.TrimSpace)
	}
	return nil
}

// checkAddresses also adds the default port.
func (s *settings) checkAddresses() *Error {
	if s.direct && len(s.addresses) == 0 {
		return errorf(ErrInvalid, "the list of addresses is empty: name at least one node")
	}
	s.addresses = slices.Clone(s.addresses)
	for i, address := range s.addresses {
		host := strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
		if !strings.Contains(address, ":") || net.ParseIP(host) != nil {
			s.addresses[i] = net.JoinHostPort(host, defaultPort)
		}
		if !isHostPort(s.addresses[i]) {
			return errorf(ErrInvalid, "invalid address %q: use \"host\" or \"host:port\"", address)
		}
	}
	return nil
}

func isHostPort(address string) bool {
	host, port, err := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(port, 10, 32)
	return err == nil && host != "" && !strings.ContainsAny(host, "/ ?#") && number >= 1 && number <= 65535
}

func (s *settings) readTimeout() *Error {
	if s.timeout == 0 {
		text := cmp.Or(os.Getenv("SYNOD_TIMEOUT"), "10s")
		var err error
		if s.timeout, err = time.ParseDuration(text); err != nil {
			return errorf(ErrInvalid, "SYNOD_TIMEOUT is %q: use a duration such as 10s", text)
		}
	}
	if s.timeout < time.Millisecond || s.timeout > 24*time.Hour {
		return errorf(ErrInvalid, "the timeout is %v: use 1ms to 24h", s.timeout)
	}
	return nil
}

func (s *settings) findController() *Error {
	if s.token == "" && s.tokenFile == "" {
		s.token, s.tokenFile = os.Getenv("SYNOD_TOKEN"), os.Getenv("SYNOD_TOKEN_FILE")
	}
	_, err := os.Stat(pod.TokenFile)
	// Nodes with certificates from a directory are on plain machines, which the pod's operator does not know.
	hasPodToken := err == nil && !(s.direct && s.tlsDir != "" && s.controller == "")
	if hasPodToken {
		s.tokenFile = cmp.Or(s.tokenFile, pod.TokenFile)
	}
	if s.direct && s.controller == "" && s.token == "" && s.tokenFile == "" {
		return nil
	}
	namespace, err := os.ReadFile(filepath.Join(pod.Directory, "namespace"))
	s.namespace = cmp.Or(s.namespace, strings.TrimSpace(string(namespace)), "default")
	s.controller = cmp.Or(s.controller, os.Getenv("SYNOD_CONTROLLER"))
	switch {
	case s.controller != "":
	case err == nil:
		s.controller = "https://synod-controller.synod-system:5679"
	case hasPodToken:
		return errorf(ErrInvalid, "the pod has no ServiceAccount files in %q: set automountServiceAccountToken, "+
			"or SYNOD_CONTROLLER, SYNOD_CONTROLLER_CA and SYNOD_NAMESPACE", pod.Directory)
	default:
		s.controller = "http://127.0.0.1:5679"
	}
	return nil
}

func (s *settings) readCredentials() (e *Error) {
	if s.ca != nil {
		e = readCA(&s.ca, "SYNOD_CA")
	}
	if e == nil {
		s.directory, e = openCredentials(s.credentials, s.ca == nil, !s.direct)
	}
	s.direct = true
	return e
}

// readCertificates prefers WithCA, then WithTLSDir, then SYNOD_CA, then SYNOD_TLS_DIR.
func (s *settings) readCertificates() *Error {
	e := cmp.Or(s.readTLSDir(), readCA(&s.ca, "SYNOD_CA"), readCA(&s.controllerCA, "SYNOD_CONTROLLER_CA"))
	if e != nil || !s.direct || s.tlsDir != "" {
		return e
	}
	s.tlsDir = os.Getenv("SYNOD_TLS_DIR")
	return cmp.Or(s.readTLSDir(), readCA(&s.ca, "SYNOD_CA"))
}

func (s *settings) readTLSDir() (e *Error) {
	if s.tlsDir == "" {
		return nil
	}
	if s.directory, e = openCredentials(s.tlsDir, s.ca == nil, false); e == nil && s.ca == nil {
		s.ca = s.directory.current.ca
	}
	return e
}

// readCA checks the certificates, after reading them from the file that a variable names if there are none.
func readCA(pem *[]byte, variable string) *Error {
	if path := os.Getenv(variable); *pem == nil && path != "" {
		var err error
		if *pem, err = os.ReadFile(path); err != nil {
			return errorf(ErrInvalid, "cannot read %s: %w", variable, err)
		}
	}
	if *pem != nil && !x509.NewCertPool().AppendCertsFromPEM(*pem) {
		return errorf(ErrInvalid, "no CA certificate found for %s: provide PEM-encoded certificates", variable)
	}
	return nil
}
