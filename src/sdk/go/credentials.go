package synod

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// reloadInterval is the time between two checks for renewed files. Mounted volumes have no reliable notifications.
	reloadInterval = 2 * time.Second
	fileBytesMax   = 1 << 20
)

// credentialSet is a valid content of a directory.
type credentialSet struct {
	// certificate is a function, so that no debug print has the key.
	certificate func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
	ca          []byte   // nil: a setting replaces ca.crt.
	addresses   []string // nil: a setting replaces the file.
}

// credentialDirectory keeps the last valid content of the directory of [WithCredentials] or [WithTLSDir].
type credentialDirectory struct {
	path  string
	names []string

	mu      sync.Mutex
	current *credentialSet
	digest  [sha256.Size]byte // Of the files of current.
	problem string            // The last one that was logged.
}

func openCredentials(path string, withCA, withAddresses bool) (*credentialDirectory, *Error) {
	d := &credentialDirectory{path: path, names: []string{"tls.crt", "tls.key"}}
	if withCA {
		d.names = append(d.names, "ca.crt")
	}
	if withAddresses {
		d.names = append(d.names, "addresses")
	}
	if err := d.load(); err != nil {
		return nil, errorf(ErrInvalid, "invalid credentials in %q: %w", path, err)
	}
	return d, nil
}

// reload returns the same pointer until the files are renewed. It logs each problem once.
func (d *credentialDirectory) reload(log *slog.Logger) *credentialSet {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.current
	switch err := d.load(); {
	case err != nil && err.Error() != d.problem:
		d.problem = err.Error()
		log.Warn("synod: invalid credentials, keeping the previous ones", "directory", d.path, "error", d.problem)
	case err == nil && d.problem != "":
		d.problem = ""
		log.Info("synod: credentials are valid again", "directory", d.path)
	case d.current != before:
		log.Debug("synod: credentials reloaded", "directory", d.path)
	}
	return d.current
}

func (d *credentialDirectory) load() error {
	files, digest, err := d.read()
	// Kubernetes can swap the directory between two files, so a change counts when a second read has confirmed it.
	for previous, reads := d.digest, 1; digest != previous && reads < 4; reads++ {
		previous = digest
		files, digest, err = d.read()
	}
	if err != nil || digest == d.digest {
		return err
	}
	set, err := parseCredentials(files)
	if err == nil {
		d.current, d.digest = set, digest
	}
	return err
}

func (d *credentialDirectory) read() (files map[string][]byte, digest [sha256.Size]byte, err error) {
	files = map[string][]byte{}
	hash := sha256.New()
	for _, name := range d.names {
		if files[name], err = readSmallFile(filepath.Join(d.path, name)); err != nil {
			return nil, digest, err
		}
		hash.Write(files[name])
		hash.Write([]byte{0})
	}
	return files, [sha256.Size]byte(hash.Sum(nil)), nil
}

func readSmallFile(path string) ([]byte, error) {
	// Opening a pipe would block.
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > fileBytesMax) {
		return nil, fmt.Errorf("%s is not a regular file of at most 1 MiB", filepath.Base(path))
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, fileBytesMax))
}

// parseCredentials never quotes a file, because any of them might have the key by mistake.
func parseCredentials(files map[string][]byte) (*credentialSet, error) {
	for _, name := range []string{"ca.crt", "tls.crt"} {
		if content, isUsed := files[name]; isUsed && !hasWholeCertificates(content) {
			return nil, fmt.Errorf("%s is incomplete or invalid: provide PEM-encoded certificates", name)
		}
	}
	if bytes.Contains(files["tls.key"], []byte("BEGIN ENCRYPTED")) || bytes.Contains(files["tls.key"], []byte("4,ENCRYPTED")) {
		return nil, errors.New("tls.key has a passphrase: remove it with `openssl pkey`")
	}
	pair, err := tls.X509KeyPair(files["tls.crt"], files["tls.key"])
	if err != nil {
		return nil, errors.New("tls.key is not the key of tls.crt: provide both from the same renewal, in PEM")
	}
	set := &credentialSet{ca: files["ca.crt"]}
	set.certificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	if content, isUsed := files["addresses"]; isUsed {
		set.addresses, err = parseAddresses(string(content))
	}
	return set, err
}

// hasWholeCertificates also detects a bundle that ends within its second certificate.
func hasWholeCertificates(content []byte) bool {
	blocks, certificates := 0, 0
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		blocks++
		if _, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates++
		}
	}
	return certificates > 0 && blocks == bytes.Count(content, []byte("-----BEGIN"))
}

func parseAddresses(content string) (addresses []string, _ error) {
	for i, line := range strings.Split(strings.TrimPrefix(content, "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); isHostPort(line) {
			addresses = append(addresses, line)
		} else if line != "" {
			return nil, fmt.Errorf("line %d of addresses is invalid: use one HOST:PORT in each line", i+1)
		}
	}
	if addresses == nil {
		return nil, errors.New("addresses is empty: use one HOST:PORT in each line")
	}
	return addresses, nil
}

// followCredentials applies renewed files until the context is done.
func (r *router) followCredentials(ctx context.Context) {
	ticker := time.NewTicker(reloadInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			r.reloadCredentials()
		}
	}
}

// reloadCredentials gives later calls a new connection if the files are renewed. It returns those in effect.
func (r *router) reloadCredentials() *credentialSet {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reloadCredentialsLocked()
	return r.credentials
}

func (r *router) reloadCredentialsLocked() {
	if r.settings.directory == nil {
		return
	}
	set := r.settings.directory.reload(r.settings.log())
	if set == r.credentials {
		return
	}
	if r.credentials = set; set.addresses != nil {
		r.addresses = set.addresses
	}
	if n := r.current.Swap(nil); n != nil {
		// The next node might be down.
		r.next = max(slices.Index(r.addresses, n.address), 0)
	}
	for _, n := range r.nodes {
		r.retire(n)
	}
}

// rejectsCertificate reports whether a node has rejected the certificate of the client. Only renewed files can correct that.
func (r *router) rejectsCertificate(used route, e *Error) bool {
	return e.Code == ErrUnauthenticated && used.node != nil && used.credentials != nil && r.controller == nil
}
