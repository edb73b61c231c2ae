package synod_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/internal/pod"
)

// balancer exists only in the dialer of network.
const balancer = "127.0.0.1:1"

// network reaches the controller, and a node behind the balancer. Other connections wait for the gate.
func network(controller, behind string, gate <-chan struct{}) synod.ConnectOption {
	return synod.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if address == balancer {
			address = behind
		} else if address != pod.DialAddress(controller) {
			select {
			case <-gate:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	})
}

func TestVariablesConnectFromOutsideTheCluster(t *testing.T) {
	defer expect.Run(t)
	c, ca := newCluster(t, time.Hour), filepath.Join(t.TempDir(), "ca.crt")
	expect.OK(errors.Join(os.RemoveAll(pod.Directory), os.WriteFile(ca, c.published.Load().pem, 0o600)))
	t.Setenv("SYNOD_CONTROLLER", "https://"+controllerHost+":5679")
	t.Setenv("SYNOD_CONTROLLER_CA", ca)
	t.Setenv("SYNOD_TOKEN_FILE", pod.TokenFile)
	t.Setenv("SYNOD_GROUP", "test")
	t.Setenv("SYNOD_ADDRESSES", balancer)
	client := expect.Must(synod.Connect(t.Context(), network(controllerHost+":5679", c.node, nil)))
	defer client.Close()
	c.expireGrants()
	expect.Equal(expect.Must(client.Counter("c").Increment(t.Context(), 1)), 1)
}

func TestVariableForAnotherGroupDoesNotFailAClientWithSlowNodes(t *testing.T) {
	defer expect.Run(t)
	newCluster(t, time.Hour)
	tried, open := context.WithCancel(t.Context())
	defer open()
	stranger := newIdentity("127.0.0.1")
	other := serve(t, func() *identity { open(); return stranger }, nil)
	t.Setenv("SYNOD_CONTROLLER", "https://"+controllerHost+":5679")
	t.Setenv("SYNOD_ADDRESSES", balancer)
	t.Setenv("SYNOD_TLS_DIR", "missing")
	client := expect.Must(synod.Connect(t.Context(), network(controllerHost+":5679", other, tried.Done())))
	defer client.Close()
	expect.Equal(expect.Must(client.Counter("c").Increment(t.Context(), 1)), 1)
}

func TestVariableNeverReplacesTheNodesOfAGroupWithoutTLS(t *testing.T) {
	defer expect.Run(t)
	t.Setenv("SYNOD_ADDRESSES", balancer)
	logs, outside := &logs{}, network(group.Controller, group.Addresses[0], nil)
	expect.Eventually(func() bool {
		_, err := synod.Connect(t.Context(), outside, logs.option(), synod.WithTimeout(time.Second))
		expect.True(err != nil && !strings.Contains(err.Error(), "TLS"), err)
		return logs.has("does not use TLS")
	})
}
