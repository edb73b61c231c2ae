package synod

import (
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/mappb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/setpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Set has distinct strings, distributed over all partitions. Keys lists them.
type Set struct{ keyed }

// Set returns the set with a name.
func (c *Client) Set(name string) *Set {
	return &Set{keyed{c.handle(typespb.Kind_KIND_SET, "set.v1.Set", name)}}
}

// Configure creates the set, or replaces its options.
func (s *Set) Configure(ctx context.Context, config TTLConfig) error {
	o := s.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Set{Set: config.wire(o)}})
}

// Config returns the options of the set.
func (s *Set) Config(ctx context.Context) (TTLConfig, error) {
	options, err := s.options(ctx)
	return TTLConfig{duration(options.GetSet().GetDefaultTtlMs())}, err
}

// Add adds an element, or replaces its TTL. It reports whether the element is new. Options: [TTL], [IfVersion].
func (s *Set) Add(ctx context.Context, element string, options ...Option) (bool, error) {
	o := s.beginVersioned(ctx, options, optTTL)
	return result(o, write[setpb.AddResponse](o, "Add", &setpb.AddRequest{Primitive: o.ref, Element: element, TtlMs: o.ttl}).Added)
}

// Remove removes an element, and reports whether it existed. Options: [IfVersion].
func (s *Set) Remove(ctx context.Context, element string, options ...Option) (bool, error) {
	o := s.beginVersioned(ctx, options, 0)
	return result(o, write[setpb.RemoveResponse](o, "Remove", &setpb.RemoveRequest{Primitive: o.ref, Element: element}).Removed)
}

// Contains reports whether an element exists.
func (s *Set) Contains(ctx context.Context, element string) (bool, error) {
	o := s.plain(ctx)
	request := &setpb.ContainsRequest{Primitive: o.ref, Element: element}
	return result(o, read[setpb.ContainsResponse](o, "Contains", request).Contains)
}

// Version returns the version of an element, or 0.
func (s *Set) Version(ctx context.Context, element string) (uint64, error) {
	return s.readVersion(ctx, element)
}

// SetEvent is a change of a set: [Present], [Synced], [Added], [Removed] or [Expired].
type SetEvent struct {
	Change  Change
	Element string
}

// Watch delivers the changes from now on. Options: [Key], [Prefix], [Initial], [After].
func (s *Set) Watch(ctx context.Context, options ...Option) (*Watcher[SetEvent], error) {
	return watchListed(s.begin(ctx, options, optWatchKeys|optInitial), func(event *commandpb.Event) SetEvent {
		e := event.GetSet()
		return SetEvent{removal(changeOf(e), e.GetRemoved().GetExpired(), false), e.GetElement()}
	}, func(entry *mappb.Entry) SetEvent {
		if entry == nil {
			return SetEvent{Change: Synced}
		}
		return SetEvent{Present, entry.Key}
	})
}
