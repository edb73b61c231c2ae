package synod

import (
	"cmp"
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/valuepb"
)

// Versioned is a value with its version. The version is 0 if there is no value.
type Versioned[V any] struct {
	Value   V
	Version uint64
}

type wireVersioned interface {
	GetValue() []byte
	GetVersion() uint64
}

func versioned[V any](o *operation, codec Codec[V], wire wireVersioned) Versioned[V] {
	if wire.GetVersion() == 0 {
		return Versioned[V]{}
	}
	return Versioned[V]{decode(o, codec, wire.GetValue()), wire.GetVersion()}
}

// Value is one value with a version.
type Value[V any] struct {
	handle
	codec Codec[V]
}

// Value returns the value with a name, as bytes.
func (c *Client) Value(name string) *Value[[]byte] { return ValueOf(c, name, Bytes) }

// ValueOf returns the value with a name, as the type of a codec.
func ValueOf[V any](c *Client, name string, codec Codec[V]) *Value[V] {
	return &Value[V]{c.handle(typespb.Kind_KIND_VALUE, "value.v1.Value", name), codec}
}

// Get returns the value, or [ErrNotFound].
func (v *Value[V]) Get(ctx context.Context) (Versioned[V], error) {
	o := v.plain(ctx)
	return result(o, versioned(o, v.codec, read[valuepb.GetResponse](o, "Get", &valuepb.GetRequest{Primitive: o.ref})))
}

// Set sets the value, and returns its version. Options: [TTL], [IfVersion].
func (v *Value[V]) Set(ctx context.Context, value V, options ...Option) (uint64, error) {
	o := v.beginWrite(ctx, options, optTTL|optIfVersion)
	if o.mustBeAbsent() {
		defer o.conflictIfExists()
		return v.insert(o, value)
	}
	if o.version == nil {
		request := &valuepb.SetRequest{Primitive: o.ref, Value: encode(o, v.codec, value), TtlMs: o.ttl}
		return result(o, write[valuepb.SetResponse](o, "Set", request).Version)
	}
	version, err := v.update(o, value)
	if o.err != nil && o.err.Code == ErrNotFound {
		o.err.Code = ErrConflict
	}
	return version, err
}

// Insert sets a value that does not exist, or returns [ErrAlreadyExists]. Options: [TTL].
func (v *Value[V]) Insert(ctx context.Context, value V, options ...Option) (uint64, error) {
	return v.insert(v.beginWrite(ctx, options, optTTL), value)
}

func (v *Value[V]) insert(o *operation, value V) (uint64, error) {
	request := &valuepb.InsertRequest{Primitive: o.ref, Value: encode(o, v.codec, value), TtlMs: o.ttl}
	return result(o, write[valuepb.InsertResponse](o, "Insert", request).Version)
}

// Update sets a value that exists, or returns [ErrNotFound]. Options: [TTL], [IfVersion].
func (v *Value[V]) Update(ctx context.Context, value V, options ...Option) (uint64, error) {
	return v.update(v.beginWrite(ctx, options, optTTL|optIfVersion), value)
}

func (v *Value[V]) update(o *operation, value V) (uint64, error) {
	request := &valuepb.UpdateRequest{
		Primitive: o.ref, Value: encode(o, v.codec, value), TtlMs: o.ttl, ExpectedVersion: o.existingVersion(),
	}
	return result(o, write[valuepb.UpdateResponse](o, "Update", request).Version)
}

// Remove removes the value and returns it, or [ErrNotFound]. Options: [IfVersion].
func (v *Value[V]) Remove(ctx context.Context, options ...Option) (Versioned[V], error) {
	o := v.beginWrite(ctx, options, optIfVersion)
	request := &valuepb.DeleteRequest{Primitive: o.ref, ExpectedVersion: o.existingVersion()}
	return result(o, versioned(o, v.codec, write[valuepb.DeleteResponse](o, "Delete", request).Previous))
}

// ValueEvent is a change of a value: [Inserted], [Updated], [Removed] or [Expired].
type ValueEvent[V any] struct {
	Change Change
	// Versioned is the value after the change, and zero after a removal.
	Versioned[V]
	Previous Versioned[V]
}

// Watch delivers the changes from now on. Options: [After].
func (v *Value[V]) Watch(ctx context.Context, options ...Option) (*Watcher[ValueEvent[V]], error) {
	o := v.begin(ctx, options, optAfter)
	return watch(o, func(event *commandpb.Event) ValueEvent[V] {
		e, change := event.GetValue(), Updated
		if e.GetCreated() != nil {
			change = Inserted
		} else if e.GetDeleted() != nil {
			change = removal(Removed, e.GetDeleted().Expired, false)
		}
		current := cmp.Or(e.GetCreated().GetValue(), e.GetUpdated().GetValue())
		previous := cmp.Or(e.GetUpdated().GetPrevious(), e.GetDeleted().GetValue())
		return ValueEvent[V]{change, versioned(o, v.codec, current), versioned(o, v.codec, previous)}
	})
}
