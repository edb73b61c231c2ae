// Package synodtest runs a Synod group for tests, without Kubernetes.
//
// It starts `synod dev` on free ports. The program is the one in the variable SYNOD, or else synod on the PATH.
package synodtest

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// DefaultManifest describes the group that runs if there is no other: 3 partitions with 1 replica.
const DefaultManifest = `apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: test}
spec: {partitions: 3, replicas: 1}
`

// timeout limits the start and the stop.
const timeout = 2 * time.Minute

// Group is a running `synod dev`.
type Group struct {
	// Controller is the address for [synod.WithController] and SYNOD_CONTROLLER.
	Controller string
	// Addresses are those of the nodes of the first group, for [synod.WithAddresses].
	Addresses []string

	name      string // "namespace/name"
	directory string
	command   *exec.Cmd
	exited    chan struct{}
	stop      sync.Once
}

// New starts a group that ends with the test. See [Start] for the manifests.
func New(t testing.TB, manifests ...string) *Group {
	t.Helper()
	g, err := Start(t.Context(), manifests...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})
	return g
}

// Start starts a group and waits until it is ready. Use it in TestMain, to share one group between tests. The manifests
// are YAML texts with PartitionGroups and Primitives, and replace [DefaultManifest].
func Start(ctx context.Context, manifests ...string) (*Group, error) {
	directory, err := os.MkdirTemp("", "synodtest-")
	if err != nil {
		return nil, err
	}
	g := &Group{directory: directory, exited: make(chan struct{})}
	if err := g.start(ctx, cmp.Or(strings.Join(manifests, "\n---\n"), DefaultManifest)); err != nil {
		log, _ := os.ReadFile(filepath.Join(directory, "log"))
		return nil, errors.Join(fmt.Errorf("synodtest: %w\n%s", err, log), g.Close())
	}
	return g, nil
}

func (g *Group) start(ctx context.Context, manifest string) error {
	file := filepath.Join(g.directory, "group.yaml")
	if err := os.WriteFile(file, []byte(manifest), 0o600); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(g.directory, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	program := cmp.Or(os.Getenv("SYNOD"), "synod")
	command := exec.Command(program, "dev", "--ports", "auto", "--until-stdin-closes", "--data-dir", filepath.Join(g.directory, "data"), file)
	command.Stderr, command.SysProcAttr = log, endWithParent()
	// The command keeps the pipe open, and the system closes it however this process ends.
	if _, err := command.StdinPipe(); err != nil {
		return err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return fmt.Errorf("cannot start %q: set SYNOD to the program, or put it on the PATH: %w", program, err)
	}
	g.command = command
	ready := make(chan struct{})
	go func() {
		defer close(g.exited)
		if g.readSummary(output) {
			close(ready)
		}
		_, _ = io.Copy(io.Discard, output)
		_ = command.Wait()
	}()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case <-ready:
		return nil
	case <-g.exited:
		return fmt.Errorf("synod dev has ended: %v", command.ProcessState)
	case <-ctx.Done():
		return fmt.Errorf("synod dev is not ready: %w", ctx.Err())
	}
}

// readSummary reads the addresses that synod dev prints when it is ready.
func (g *Group) readSummary(output io.Reader) bool {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		switch words := strings.Fields(strings.ReplaceAll(lines.Text(), ",", " ")); {
		case len(words) < 2:
		case words[0] == "group" && g.name == "":
			g.name = strings.TrimSuffix(words[1], ":")
		case words[0] == "nodes" && g.Addresses == nil:
			g.Addresses = words[1:]
		case words[0] == "controller":
			g.Controller = words[1]
			return true
		}
	}
	return false
}

// Client returns a client that is closed with the test. It has an application of its own, so tests that share a group
// do not see each other's primitives. Pass [synod.WithApplication] to share them.
func (g *Group) Client(t testing.TB, options ...synod.ConnectOption) *synod.Client {
	t.Helper()
	defaults := []synod.ConnectOption{
		synod.WithController(g.Controller), synod.WithGroup(g.name), synod.WithApplication("test-" + strings.ToLower(rand.Text())),
	}
	client, err := synod.Connect(t.Context(), append(defaults, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// Close stops the group, and removes its data.
func (g *Group) Close() (err error) {
	g.stop.Do(func() {
		if g.command != nil {
			_ = g.command.Process.Signal(os.Interrupt) // It fails if the process has ended.
			select {
			case <-g.exited:
			case <-time.After(timeout):
				err = errors.Join(errors.New("synodtest: synod dev did not stop"), g.command.Process.Kill())
			}
		}
		err = errors.Join(err, os.RemoveAll(g.directory))
	})
	return err
}
