package synod_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// proxy is a network between a client and the node that can fail.
type proxy struct {
	address string
	// muted discards the replies of the node.
	muted atomic.Bool
	// lingers keeps the connection to the node after the client has left.
	lingers atomic.Bool

	mu    sync.Mutex
	conns []net.Conn
}

func newProxy(t *testing.T) *proxy {
	listener := expect.Must(net.Listen("tcp", "127.0.0.1:0"))
	p := &proxy{address: listener.Addr().String()}
	t.Cleanup(func() { listener.Close(); p.cut() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			node, err := net.Dial("tcp", group.Addresses[0])
			if err != nil {
				client.Close()
				continue
			}
			p.mu.Lock()
			p.conns = append(p.conns, client, node)
			p.mu.Unlock()
			go func() {
				if forward(node, client, &atomic.Bool{}); !p.lingers.Load() {
					node.Close()
				}
			}()
			go func() {
				forward(client, node, &p.muted)
				client.Close()
			}()
		}
	}()
	return p
}

func forward(to, from net.Conn, muted *atomic.Bool) {
	buffer := make([]byte, 32<<10)
	for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
		if !muted.Load() {
			to.Write(buffer[:n])
		}
	}
}

// cut closes the current connections.
func (p *proxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.conns {
		conn.Close()
	}
	p.conns = nil
}

// behind returns a client that uses the proxies, and one of the same application that does not.
func behind(t *testing.T, proxies ...*proxy) (ctx context.Context, client, direct *synod.Client) {
	application := synod.WithApplication(t.Name())
	ctx, direct = start(t, application)
	var addresses []string
	for _, p := range proxies {
		addresses = append(addresses, p.address)
	}
	client = expect.Must(synod.Connect(ctx, synod.WithAddresses(addresses...), application))
	t.Cleanup(func() { client.Close() })
	return ctx, client, direct
}

func TestWriteWithLostReplyCountsOnce(t *testing.T) {
	defer expect.Run(t)
	first, second := newProxy(t), newProxy(t)
	ctx, client, direct := behind(t, first, second)
	expect.Must(client.Counter("c").Get(ctx))
	first.muted.Store(true)
	result := inBackground(t, func() (int64, error) { return client.Counter("c").Increment(ctx, 1) })
	expect.Eventually(func() bool { return expect.Must(direct.Counter("c").Get(ctx)) == 1 })
	first.cut()
	expect.Equal(expect.Receive(result), 1)
	expect.Equal(expect.Must(direct.Counter("c").Get(ctx)), 1)
}

func TestConcurrentWritesCountOnceAcrossBrokenConnections(t *testing.T) {
	defer expect.Run(t)
	p := newProxy(t)
	ctx, client, _ := behind(t, p)
	var callers sync.WaitGroup
	for range 32 {
		callers.Go(func() {
			defer expect.Run(t)
			for range 20 {
				if expect.Must(client.Counter("c").Increment(ctx, 1))%100 == 0 {
					p.cut()
				}
			}
		})
	}
	callers.Wait()
	expect.Equal(expect.Must(client.Counter("c").Get(ctx)), 640)
}

func TestAbandonedWriteMayHaveHappened(t *testing.T) {
	defer expect.Run(t)
	p := newProxy(t)
	ctx, client, direct := behind(t, p)
	expect.Must(client.Counter("c").Get(ctx))
	p.muted.Store(true)
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	result := inBackground(t, func() (error, error) { return expect.Err(client.Counter("c").Increment(short, 1)), nil })
	expect.Eventually(func() bool { return expect.Must(direct.Counter("c").Get(ctx)) == 1 })
	cancel()
	var e *synod.Error
	expect.True(errors.As(expect.Receive(result), &e) && e.MayHaveHappened && !e.Retryable(), e)

	p.cut()
	short, cancel = context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	expect.True(errors.As(expect.Err(client.Counter("c").Get(short)), &e) && !e.MayHaveHappened && e.Retryable(), e)
	expect.Is(e, context.DeadlineExceeded)
}

