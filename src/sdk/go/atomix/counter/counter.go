// Package counter has the counter of the package atomix.
package counter

import (
	"context"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
)

// Counter is a 64-bit signed integer, initially 0. Each method with a number as its result returns the count after the call.
type Counter interface {
	primitive.Primitive
	// Get reads the count.
	Get(ctx context.Context) (int64, error)
	// Set replaces the count.
	Set(ctx context.Context, count int64) (int64, error)
	// CompareAndSet replaces the count if it is the expected one, and returns [synod.ErrConflict] otherwise.
	CompareAndSet(ctx context.Context, expected, count int64) error
	// Increment adds delta.
	Increment(ctx context.Context, delta int64) (int64, error)
	// Decrement subtracts delta.
	Decrement(ctx context.Context, delta int64) (int64, error)
}

// Get opens a counter.
func Get(ctx context.Context, client primitive.Client, name string, _ ...primitive.Option) (Counter, error) {
	i, handle, err := instance.Open(ctx, client, name, (*synod.Client).Counter)
	if err != nil {
		return nil, err
	}
	return &counter{i, handle}, nil
}

type counter struct {
	*instance.Instance
	handle *synod.Counter
}

func (c *counter) Get(ctx context.Context) (int64, error) { return c.handle.Get(ctx) }

func (c *counter) Set(ctx context.Context, count int64) (int64, error) {
	if _, err := c.handle.Set(ctx, count); err != nil {
		return 0, err
	}
	return count, nil
}

func (c *counter) CompareAndSet(ctx context.Context, expected, count int64) error {
	return c.handle.CompareAndSet(ctx, expected, count)
}

func (c *counter) Increment(ctx context.Context, delta int64) (int64, error) {
	return c.handle.Increment(ctx, delta)
}

func (c *counter) Decrement(ctx context.Context, delta int64) (int64, error) {
	return c.handle.Decrement(ctx, delta)
}
