package atomix

import (
	"context"
	"net"
	"strconv"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/counter"
	"github.com/synod-dev/synod/src/sdk/go/atomix/election"
	"github.com/synod-dev/synod/src/sdk/go/atomix/lock"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Option is a setting for [NewClient]. All options of [synod.Connect] apply.
type Option = synod.ConnectOption

// WithBrokerPort connects to the Synod node with this client port on 127.0.0.1. For other hosts, use [synod.WithAddresses].
func WithBrokerPort(port int) Option {
	return synod.WithAddresses(net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
}

// Client is a connection to a Synod group. It is safe for concurrent use.
type Client struct {
	synod *synod.Client
	err   error
}

// NewClient returns a client that connects when it opens its first primitive. That call also reports invalid options.
func NewClient(options ...Option) *Client {
	client, err := synod.New(options...)
	return &Client{client, err}
}

// Synod returns the client that this one uses, or the error of an invalid option.
func (c *Client) Synod() (*synod.Client, error) { return c.synod, c.err }

// GetCounter opens a counter.
func (c *Client) GetCounter(ctx context.Context, name string, options ...primitive.Option) (counter.Counter, error) {
	return counter.Get(ctx, c, name, options...)
}

// GetElection opens an election. Options: [primitive.WithSessionID].
func (c *Client) GetElection(ctx context.Context, name string, options ...primitive.Option) (election.Election, error) {
	return election.Get(ctx, c, name, options...)
}

// GetLock opens a lock.
func (c *Client) GetLock(ctx context.Context, name string, options ...primitive.Option) (lock.Lock, error) {
	return lock.Get(ctx, c, name, options...)
}

// Close releases the locks of the client, leaves its elections, ends its watches, and disconnects.
func (c *Client) Close() error {
	if c.err != nil {
		return nil
	}
	return c.synod.Close()
}
