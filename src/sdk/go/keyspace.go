package synod

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/etcdpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/grouppb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/keyspacepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Keyspace has ordered keys with their history, as in etcd. Each write has a revision. Keys can have any bytes.
type Keyspace[V any] struct {
	handle
	codec Codec[V]
}

// KeyspaceConfig has the options of a keyspace.
type KeyspaceConfig struct {
	// History is the number of versions of each key that remain after a compaction: up to 64. Defaults to 1.
	History uint32
	// MaxAge compacts a revision this long after it was replaced. With 0, only clients compact.
	MaxAge time.Duration
}

// KeyValue is one version of a key.
type KeyValue[V any] struct {
	Key   string
	Value V
	// Revision is that of the write. [IfVersion] refers to it.
	Revision       int64
	CreateRevision int64
	// Writes counts the writes since the key was created. It is 0 for a deletion, and if there is no key.
	Writes int64
	// Lease is the ID of the lease to which the key is attached, or 0.
	Lease int64
}

// Keyspace returns the keyspace with a name, whose values are bytes.
func (c *Client) Keyspace(name string) *Keyspace[[]byte] { return KeyspaceOf(c, name, Bytes) }

// KeyspaceOf returns the keyspace with a name, whose values have the type of a codec.
func KeyspaceOf[V any](c *Client, name string, codec Codec[V]) *Keyspace[V] {
	return &Keyspace[V]{c.handle(typespb.Kind_KIND_KEYSPACE, "keyspace.v1.Keyspace", name), codec}
}

// Configure creates the keyspace, or replaces its options.
func (k *Keyspace[V]) Configure(ctx context.Context, config KeyspaceConfig) error {
	o := k.plain(ctx)
	options := &keyspacepb.Options{History: config.History, MaxAgeMs: o.millis("MaxAge", config.MaxAge)}
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Keyspace{Keyspace: options}})
}

// Config returns the options of the keyspace.
func (k *Keyspace[V]) Config(ctx context.Context) (KeyspaceConfig, error) {
	options, err := k.options(ctx)
	return KeyspaceConfig{options.GetKeyspace().GetHistory(), duration(options.GetKeyspace().GetMaxAgeMs())}, err
}

func (k *Keyspace[V]) keyValue(o *operation, kv *etcdpb.KeyValue) KeyValue[V] {
	converted := KeyValue[V]{
		Key: string(kv.GetKey()), Revision: kv.GetModRevision(), CreateRevision: kv.GetCreateRevision(),
		Writes: kv.GetVersion(), Lease: kv.GetLease(),
	}
	if converted.Writes > 0 {
		o.decoding = converted.Key
		converted.Value = decode(o, k.codec, kv.Value)
	}
	return converted
}

// optKeys select keys of a keyspace. Several of them select the keys that match all.
const optKeys = optKey | optPrefix | optFrom | optBefore

// keyRange returns the selected keys as etcd writes a range. An end of one zero byte is no end.
func (o *operation) keyRange() (start, end []byte) {
	from, before := max(o.from, orZero(o.prefix), orZero(o.key), "\x00"), o.before
	narrow := func(limit string) {
		if before == nil || limit < *before {
			before = &limit
		}
	}
	if o.key != nil {
		narrow(*o.key + "\x00")
	}
	for prefix := []byte(orZero(o.prefix)); len(prefix) > 0; prefix = prefix[:len(prefix)-1] {
		if prefix[len(prefix)-1]++; last(prefix) != 0 {
			narrow(string(prefix))
			break
		}
	}
	switch {
	case before == nil:
		return []byte(from), []byte{0}
	case *before <= from:
		return []byte{1}, []byte{1}
	}
	return []byte(from), []byte(*before)
}

func (o *operation) readRange(request *etcdpb.RangeRequest) *keyspacepb.RangeResponse {
	return read[keyspacepb.RangeResponse](o, "Range", &keyspacepb.RangeRequest{Primitive: o.ref, Range: request})
}

// Get returns a key, or [ErrNotFound]. Options: [AtRevision].
func (k *Keyspace[V]) Get(ctx context.Context, key string, options ...Option) (KeyValue[V], error) {
	o := k.begin(ctx, options, optRevision)
	found := first(o.readRange(&etcdpb.RangeRequest{Key: []byte(key), Revision: o.revision}).Kvs)
	if o.err == nil && found == nil {
		o.err = errorf(ErrNotFound, "key %q not found in keyspace %q", key, k.Name())
	}
	return result(o, k.keyValue(o, found))
}

// Range lists keys in order, all at the same revision.
//
// Options: [Prefix], [From], [Before], [Limit], [AtRevision], and for up to 100,000 keys [Reverse].
func (k *Keyspace[V]) Range(ctx context.Context, options ...Option) iter.Seq2[KeyValue[V], error] {
	o := k.begin(ctx, options, optRange|optRevision|optReverse)
	return listing(o, o.rangeSource(false), k.keyValue)
}