func TestWritesContinueInNewSession(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	expect.Must(client.Counter("c").Increment(ctx, 1))
	expect.OK(client.EndSession(ctx))
	expect.Equal(expect.Must(client.Counter("c").Increment(ctx, 1)), 2)
}

func TestSubscriptionsLeavePausedNodeWithoutGap(t *testing.T) {
	defer expect.Run(t)
	first, second := newProxy(t), newProxy(t)
	ctx, client, direct := behind(t, first, second)
	entries, revisions := expect.Must(client.Map("m").Watch(ctx)), expect.Must(client.Keyspace("k").Watch(ctx))
	seen := map[string]bool{}
	for round := range 3 {
		if round == 1 {
			first.muted.Store(true)
		} else if round == 2 {
			first.muted.Store(false)
			second.cut()
		}
		for i := range 6 {
			expect.Must(direct.Map("m").Put(ctx, fmt.Sprint(round, i), nil))
		}
		revision := expect.Must(direct.Keyspace("k").Put(ctx, "key", nil))
		for range 6 {
			seen[expect.Must(entries.Next()).Key] = true
		}
		expect.Equal(expect.Must(revisions.Next()).Revision, revision)
	}
	expect.Equal(len(seen), 18)
}

func TestLockIsLostBeforeAnotherClientGetsIt(t *testing.T) {
	defer expect.Run(t)
	p := newProxy(t)
	ctx, client, direct := behind(t, p)
	guard := expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(2*time.Second)))
	p.muted.Store(true)
	expect.Must(direct.Lock("l").Acquire(ctx))
	expect.True(!guard.Held())
	expect.Receive(guard.Lost())
	p.muted.Store(false)
	p.cut()
}

// clientGoroutines returns the number of goroutines that clients and their gRPC streams run.
func clientGoroutines() (count int) {
	stacks := make([]byte, 4<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "created by github.com/synod-dev/synod/src/sdk/go.") || strings.Contains(stack, "google.golang.org/grpc") {
			count++
		}
	}
	return count
}

func TestAbandonedCallsLeakNothing(t *testing.T) {
	defer expect.Run(t)
	expect.Eventually(func() bool { return clientGoroutines() == 0 })
	ctx, client := t.Context(), group.Client(t)
	m := client.Map("m")
	expect.Must(m.Put(ctx, "a", nil))
	idle := clientGoroutines()
	for range 5 {
		for range m.Keys(ctx) {
			break
		}
		for range expect.Must(m.Watch(ctx, synod.Initial())).All() {
			break
		}
		short, cancel := context.WithCancel(ctx)
		expect.Must(client.Queue("q").Consume(short))
		cancel()
		expect.OK(expect.Must(client.Election("e").Campaign(ctx, "a")).Resign(ctx))
	}
	expect.Eventually(func() bool { return clientGoroutines() <= idle })
	watcher := expect.Must(m.Watch(ctx))
	expect.OK(client.Close())
	expect.Is(expect.Err(watcher.Next()), synod.ErrCancelled)
	expect.Eventually(func() bool { return clientGoroutines() == 0 })
}

func TestConnectNamesWrongSettings(t *testing.T) {
	defer expect.Run(t)
	t.Parallel()
	silent := newProxy(t)
	silent.muted.Store(true)
	for _, c := range []struct {
		option synod.ConnectOption
		code   synod.Code
		text   string
	}{
		{synod.WithAddresses(), synod.ErrInvalid, "empty"},
		{synod.WithAddresses("no address"), synod.ErrInvalid, "no address"},
		{synod.WithAddresses(group.Controller), synod.ErrNotSupported, "WithController"},
		{synod.WithAddresses(group.Controller), synod.ErrNotSupported, "request: unknown method (this client needs Synod 0.1.3"},
		{synod.WithController("no address"), synod.ErrInvalid, "no address"},
		{synod.WithController("https://" + group.Controller), synod.ErrInvalid, "SYNOD_CONTROLLER_CA"},
		{synod.WithCA([]byte("rubbish")), synod.ErrInvalid, "PEM"},
		{synod.WithToken("two words"), synod.ErrUnauthenticated, "token"},
		{synod.WithGroup("missing"), synod.ErrNotFound, "missing"},
		{synod.WithTimeout(-1), synod.ErrInvalid, "timeout"},
	} {
		_, err := synod.Connect(t.Context(), c.option)
		expect.Is(err, c.code)
		expect.True(strings.Contains(err.Error(), c.text), err)
	}
	_, err := synod.Connect(t.Context(), synod.WithAddresses(silent.address), synod.WithTimeout(time.Second))
	expect.Is(err, synod.ErrTimeout)
	expect.True(strings.Contains(err.Error(), silent.address), err)
}

