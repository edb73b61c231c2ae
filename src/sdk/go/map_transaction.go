package synod

import (
	"cmp"
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/mappb"
)

// MapTransaction collects operations on different keys of a map, which Commit executes all or none. It is not safe for
// concurrent use.
type MapTransaction[V any] struct {
	m          *Map[V]
	operations []*mappb.TransactRequest_Operation
	err        *Error
}

// MapResult is the result of one operation of a transaction.
type MapResult[V any] struct {
	// Version is that of the entry after the operation, or 0 if it does not exist.
	Version uint64
	// Previous is the entry before the operation.
	Previous Versioned[V]
}

// Transaction starts a transaction. Its keys can be on any partitions.
func (m *Map[V]) Transaction() *MapTransaction[V] { return &MapTransaction[V]{m: m} }

type mapOperation = mappb.TransactRequest_Operation

func (t *MapTransaction[V]) add(options []Option, allowed flags, build func(*operation, *mapOperation)) *MapTransaction[V] {
	o, added := t.m.parse(options, allowed), &mapOperation{}
	o.ref = nil
	build(o, added)
	t.operations, t.err = append(t.operations, added), cmp.Or(t.err, o.err)
	return t
}

// Put sets an entry. Options: [TTL], [IfVersion]. With the version 0, it is Insert.
func (t *MapTransaction[V]) Put(key string, value V, options ...Option) *MapTransaction[V] {
	return t.add(options, optTTL|optIfVersion, func(o *operation, added *mapOperation) {
		if o.mustBeAbsent() {
			added.Operation = &mappb.TransactRequest_Operation_Insert{Insert: t.m.insertRequest(o, key, value)}
		} else {
			added.Operation = &mappb.TransactRequest_Operation_Put{Put: t.m.putRequest(o, key, value)}
		}
	})
}

// Insert creates an entry that must not exist. Options: [TTL].
func (t *MapTransaction[V]) Insert(key string, value V, options ...Option) *MapTransaction[V] {
	return t.add(options, optTTL, func(o *operation, added *mapOperation) {
		added.Operation = &mappb.TransactRequest_Operation_Insert{Insert: t.m.insertRequest(o, key, value)}
	})
}

// Update sets an entry that must exist. Options: [TTL], [IfVersion].
func (t *MapTransaction[V]) Update(key string, value V, options ...Option) *MapTransaction[V] {
	return t.add(options, optTTL|optIfVersion, func(o *operation, added *mapOperation) {
		added.Operation = &mappb.TransactRequest_Operation_Update{Update: t.m.updateRequest(o, key, value)}
	})
}

// Remove removes an entry that must exist. Options: [IfVersion].
func (t *MapTransaction[V]) Remove(key string, options ...Option) *MapTransaction[V] {
	return t.add(options, optIfVersion, func(o *operation, added *mapOperation) {
		request := &mappb.RemoveRequest{Key: key, ExpectedVersion: o.existingVersion()}
		added.Operation = &mappb.TransactRequest_Operation_Remove{Remove: request}
	})
}

// Check requires that a key has a version. With 0, the key must not exist.
func (t *MapTransaction[V]) Check(key string, version uint64) *MapTransaction[V] {
	return t.add(nil, 0, func(_ *operation, added *mapOperation) {
		added.Operation = &mappb.TransactRequest_Operation_Check{Check: &mappb.CheckRequest{Key: key, ExpectedVersion: version}}
	})
}

// Get reads an entry. Its result has it in Previous.
func (t *MapTransaction[V]) Get(key string) *MapTransaction[V] {
	return t.add(nil, 0, func(_ *operation, added *mapOperation) {
		added.Operation = &mappb.TransactRequest_Operation_Read{Read: &mappb.ReadRequest{Key: key}}
	})
}

// Commit returns one result for each operation. If one fails, it returns that error and changes nothing.
func (t *MapTransaction[V]) Commit(ctx context.Context, options ...Option) ([]MapResult[V], error) {
	o := t.m.beginWrite(ctx, options, 0)
	o.err = cmp.Or(t.err, o.err)
	response := write[mappb.TransactResponse](o, "Transact", &mappb.TransactRequest{Primitive: o.ref, Operations: t.operations})
	return result(o, convert(response.Results, func(r *mappb.TransactResponse_Result) MapResult[V] {
		return MapResult[V]{r.Version, versioned(o, t.m.codec, r.Previous)}
	}))
}