// Keys is like Range without the values.
func (k *Keyspace[V]) Keys(ctx context.Context, options ...Option) iter.Seq2[string, error] {
	o := k.begin(ctx, options, optRange|optRevision|optReverse)
	return listing(o, o.rangeSource(true), func(_ *operation, kv *etcdpb.KeyValue) string { return string(kv.Key) })
}

func (o *operation) rangeSource(keysOnly bool) func(*operation) iter.Seq2[*etcdpb.KeyValue, error] {
	type position struct {
		key      []byte
		revision int64
	}
	start, end := o.keyRange()
	page := func(o *operation, at position) ([]*etcdpb.KeyValue, position, bool) {
		request := &etcdpb.RangeRequest{Key: at.key, RangeEnd: end, Revision: at.revision, Limit: int64(o.limit), KeysOnly: keysOnly}
		if o.has(optReverse) {
			request.SortOrder = etcdpb.RangeRequest_DESCEND
		}
		response := o.readRange(request)
		return response.Kvs, position{response.NextKey, cmp.Or(at.revision, response.Revision)}, len(response.NextKey) > 0
	}
	return paged(position{start, o.revision}, page)
}

// Count returns the number of keys. Options: [Prefix], [From], [Before], [AtRevision].
func (k *Keyspace[V]) Count(ctx context.Context, options ...Option) (int, error) {
	o, count := k.begin(ctx, options, optKeys|optRevision), 0
	request := &etcdpb.RangeRequest{CountOnly: true, Revision: o.revision}
	for request.Key, request.RangeEnd = o.keyRange(); len(request.Key) > 0; {
		response := o.readRange(request)
		count += int(response.Count)
		request.Key, request.Revision = response.NextKey, cmp.Or(request.Revision, response.Revision)
	}
	return result(o, count)
}

// Revision returns the current revision.
func (k *Keyspace[V]) Revision(ctx context.Context) (int64, error) {
	o := k.plain(ctx)
	return result(o, o.readRange(&etcdpb.RangeRequest{Key: []byte{0}, CountOnly: true}).Revision)
}

// Put sets a key, and returns the revision. Options: [AttachTo], [IfVersion] with the revision of the key.
func (k *Keyspace[V]) Put(ctx context.Context, key string, value V, options ...Option) (int64, error) {
	o := k.beginWrite(ctx, options, optAttachTo|optIfVersion)
	return result(o, o.writeKey(key, putOp(key, encode(o, k.codec, value), o.lease)).Revision)
}

// Remove removes a key, and reports whether it existed. Options: [IfVersion] with the revision of the key.
func (k *Keyspace[V]) Remove(ctx context.Context, key string, options ...Option) (bool, error) {
	o := k.beginWrite(ctx, options, optIfVersion)
	response := o.writeKey(key, deleteOp([]byte(key), nil))
	return result(o, first(response.Responses).GetResponseDeleteRange().GetDeleted() > 0)
}

// RemoveRange removes keys in one revision, and returns their number. It needs at least one of the options [Prefix],
// [From] and [Before]. An empty Prefix or From does not count.
func (k *Keyspace[V]) RemoveRange(ctx context.Context, options ...Option) (int, error) {
	o := k.beginWrite(ctx, options, optKeys)
	return o.removeKeys(o.deleteRangeOp())
}

// Clear removes all keys in one revision, and returns their number. Their history stays.
func (k *Keyspace[V]) Clear(ctx context.Context, options ...Option) (int, error) {
	return k.beginWrite(ctx, options, 0).removeKeys(deleteOp([]byte{0}, []byte{0}))
}

func (o *operation) removeKeys(op *etcdpb.RequestOp) (int, error) {
	response := o.transact(&etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{op}})
	return result(o, int(first(response.Responses).GetResponseDeleteRange().GetDeleted()))
}

// writeKey executes one operation under the version condition.
func (o *operation) writeKey(key string, op *etcdpb.RequestOp) *keyspacepb.TransactResponse {
	request := &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{op}}
	if o.version != nil {
		request.Compare = []*etcdpb.Compare{RevisionIs(key, Equal, int64(*o.version)).wire}
		request.Failure = []*etcdpb.RequestOp{rangeOp(&etcdpb.RangeRequest{Key: []byte(key), KeysOnly: true})}
	}
	response := o.transact(request)
	if o.err == nil && !response.Succeeded {
		actual := first(first(response.Responses).GetResponseRange().GetKvs()).GetModRevision()
		o.err = errorf(ErrConflict, "key %q has the revision %d, not %d", key, actual, *o.version)
		return &keyspacepb.TransactResponse{}
	}
	return response
}

