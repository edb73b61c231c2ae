package synod

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/keyspacepb"
)

// Lease removes the keys that are attached to it when it ends. The client renews it until Revoke or [Client.Close].
type Lease struct {
	ownership
	keyspace *handle
	id       int64
}

// GrantLease creates a lease that ends a time after its last renewal. Options: [ManualRenewal].
func (k *Keyspace[V]) GrantLease(ctx context.Context, ttl time.Duration, options ...Option) (*Lease, error) {
	o, sent := k.beginWrite(ctx, options, optManualRenewal), leaseNow()
	defer o.asTask()()
	request, response := &keyspacepb.GrantLeaseRequest{Primitive: o.ref, TtlMs: o.millis("the TTL", ttl)}, &keyspacepb.GrantLeaseResponse{}
	revoke := func() {
		o.client.cleanUp("a lease of "+k.Name(), ttl, func(ctx context.Context) error { return k.revokeLease(ctx, response.Id) })
	}
	o.execute(call{
		method: "GrantLease", request: request, response: response, writes: true, sessions: o.client.sessions, undo: &undo{giveBack: revoke},
	})
	if o.err != nil {
		return nil, o.err
	}
	l := &Lease{keyspace: &k.handle, id: response.Id}
	l.quiet = o.has(optManualRenewal) // Programs let such a lease end, to remove its keys.
	l.client, l.lease, l.extend, l.what = o.client, ttl, l.renewOnce, fmt.Sprintf("lease %d of keyspace %q", l.id, k.Name())
	if err := l.start(o.ctx, safeUntil(sent, ttl)); err != nil {
		revoke()
		return nil, err
	}
	if !o.has(optManualRenewal) {
		l.keep(func(context.Context, bool) error { return nil })
	}
	return l, nil
}

// ID returns the ID for [AttachTo].
func (l *Lease) ID() int64 { return l.id }

// Revoke ends the lease, and removes its keys. It returns [ErrNotHeld] if the lease was lost before.
func (l *Lease) Revoke(ctx context.Context) error {
	return l.giveBack(ctx, func(ctx context.Context, _ bool) error {
		err := l.keyspace.revokeLease(ctx, l.id)
		if isGone(err) && !mayHaveHappened(err) {
			l.foundGone()
		}
		return err
	})
}

func (l *Lease) renewOnce(ctx context.Context) (sent time.Time, err error) {
	o := l.keyspace.plain(ctx)
	request := &keyspacepb.RenewLeasesRequest{Primitive: o.ref, Ids: []int64{l.id}}
	response := send[keyspacepb.RenewLeasesResponse](o, l.renewal(call{method: "RenewLeases", request: request}, &sent))
	if o.err == nil && first(response.TtlsMs) == 0 {
		o.err = errorf(ErrNotHeld, "%s has ended", l.what)
	}
	return sent, o.failure()
}

// RevokeLease ends the lease of any client, and removes its keys.
func (k *Keyspace[V]) RevokeLease(ctx context.Context, id int64) error { return k.revokeLease(ctx, id) }

func (h *handle) revokeLease(ctx context.Context, id int64) error {
	o := h.plain(ctx)
	write[keyspacepb.RevokeLeaseResponse](o, "RevokeLease", &keyspacepb.RevokeLeaseRequest{Primitive: o.ref, Id: id})
	return o.failure()
}

// LeaseInfo is the state of a lease.
type LeaseInfo struct {
	TTL, Remaining time.Duration
	Keys           []string
}

// LeaseInfo returns the state of a lease, or [ErrNotFound].
func (k *Keyspace[V]) LeaseInfo(ctx context.Context, id int64) (LeaseInfo, error) {
	o, info := k.plain(ctx), LeaseInfo{}
	for request := (&keyspacepb.GetLeaseRequest{Primitive: o.ref, Id: id}); ; {
		response := read[keyspacepb.GetLeaseResponse](o, "GetLease", request)
		info.TTL, info.Remaining = duration(response.TtlMs), duration(response.RemainingMs)
		info.Keys = append(info.Keys, convert(response.Keys, func(key []byte) string { return string(key) })...)
		if request.AfterKey = last(response.Keys); !response.More {
			return result(o, info)
		}
	}
}

// Leases lists the IDs of the leases.
func (k *Keyspace[V]) Leases(ctx context.Context) iter.Seq2[int64, error] {
	page := func(o *operation, after int64) ([]int64, int64, bool) {
		request := &keyspacepb.ListLeasesRequest{Primitive: o.ref, AfterId: after}
		response := read[keyspacepb.ListLeasesResponse](o, "ListLeases", request)
		return response.Ids, last(response.Ids), response.More
	}
	return listing(k.plain(ctx), paged(0, page), same)
}
