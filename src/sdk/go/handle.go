package synod

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// handle has the methods of all types.
type handle struct {
	// owner might not be connected yet. Each operation has the client that is.
	owner     *Client
	kind      typespb.Kind
	service   string
	reference *primitivepb.PrimitiveReference
}

func (c *Client) handle(kind typespb.Kind, service, name string) handle {
	return handle{c, kind, "/synod." + service + "/", c.reference(name)}
}

func (h *handle) base() *handle { return h }

// Existing returns a copy of a handle whose calls return [ErrNotFound] if the primitive does not exist. By default, the
// first write creates a primitive, and reads treat a missing one as empty.
func Existing[H any, P interface {
	*H
	base() *handle
}](primitive P) P {
	existing := P(new(*primitive))
	h := existing.base()
	h.reference = proto.CloneOf(h.reference)
	h.reference.Existing = true
	return existing
}

// Name returns the name of the primitive.
func (h *handle) Name() string { return h.reference.Name }

// Create makes the primitive exist until it is deleted, also without data. It reports whether the primitive is new.
// With [IfFence], all partitions of the primitive reject older tokens afterwards.
func (h *handle) Create(ctx context.Context, options ...Option) (bool, error) {
	o := h.beginWrite(ctx, options, 0)
	return result(o, o.configure(nil))
}

// Exists reports whether the primitive exists.
func (h *handle) Exists(ctx context.Context) (bool, error) {
	_, err := h.options(ctx)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Delete deletes the primitive with all its data and options. It succeeds if the primitive does not exist.
func (h *handle) Delete(ctx context.Context) error {
	o := h.plain(ctx)
	write[grouppb.DeleteResponse](o, groupService+"Delete", o.whole())
	return o.failure()
}

func (o *operation) whole() *grouppb.WholeRequest {
	return &grouppb.WholeRequest{Primitive: o.ref, Kind: o.kind}
}

func (o *operation) configure(options *commandpb.Options) (created bool) {
	request := &grouppb.ConfigureRequest{Primitive: o.ref, Kind: o.kind, Options: options}
	return write[grouppb.ConfigureResponse](o, groupService+"Configure", request).Created
}

// setOptions replaces the options of the primitive.
func (o *operation) setOptions(options *commandpb.Options) error {
	o.configure(options)
	return o.failure()
}

func (h *handle) options(ctx context.Context) (*commandpb.Options, error) {
	o := h.plain(ctx)
	return result(o, read[grouppb.GetOptionsResponse](o, groupService+"GetOptions", o.whole()).Options)
}

func (h *handle) readVersion(ctx context.Context, key string) (uint64, error) {
	o := h.plain(ctx)
	request := &primitivepb.VersionRequest{Primitive: o.ref, Key: key}
	return result(o, read[primitivepb.VersionResponse](o, "Version", request).Version)
}

// expiring has the methods of types whose data expires as a whole.
type expiring struct{ handle }

// Expire removes all data after a time, or with 0 at once. The options stay.
func (e *expiring) Expire(ctx context.Context, ttl time.Duration, options ...Option) error {
	o := e.beginWrite(ctx, options, 0)
	request := &primitivepb.ExpireRequest{Primitive: o.ref, TtlMs: new(o.millis("the TTL", ttl))}
	write[primitivepb.ExpireResponse](o, "Expire", request)
	return o.failure()
}

// Persist cancels the expiry.
func (e *expiring) Persist(ctx context.Context, options ...Option) error {
	o := e.beginWrite(ctx, options, 0)
	write[primitivepb.ExpireResponse](o, "Expire", &primitivepb.ExpireRequest{Primitive: o.ref})
	return o.failure()
}

// TTLConfig has the options of a counter or set.
type TTLConfig struct {
	// DefaultTTL applies to an element without a TTL, or to a counter that changes from 0. 0 means no expiry.
	DefaultTTL time.Duration
}

func (c TTLConfig) wire(o *operation) *primitivepb.TtlOptions {
	return &primitivepb.TtlOptions{DefaultTtlMs: o.millis("DefaultTTL", c.DefaultTTL)}
}

// CollectionConfig has the options of a multimap, list, indexed map or object store. 0 means no limit.
type CollectionConfig struct {
	// MaxLen limits the values of a list or of one key of a multimap, the entries, or the objects.
	MaxLen uint64
	// DefaultTTL applies to a new list, key, entry or object without a TTL.
	DefaultTTL time.Duration
}

func (c CollectionConfig) wire(o *operation) *primitivepb.CollectionOptions {
	return &primitivepb.CollectionOptions{MaxLen: c.MaxLen, DefaultTtlMs: o.millis("DefaultTTL", c.DefaultTTL)}
}

func collectionConfig(wire *primitivepb.CollectionOptions) CollectionConfig {
	return CollectionConfig{wire.GetMaxLen(), duration(wire.GetDefaultTtlMs())}
}
