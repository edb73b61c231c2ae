package synod

import (
	"cmp"
	"context"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/etcdpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/keyspacepb"
)

// Relation compares a stored value, on the left, with a given one.
type Relation int

// The relations of conditions.
const (
	Equal Relation = iota
	Greater
	Less
	NotEqual
)

// Condition is a comparison in the transaction of a keyspace. The numbers of a missing key are 0.
type Condition struct {
	wire *etcdpb.Compare
	err  *Error
}

func condition(key string, relation Relation, target etcdpb.Compare_CompareTarget) Condition {
	return Condition{wire: &etcdpb.Compare{Key: []byte(key), Result: etcdpb.Compare_CompareResult(relation), Target: target}}
}

// RevisionIs compares the revision of the last write of a key.
func RevisionIs(key string, relation Relation, revision int64) Condition {
	c := condition(key, relation, etcdpb.Compare_MOD)
	c.wire.TargetUnion = &etcdpb.Compare_ModRevision{ModRevision: revision}
	return c
}

// CreateRevisionIs compares the revision that has created a key.
func CreateRevisionIs(key string, relation Relation, revision int64) Condition {
	c := condition(key, relation, etcdpb.Compare_CREATE)
	c.wire.TargetUnion = &etcdpb.Compare_CreateRevision{CreateRevision: revision}
	return c
}

// WritesAre compares the number of writes since a key was created.
func WritesAre(key string, relation Relation, writes int64) Condition {
	c := condition(key, relation, etcdpb.Compare_VERSION)
	c.wire.TargetUnion = &etcdpb.Compare_Version{Version: writes}
	return c
}

// LeaseIs compares the ID of the lease of a key.
func LeaseIs(key string, relation Relation, lease int64) Condition {
	c := condition(key, relation, etcdpb.Compare_LEASE)
	c.wire.TargetUnion = &etcdpb.Compare_Lease{Lease: lease}
	return c
}

// ValueIs compares the encoded value of a key. It does not hold for a missing key.
func (k *Keyspace[V]) ValueIs(key string, relation Relation, value V) Condition {
	o, c := k.parse(nil, 0), condition(key, relation, etcdpb.Compare_VALUE)
	c.wire.TargetUnion = &etcdpb.Compare_Value{Value: encode(o, k.codec, value)}
	c.err = o.err
	return c
}

// Op is an operation in the transaction of a keyspace.
type Op struct {
	wire *etcdpb.RequestOp
	err  *Error
}

func (k *Keyspace[V]) op(options []Option, allowed flags, build func(*operation) *etcdpb.RequestOp) Op {
	o := k.parse(options, allowed)
	wire := build(o)
	return Op{wire, o.err}
}

// OpGet reads a key.
func (k *Keyspace[V]) OpGet(key string) Op {
	return Op{wire: rangeOp(&etcdpb.RangeRequest{Key: []byte(key)})}
}

// OpRange reads keys. Options: [Prefix], [From], [Before], [Limit].
func (k *Keyspace[V]) OpRange(options ...Option) Op {
	return k.op(options, optRange, func(o *operation) *etcdpb.RequestOp {
		start, end := o.keyRange()
		return rangeOp(&etcdpb.RangeRequest{Key: start, RangeEnd: end, Limit: int64(o.limit)})
	})
}

// OpPut sets a key. Options: [AttachTo].
func (k *Keyspace[V]) OpPut(key string, value V, options ...Option) Op {
	return k.op(options, optAttachTo, func(o *operation) *etcdpb.RequestOp {
		return putOp(key, encode(o, k.codec, value), o.lease)
	})
}

// OpRemove removes a key.
func (k *Keyspace[V]) OpRemove(key string) Op { return Op{wire: deleteOp([]byte(key), nil)} }

// OpRemoveRange removes keys, with the options of [Keyspace.RemoveRange].
func (k *Keyspace[V]) OpRemoveRange(options ...Option) Op {
	return k.op(options, optKeys, (*operation).deleteRangeOp)
}

func rangeOp(request *etcdpb.RangeRequest) *etcdpb.RequestOp {
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: request}}
}

func putOp(key string, value []byte, lease int64) *etcdpb.RequestOp {
	request := &etcdpb.PutRequest{Key: []byte(key), Value: value, Lease: lease}
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: request}}
}

func deleteOp(start, end []byte) *etcdpb.RequestOp {
	request := &etcdpb.DeleteRangeRequest{Key: start, RangeEnd: end}
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: request}}
}

func (o *operation) deleteRangeOp() *etcdpb.RequestOp {
	// An empty prefix or start is usually a variable that is not set.
	if o.from == "" && orZero(o.prefix) == "" && !o.has(optKey|optBefore) {
		o.invalid("no keys are selected: use Prefix, From or Before with a text that is not empty, or Clear to remove all keys")
	}
	return deleteOp(o.keyRange())
}

func (o *operation) transact(request *etcdpb.TxnRequest) *keyspacepb.TransactResponse {
	return write[keyspacepb.TransactResponse](o, "Transact", &keyspacepb.TransactRequest{Primitive: o.ref, Transaction: request})
}

// Txn is a transaction of a keyspace. It executes Then if all conditions hold, and Else otherwise.
type Txn struct {
	If         []Condition
	Then, Else []Op
}

// TxnResult is the result of a [Txn].
type TxnResult[V any] struct {
	// Succeeded is set if the conditions held.
	Succeeded bool
	Revision  int64
	// Results has one element for each executed operation.
	Results []OpResult[V]
}

// OpResult has the keys that an operation has read, or the number that it has removed.
type OpResult[V any] struct {
	Keys    []KeyValue[V]
	Removed int
}

// Transact executes a transaction atomically, in one revision.
func (k *Keyspace[V]) Transact(ctx context.Context, txn Txn, options ...Option) (TxnResult[V], error) {
	o := k.beginWrite(ctx, options, 0)
	op := func(op Op) *etcdpb.RequestOp { o.err = cmp.Or(o.err, op.err); return op.wire }
	compare := func(c Condition) *etcdpb.Compare { o.err = cmp.Or(o.err, c.err); return c.wire }
	response := o.transact(&etcdpb.TxnRequest{
		Compare: convert(txn.If, compare), Success: convert(txn.Then, op), Failure: convert(txn.Else, op),
	})
	results := convert(response.Responses, func(r *etcdpb.ResponseOp) OpResult[V] {
		keys := convert(r.GetResponseRange().GetKvs(), func(kv *etcdpb.KeyValue) KeyValue[V] { return k.keyValue(o, kv) })
		return OpResult[V]{keys, int(r.GetResponseDeleteRange().GetDeleted())}
	})
	return result(o, TxnResult[V]{response.Succeeded, response.Revision, results})
}