// It is not parallel, because all clients share the clock.
func TestLockIsLostAfterTheHostWasSuspended(t *testing.T) {
	defer expect.Run(t)
	ctx, client := t.Context(), group.Client(t)
	before := expect.Must(client.Lock("before").Acquire(ctx, synod.LeaseTime(time.Hour)))
	synod.Suspend(time.Hour)
	expect.Is(before.Err(), synod.ErrNotHeld)
	after := expect.Must(client.Lock("after").Acquire(ctx, synod.LeaseTime(time.Hour)))
	left := time.Until(after.Expiry())
	expect.True(after.Held() && left > 30*time.Minute && left < time.Hour, left)
}

func TestFirstWriteAfterIdleTimeSurvivesPausedNode(t *testing.T) {
	defer expect.Run(t)
	first, second := newProxy(t), newProxy(t)
	ctx, client, _ := behind(t, first, second)
	expect.Must(client.Counter("c").Increment(ctx, 1))
	expect.OK(client.EndSession(ctx))
	client.Idle(time.Minute)
	first.muted.Store(true)
	expect.Equal(expect.Must(client.Counter("c").Increment(ctx, 1)), 2)
}

// It is not parallel, because it keeps the node busy.
func TestThousandsOfWatchesCostNoLock(t *testing.T) {
	defer expect.Run(t)
	ctx, client := t.Context(), group.Client(t)
	guard := expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(time.Hour)))
	var openers sync.WaitGroup
	for opener := range 14 {
		openers.Go(func() {
			defer expect.Run(t)
			for i := range 300 {
				expect.Must(client.Map("m").Watch(ctx, synod.Key(fmt.Sprint(opener, i))))
			}
		})
	}
	openers.Wait()
	expect.OK(guard.Renew(ctx))
}

// The conformance suite covers Consume, whose loop ends only with its node.
func TestReceiveOnFailedNodeTakesNoMessage(t *testing.T) {
	defer expect.Run(t)
	first, second := newProxy(t), newProxy(t)
	first.lingers.Store(true)
	ctx, client, direct := behind(t, first, second)
	received := inBackground(t, func() ([]*synod.Message[[]byte], error) {
		return client.Queue("q").Receive(ctx, synod.Visibility(time.Hour), synod.Wait(time.Hour))
	})
	queue := direct.Queue("q")
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Waiting == 1 })
	events := expect.Must(queue.Watch(ctx))
	first.muted.Store(true)
	expect.Equal(expect.Must(events.Next()).Change, synod.GaveUp)
	expect.OK(queue.Push(ctx, nil))
	expect.Equal(expect.Receive(received)[0].Deliveries, 1)
}

// TestWriteLeavesSilentNodeBeforeItsAttemptEnds has a silent second node, too. On a busy host, the attempt can end first.
func TestWriteLeavesSilentNodeBeforeItsAttemptEnds(t *testing.T) {
	defer expect.Run(t)
	ctx, _ := start(t)
	writes := int64(0)
	expect.Eventually(func() bool {
		first, second, third := newProxy(t), newProxy(t), newProxy(t)
		addresses := synod.WithAddresses(first.address, second.address, third.address)
		client := expect.Must(synod.Connect(ctx, addresses, synod.WithApplication(t.Name())))
		defer client.Close()
		changed := client.ConnectionChanged()
		first.muted.Store(true)
		second.muted.Store(true)
		writes++
		expect.Equal(expect.Must(client.Counter("c").Increment(ctx, 1)), writes)
		first.cut()
		select {
		case <-changed:
			return false
		default:
			return true
		}
	})
}
