package synod_test

import (
	"context"
	"net"
	"strings"
	"testing"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestVariableNamesAddressesUnlessThereIsAController(t *testing.T) {
	defer expect.Run(t)
	t.Setenv("SYNOD_ADDRESSES", "no address")
	expect.OK(expect.Must(synod.Connect(t.Context())).Close())
	t.Setenv("SYNOD_CONTROLLER", "")
	t.Setenv("SYNOD_ADDRESSES", strings.Join([]string{group.Addresses[0], group.Addresses[0]}, ", "))
	expect.OK(expect.Must(synod.Connect(t.Context())).Close())
	t.Setenv("SYNOD_TLS_DIR", t.TempDir())
	expect.Is(expect.Err(synod.Connect(t.Context())), synod.ErrInvalid)
}

func TestConfigVariableIsReportedAsUnused(t *testing.T) {
	defer expect.Run(t)
	t.Setenv("SYNOD_CONFIG", "group.yaml")
	logs := &logs{}
	expect.OK(expect.Must(synod.Connect(t.Context(), logs.option())).Close())
	expect.Equal(logs, "")
	t.Setenv("SYNOD_CONTROLLER", "")
	hosts.Store("127.0.0.1:5679", group.Controller)
	defer hosts.Delete("127.0.0.1:5679")
	expect.OK(expect.Must(synod.Connect(t.Context(), logs.option())).Close())
	expect.True(logs.has("SYNOD_ADDRESSES"), logs)
}

func TestAddressWithoutPortHasTheDefault(t *testing.T) {
	defer expect.Run(t)
	t.Parallel()
	for address, want := range map[string]string{"a": "a:5678", "::1": "[::1]:5678", "[::1]": "[::1]:5678", "[::1]:7": "[::1]:7"} {
		dialed := make(chan string, 100)
		client := expect.Must(synod.Connect(t.Context(), synod.WithAddresses(address), synod.WithDialer(
			func(ctx context.Context, address string) (net.Conn, error) {
				dialed <- address
				return new(net.Dialer).DialContext(ctx, "tcp", group.Addresses[0])
			},
		)))
		expect.OK(client.Close())
		expect.Equal(<-dialed, want)
	}
}