// History lists the versions of a key that the keyspace still has, the newest first. Options: [Limit].
func (k *Keyspace[V]) History(ctx context.Context, key string, options ...Option) iter.Seq2[KeyValue[V], error] {
	page := func(o *operation, before int64) ([]*etcdpb.KeyValue, int64, bool) {
		request := &keyspacepb.HistoryRequest{Primitive: o.ref, Key: []byte(key), BeforeRevision: before}
		response := read[keyspacepb.HistoryResponse](o, "History", request)
		return response.Versions, last(response.Versions).GetModRevision(), response.More
	}
	return listing(k.begin(ctx, options, optLimit), paged(0, page), k.keyValue)
}

// Compact forgets the revisions before this one.
func (k *Keyspace[V]) Compact(ctx context.Context, revision int64) error {
	o := k.plain(ctx)
	write[keyspacepb.CompactResponse](o, "Compact", &keyspacepb.CompactRequest{Primitive: o.ref, Revision: revision})
	return o.failure()
}

// KeyspaceEvent has all changes of one revision.
type KeyspaceEvent[V any] struct {
	Revision int64
	Changes  []KeyChange[V]
}

// KeyChange is the change of one key: [Inserted], [Updated] or [Removed].
type KeyChange[V any] struct {
	Change Change
	// KeyValue has only the key and the revision after a removal.
	KeyValue[V]
	Previous KeyValue[V]
}

// Watch delivers the revisions from now on, in order. It ends with [ErrCompacted] if changes are no longer known, or
// the keyspace was deleted. To continue after a restart, pass its cursor to [After]: unlike a revision, a cursor tells the
// keyspace from a later one of the same name. Options: [Key], [Prefix], [From], [Before], [After], [AfterRevision].
func (k *Keyspace[V]) Watch(ctx context.Context, options ...Option) (*Subscription[KeyspaceEvent[V]], error) {
	o := k.begin(ctx, options, optKeys|optAfter|optAfterRevision)
	return typed[KeyspaceEvent[V]](o.followRevisions(func(r *keyspacepb.Revision) any { return k.event(o, r) }))
}

func (o *operation) followRevisions(event func(*keyspacepb.Revision) any) (*subscription, error) {
	request := o.followRequest()
	if o.err != nil {
		return nil, o.err
	}
	s := subscribe(o)
	f := o.feed("Follow", func() proto.Message { return proto.Clone(request) })
	f.endless, s.stale = true, f.stale
	s.cursor = func() Cursor {
		return Cursor(fmt.Sprintf("%d@%d", request.FirstWriteIndex, request.GetAfterRevision()))
	}
	var response keyspacepb.ChangesResponse
	err := f.start(&response)
	if err != nil {
		s.Close()
		return nil, err
	}
	passed := func(revision int64) {
		request.AfterRevision, request.FirstWriteIndex = &revision, response.FirstWriteIndex
	}
	if len(response.Changes) == 0 {
		passed(response.ThroughRevision)
	} else {
		passed(response.Changes[0].Revision - 1)
	}
	go func() {
		for ; err == nil; err = f.receive(&response) {
			s.deliver(convert(response.Changes, func(r *keyspacepb.Revision) element {
				return element{decode: func() any { return event(r) }, advance: func() { passed(r.Revision) }}
			}), func() { passed(response.ThroughRevision) })
		}
		s.end(err)
	}()
	return s, nil
}

func (o *operation) followRequest() *grouppb.FollowRequest {
	request := &grouppb.FollowRequest{Primitive: o.ref}
	request.Key, request.RangeEnd = o.keyRange()
	switch {
	case o.has(optAfter) && o.has(optAfterRevision):
		o.invalid("the options After and AfterRevision exclude each other")
	case o.has(optAfterRevision):
		request.AfterRevision = new(o.revision)
	case o.has(optAfter):
		left, right, _ := strings.Cut(string(o.after), "@")
		index, badIndex := strconv.ParseUint(left, 10, 64)
		revision, badRevision := strconv.ParseUint(right, 10, 63)
		if badIndex != nil || badRevision != nil {
			o.invalid("invalid cursor %q: use the cursor of an earlier watch, such as \"12@345\"", o.after)
		}
		request.FirstWriteIndex, request.AfterRevision = index, new(int64(revision))
	}
	return request
}

func (k *Keyspace[V]) event(o *operation, revision *keyspacepb.Revision) KeyspaceEvent[V] {
	return KeyspaceEvent[V]{revision.Revision, convert(revision.Events, func(e *etcdpb.Event) KeyChange[V] {
		change := Updated
		if e.Type == etcdpb.Event_DELETE {
			change = Removed
		} else if e.Kv.GetVersion() == 1 {
			change = Inserted
		}
		return KeyChange[V]{change, k.keyValue(o, e.Kv), k.keyValue(o, e.PrevKv)}
	})}
}
