package waymaker

import (
	"context"
	"math/rand/v2"
	"slices"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// Client is a connection to a Synod group. It is safe for concurrent use.
type Client struct {
	synod   *synod.Client
	catalog *synod.Map[string]
}

// Connect connects to a node at "host:port". In a pod with a token for Synod, it gets the CA certificate and its grant
// from the operator.
func Connect(ctx context.Context, address string, options ...synod.ConnectOption) (*Client, error) {
	return ConnectMulti(ctx, []string{address}, options...)
}

// ConnectMulti is like Connect for several nodes. Clients spread over them, and each uses the next one after a failure.
func ConnectMulti(ctx context.Context, addresses []string, options ...synod.ConnectOption) (*Client, error) {
	if len(addresses) > 0 {
		start := rand.N(len(addresses))
		addresses = slices.Concat(addresses[start:], addresses[:start])
	}
	client, err := synod.Connect(ctx, append([]synod.ConnectOption{synod.WithAddresses(addresses...)}, options...)...)
	if err != nil {
		return nil, wrap(err)
	}
	return &Client{client, synod.MapOf(client, "waymaker.catalog", synod.Text)}, nil
}

// Synod returns the client that this one uses.
func (c *Client) Synod() *synod.Client { return c.synod }

// Close ends the connection. Locks stay held until their leases end.
func (c *Client) Close() error { return c.synod.Close() }
