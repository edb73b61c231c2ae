// Package primitive has the types and options that all primitives of the package atomix share.
package primitive

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/atomix/internal/instance"
)

// Primitive is one instance of a primitive. It is safe for concurrent use.
//
// A method Watch returns when the watch has started, and sends the changes after that to its channel. It closes the channel
// when its context is done, the instance is closed, or it cannot deliver a change. It logs the last case.
type Primitive interface {
	// Name returns the name of the primitive.
	Name() string
	// Close ends the watches of this instance, releases its lock, and withdraws its candidate. The data stays.
	Close(ctx context.Context) error
}

// Client is a client of the package atomix.
type Client = instance.Client

// Timestamp is the version of a value. It grows with each write, and is not a time. 0 means that there is no value.
type Timestamp uint64

// Option is a setting for opening a primitive.
type Option func(*instance.Settings)

// WithSessionID names the candidate of an election, and the holder of a lock. The candidate defaults to a random ID.
func WithSessionID(id string) Option { return func(s *instance.Settings) { s.SessionID = id } }
