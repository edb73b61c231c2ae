package waymaker

import (
	"context"
	"encoding/json"
	"errors"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

type mode int

const (
	get mode = iota
	create
	getOrCreate
)

// definition is the configuration of a named store.
type definition interface {
	// name returns the prefix of the kind of store, and the name that the program uses.
	name() (prefix, name string)
	// configure creates the primitive.
	configure(ctx context.Context, c *synod.Client, primitive string) error
	// primitive returns its handle.
	primitive(c *synod.Client, primitive string) primitive
}

type primitive interface {
	Exists(context.Context) (bool, error)
	Delete(context.Context) error
}

// open returns the stored configuration and the name of its primitive. The catalog decides between concurrent creations.
// Whoever finds an entry without a primitive completes the creation.
func open[D definition](ctx context.Context, c *Client, mode mode, wanted D) (stored D, key string, err error) {
	prefix, name := wanted.name()
	if key = prefix + "." + name; name == "" {
		return stored, key, errorf(synod.ErrInvalid, "the name is empty")
	}
	text, err := json.Marshal(wanted)
	if err != nil {
		return stored, key, errorf(synod.ErrInvalid, "invalid configuration of %q: %v", name, err)
	}
	entry, err := c.catalog.Get(ctx, key)
	inserted := false
	if errors.Is(err, synod.ErrNotFound) && mode != get {
		entry.Value = string(text)
		entry.Version, err = c.catalog.Insert(ctx, key, entry.Value)
		if inserted = err == nil; errors.Is(err, synod.ErrAlreadyExists) {
			entry, err = c.catalog.Get(ctx, key)
		}
	}
	switch {
	case errors.Is(err, synod.ErrNotFound):
		return stored, key, errorf(synod.ErrNotFound, "%s %q not found: create it first", prefix, name)
	case err != nil:
		return stored, key, wrap(err)
	case mode == create && entry.Value != string(text):
		return stored, key, errorf(synod.ErrAlreadyExists, "%s %q exists with another configuration: %s", prefix, name, entry.Value)
	}
	if err := json.Unmarshal([]byte(entry.Value), &stored); err != nil {
		return stored, key, errorf(synod.ErrCorrupt, "invalid entry %q in map %q: %v", key, c.catalog.Name(), err)
	}
	exists := false
	if !inserted {
		exists, err = stored.primitive(c.synod, key).Exists(ctx)
	}
	if err == nil && !exists {
		err = stored.configure(ctx, c.synod, key)
	}
	if errors.Is(err, synod.ErrInvalid) || errors.Is(err, synod.ErrForbidden) && inserted {
		// A rejected configuration must not keep the name. If this fails, the next attempt removes it.
		_, _ = c.catalog.Remove(ctx, key, synod.IfVersion(entry.Version))
	}
	return stored, key, wrap(err)
}

// opened is open for a constructor of handles.
func opened[D definition, H any](ctx context.Context, c *Client, mode mode, wanted D, handle func(D, string) *H) (*H, error) {
	stored, key, err := open(ctx, c, mode, wanted)
	if err != nil {
		return nil, err
	}
	return handle(stored, key), nil
}

// remove deletes a store with its data. It succeeds if there is none.
func remove[D definition](ctx context.Context, c *Client, named D) error {
	stored, key, err := open(ctx, c, get, named)
	if err == nil {
		err = stored.primitive(c.synod, key).Delete(ctx)
	}
	if err == nil {
		_, err = c.catalog.Remove(ctx, key)
	}
	return ignore(synod.ErrNotFound, err)
}
