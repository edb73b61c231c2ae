package synod

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// responseCountMax limits the messages in one response of a subscription, and in one request that returns them.
const responseCountMax = 16

// settleTime limits the retries of a settlement. The timeout of its message does not, because a new leader can extend that.
const settleTime = time.Hour

// receipt identifies a delivery: by a number in a queue, and by bytes in a stream. It is empty with [AckNone].
type receipt struct {
	number uint64
	bytes  []byte
}

func (r receipt) empty() bool { return r.number == 0 && len(r.bytes) == 0 }

// inbox is a queue, or the consumer of a stream. Its methods leave their errors in the operation.
type inbox interface {
	base() *handle
	// acknowledge and reject return the number of receipts that were valid.
	acknowledge(o *operation, receipts []receipt) int
	reject(o *operation, receipts []receipt, r rejection) int
	// extend returns the next receipt. Only a queue uses the timeout.
	extend(o *operation, r receipt, timeout time.Duration) receipt
	// withdraw returns the number of unseen messages that have gone back.
	withdraw(o *operation, requestID string, unseenAfter *uint64) uint64
}

// rejection describes how deliveries end without a success. At most one flag is set.
type rejection struct {
	unstarted, excused, dead bool
	delay                    *uint64
	text                     string
}

// claim is the right to settle one delivery.
type claim struct {
	inbox inbox
	jobKey
	traceParent         string
	deliveries, excused int
	// turn is a mutex whose waiters can give up. An extension has it until its response, which replaces the receipt.
	turn    chan struct{}
	receipt receipt
	settled atomic.Bool
}

func newClaim(from inbox, r receipt, deliveries uint32) *claim {
	return &claim{inbox: from, deliveries: int(deliveries), turn: make(chan struct{}, 1), receipt: r}
}

// counted returns the number of deliveries that count toward the maximum.
func (c *claim) counted() int { return max(c.deliveries-c.excused, 1) }

func (c *claim) lock(ctx context.Context) *Error {
	select {
	case c.turn <- struct{}{}:
		if ctx.Err() == nil {
			return nil
		}
		c.unlock()
	case <-ctx.Done():
	}
	return contextError(ctx)
}

func (c *claim) unlock() { <-c.turn }

// current returns the receipt after an extension in flight.
func (c *claim) current() receipt {
	c.turn <- struct{}{}
	defer c.unlock()
	return c.receipt
}

// settle sends the receipt. f returns how many the group has accepted.
func (c *claim) settle(ctx context.Context, options []Option, allowed flags, f func(*operation, []receipt) int) error {
	if e := c.lock(ctx); e != nil {
		return e
	}
	defer c.unlock()
	o := c.inbox.base().beginWrite(ctx, options, allowed)
	if !c.receipt.empty() && f(o, []receipt{c.receipt}) == 0 {
		o.messageIsGone()
	}
	if o.err == nil {
		c.settled.Store(true)
	}
	return o.failure()
}

func (o *operation) messageIsGone() {
	if o.err == nil {
		o.err = errorf(ErrNotHeld, "the message of %q was delivered again, acknowledged or removed", o.Name())
	}
}

func (c *claim) acknowledge(ctx context.Context, options []Option) error {
	return c.settle(ctx, options, 0, c.inbox.acknowledge)
}

func (c *claim) reject(ctx context.Context, options []Option) error {
	return c.settle(ctx, options, optDelay, func(o *operation, receipts []receipt) int {
		return c.inbox.reject(o, receipts, rejection{delay: o.delay})
	})
}

func (c *claim) rejecting(r rejection) settlement {
	return func(ctx context.Context) error {
		return c.settle(ctx, nil, 0, func(o *operation, receipts []receipt) int { return c.inbox.reject(o, receipts, r) })
	}
}

// extend restarts the timeout. The request is retried for a time, also after the context is done.
func (c *claim) extend(ctx context.Context, timeout, retries time.Duration) error {
	if e := c.lock(ctx); e != nil {
		return e
	}
	h := c.inbox.base()
	if deadline, ok := ctx.Deadline(); ok {
		retries = time.Until(deadline)
	}
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(retries, h.owner.actual().timeout))
	o := h.plain(detached)
	select {
	case <-h.owner.actual().spawn(func() {
		defer c.unlock()
		defer cancel()
		if c.receipt.empty() {
			return
		}
		if next := c.inbox.extend(o, c.receipt, timeout); o.err == nil {
			c.receipt = next
		}
	}):
		return o.failure()
	case <-ctx.Done():
		e := contextError(ctx)
		e.MayHaveHappened = true
		return e
	}
}

// keeper extends a message while it waits in the client, or a worker processes it.
type keeper struct {
	*claim
	// timeout sets the pace of the extensions. Each one lasts at least as long.
	timeout, lasts time.Duration
	// ctx ends the extensions. Its cause is an *Error if the message was lost.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// expiry is the end of the time in which no other client can get the message, by leaseNow.
	expiry atomic.Pointer[time.Time]
}

func (s source) keeper(a arrival) *keeper {
	k := &keeper{claim: a.claim, timeout: s.timeout, lasts: s.timeout}
	if len(s.backoff) > 0 {
		k.lasts = s.backoff.entry(k.counted())
	}
	k.ctx, k.cancel = context.WithCancelCause(background)
	k.expiry.Store(new(safeUntil(leaseNow(), k.lasts)))
	return k
}

func (k *keeper) run() {
	h := k.inbox.base()
	for pause := k.timeout / 3; !await(k.ctx.Done(), pause) && h.owner.actual().router.ctx.Err() == nil; {
		sent := leaseNow()
		switch err := k.extend(k.ctx, k.timeout, max(k.timeout, sessionTimeout)); {
		case k.settled.Load() || k.ctx.Err() != nil:
			return
		case isGone(err):
			h.owner.actual().log().Warn("synod: message lost, it was delivered again or removed", "primitive", h.Name(), "id", k.id)
			k.cancel(err)
		case err != nil:
			pause = k.timeout / 10
		default:
			k.expiry.Store(new(safeUntil(sent, k.lasts)))
			pause = k.timeout/3 - leaseNow().Sub(sent)
		}
	}
}

func (k *keeper) stop() { k.cancel(nil) }

func (k *keeper) safeFor() time.Duration { return k.expiry.Load().Sub(leaseNow()) }

// lost reports whether a waiting message might be with another client. Events have no keeper, and are never lost.
func (k *keeper) lost() bool {
	return k != nil && (k.ctx.Err() != nil || k.safeFor() <= 0)
}

// giveBack returns messages of one inbox that the program has not seen.
func giveBack(keepers []*keeper) (done []<-chan struct{}) {
	for _, k := range keepers {
		k.stop()
	}
	for chunk := range slices.Chunk(keepers, responseCountMax) {
		from := chunk[0].inbox
		h := from.base()
		done = append(done, h.owner.actual().cleanUp("messages of "+h.Name(), settleTime, func(ctx context.Context) error {
			o, receipts := h.plain(ctx), slices.DeleteFunc(convert(chunk, (*keeper).current), receipt.empty)
			if len(receipts) == 0 {
				return nil
			}
			from.reject(o, receipts, rejection{unstarted: true})
			return o.failure()
		}))
	}
	return done
}
