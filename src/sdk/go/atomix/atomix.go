// Package atomix runs programs that were written after the README of the Atomix Go SDK on Synod. They replace the start of
// their imports, "github.com/atomix/go-sdk/pkg/atomix", with the path of this package. New programs use the package synod.
//
// Each primitive is the Synod primitive of the same name. Errors are those of the package synod: test them with errors.Is
// and a code such as [synod.ErrNotFound] or [synod.ErrConflict].
//
// The functions of this package share one client, which finds its group as [synod.Connect] does.
package atomix

import (
	"context"
	"sync"

	"github.com/synod-dev/synod/src/sdk/go/atomix/counter"
	"github.com/synod-dev/synod/src/sdk/go/atomix/election"
	"github.com/synod-dev/synod/src/sdk/go/atomix/lock"
	_map "github.com/synod-dev/synod/src/sdk/go/atomix/map"
	"github.com/synod-dev/synod/src/sdk/go/atomix/primitive"
	"github.com/synod-dev/synod/src/sdk/go/atomix/set"
	"github.com/synod-dev/synod/src/sdk/go/atomix/value"
)

var shared = sync.OnceValue(func() *Client { return NewClient() })

// GetCounter opens a counter with the shared client.
func GetCounter(ctx context.Context, name string, options ...primitive.Option) (counter.Counter, error) {
	return shared().GetCounter(ctx, name, options...)
}

// GetElection opens an election with the shared client. Options: [primitive.WithSessionID].
func GetElection(ctx context.Context, name string, options ...primitive.Option) (election.Election, error) {
	return shared().GetElection(ctx, name, options...)
}

// GetLock opens a lock with the shared client.
func GetLock(ctx context.Context, name string, options ...primitive.Option) (lock.Lock, error) {
	return shared().GetLock(ctx, name, options...)
}

// GetMap opens a map with the shared client. For another client, use [_map.Get].
func GetMap[K, V any](ctx context.Context, name string, options ...primitive.Option) (_map.Map[K, V], error) {
	return _map.Get[K, V](ctx, shared(), name, options...)
}

// GetSet opens a set with the shared client. For another client, use [set.Get].
func GetSet[E any](ctx context.Context, name string, options ...primitive.Option) (set.Set[E], error) {
	return set.Get[E](ctx, shared(), name, options...)
}

// GetValue opens a value with the shared client. For another client, use [value.Get].
func GetValue[V any](ctx context.Context, name string, options ...primitive.Option) (value.Value[V], error) {
	return value.Get[V](ctx, shared(), name, options...)
}
