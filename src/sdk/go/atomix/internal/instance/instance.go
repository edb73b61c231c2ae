// Package instance has what all primitives of the package atomix share: their options, their lifetime, and their watches.
package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// Settings are the values of the options of a primitive. The types are codecs, or nil.
type Settings struct {
	SessionID          string
	KeyType, ValueType any
}

// Apply returns the settings after some options.
func Apply[O ~func(*Settings)](options []O) (settings Settings) {
	for _, option := range options {
		option(&settings)
	}
	return settings
}

// Codec returns the codec that an option has set, or else the default for T.
func Codec[T any](option string, given any) (synod.Codec[T], error) {
	if given == nil {
		for _, plain := range []any{synod.Text, synod.Bytes} {
			if codec, ok := plain.(synod.Codec[T]); ok {
				return codec, nil
			}
		}
		return synod.JSON[T](), nil
	}
	codec, ok := given.(synod.Codec[T])
	if !ok {
		return nil, invalid("the argument of %s has another type than the primitive: use one for %v", option, reflect.TypeFor[T]())
	}
	return codec, nil
}

// EncodeKey converts a key of a map or an element of a set to the text that Synod stores.
func EncodeKey[K any](codec synod.Codec[K], key K) (string, error) {
	data, err := codec.Encode(key)
	if err != nil {
		return "", invalid("cannot encode the key or element: %v", err)
	}
	return string(data), nil
}

func invalid(format string, arguments ...any) error {
	return &synod.Error{Code: synod.ErrInvalid, Message: fmt.Sprintf(format, arguments...)}
}

// Client provides the Synod client of a primitive.
type Client interface {
	Synod() (*synod.Client, error)
}

type handle interface {
	Exists(context.Context) (bool, error)
}

// Instance is an open primitive.
type Instance struct {
	name  string
	open  context.Context
	close context.CancelFunc
}

// Open returns an instance with its handle. It reads from the group, so that it fails if the primitive is not usable.
func Open[H handle](ctx context.Context, client Client, name string, get func(*synod.Client, string) H) (i *Instance, h H, err error) {
	c, err := client.Synod()
	if err != nil {
		return nil, h, err
	}
	h = get(c, name)
	if _, err = h.Exists(ctx); err != nil {
		return nil, h, err
	}
	i = &Instance{name: name}
	i.open, i.close = context.WithCancel(context.Background())
	return i, h, nil
}

// Name returns the name of the primitive.
func (i *Instance) Name() string { return i.name }

// Close ends the contexts of UntilClose.
func (i *Instance) Close(context.Context) error {
	i.close()
	return nil
}

// Err returns an error after Close.
func (i *Instance) Err() error {
	if i.open.Err() == nil {
		return nil
	}
	return &synod.Error{Code: synod.ErrCancelled, Message: fmt.Sprintf("%q is closed: get it again", i.name)}
}

// UntilClose returns a child of a context that also ends with Close.
func (i *Instance) UntilClose(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	detach := context.AfterFunc(i.open, cancel)
	return ctx, func() {
		detach()
		cancel()
	}
}

// Watch starts a watch, and sends its events in the background. It closes the channel at the end, unless it returns an error.
func Watch[From, To any](
	ctx context.Context, i *Instance, events chan<- To,
	start func(context.Context, ...synod.Option) (*synod.Watcher[From], error), convert func(From) (To, error),
) error {
	if events == nil {
		return invalid("the channel for the events of %q is nil: create it with make", i.name)
	}
	if err := i.Err(); err != nil {
		return err
	}
	ctx, cancel := i.UntilClose(ctx)
	watcher, err := start(ctx)
	if err != nil {
		cancel()
		return err
	}
	go func() {
		defer close(events)
		defer cancel()
		for change, err := range watcher.All() {
			var event To
			if err == nil {
				event, err = convert(change)
			}
			// The channel cannot carry an error. Its end shows that changes are missing from here on.
			if err != nil {
				if ctx.Err() == nil && !errors.Is(err, synod.ErrCancelled) {
					slog.Warn("synod: watch ended", "primitive", i.name, "error", err)
				}
				return
			}
			select {
			case events <- event:
			case <-ctx.Done():
				return
			}
		}
	}()
	return nil
}
