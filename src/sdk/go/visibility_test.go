package synod_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

// logs collects the messages of a client, from the level info up.
type logs struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logs) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logs) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logs) has(text string) bool { return strings.Contains(l.String(), text) }

func (l *logs) option() synod.ConnectOption {
	return synod.WithLogger(slog.New(slog.NewTextHandler(l, nil)))
}

// outage is a network that the test can take away.
type outage struct {
	*proxy
	down atomic.Bool
}

func (o *outage) begin() { o.down.Store(true); o.cut() }

func (o *outage) end() { o.down.Store(false) }

// withOutage returns a client that can be cut off, and one of the same application that cannot.
func withOutage(t *testing.T, options ...synod.ConnectOption) (ctx context.Context, o *outage, client, direct *synod.Client) {
	application := synod.WithApplication(t.Name())
	ctx, direct = start(t, application)
	o = &outage{proxy: newProxy(t)}
	dialer := synod.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if o.down.Load() || address != "node.invalid:5678" {
			return nil, errors.New("the network is down")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", o.address)
	})
	client = expect.Must(synod.Connect(ctx, append(options, synod.WithAddresses("node.invalid"), dialer, application)...))
	t.Cleanup(func() { client.Close() })
	return ctx, o, client, direct
}

func TestIdleClientReportsOutageAndItsEnd(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, outage, client, _ := withOutage(t, logs.option())
	expect.Must(client.Counter("c").Increment(ctx, 1))
	changed := client.ConnectionChanged()
	expect.True(client.Connected())
	outage.begin()
	expect.Receive(changed)
	changed = client.ConnectionChanged()
	expect.True(!client.Connected())
	outage.end()
	expect.Receive(changed)
	expect.Eventually(func() bool {
		return client.Connected() && logs.has(`WARN msg="synod: connection lost`) && logs.has(`INFO msg="synod: connection restored`)
	})
	expect.OK(client.Close())
	expect.True(!client.Connected())
}

func TestSubscriptionsAreStaleDuringOutage(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, outage, client, direct := withOutage(t, logs.option())
	entries, followed := expect.Must(client.Map("m").Watch(ctx)), expect.Must(client.Stream("s").Follow(ctx, 0, ""))
	messages := expect.Must(client.Queue("q").Consume(ctx))
	all := []interface{ Stale() bool }{entries, followed, messages, expect.Must(client.Keyspace("k").Watch(ctx))}
	await := func(stale bool) {
		for _, subscription := range all {
			expect.Eventually(func() bool { return subscription.Stale() == stale })
		}
	}
	await(false)
	outage.begin()
	await(true)
	expect.Eventually(func() bool { return logs.has("subscription is stale") })
	expect.Must(direct.Map("m").Put(ctx, "key", nil))
	expect.Must(direct.Stream("s").Publish(ctx, "a", nil))
	outage.end()
	await(false)
	expect.OK(direct.Queue("q").Push(ctx, []byte("job")))
	expect.Equal(expect.Must(entries.Next()).Key, "key")
	expect.Equal(expect.Must(followed.Next()).Sequence, 1)
	expect.Equal(string(expect.Must(messages.Next()).Value), "job")
	expect.Eventually(func() bool { return logs.has("subscription resumed") })
}

// It is not parallel, because a node that other tests keep busy can be silent for too long.
func TestNormalOperationLogsNothing(t *testing.T) {
	defer expect.Run(t)
	logs := &logs{}
	ctx, client := t.Context(), group.Client(t, logs.option())
	expect.OK(expect.Must(client.Lock("a").Acquire(ctx)).Release(ctx))
	expect.OK(expect.Must(client.Election("a2").Campaign(ctx, "a")).Resign(ctx))
	guard := expect.Must(client.Lock("b").Acquire(ctx))
	expect.Must(client.Election("b2").Campaign(ctx, "b"))
	expect.Must(client.Election("b2").Enter(ctx, "c"))
	expect.Must(client.Map("m").Watch(ctx))
	expect.Must(client.Queue("q").Consume(ctx))
	expect.OK(client.Close())
	expect.Is(guard.Release(ctx), synod.ErrCancelled)
	expect.Equal(logs, "")
}

func TestHookSeesEachCallOnce(t *testing.T) {
	defer expect.Run(t)
	seen := &logs{}
	ctx, outage, client, _ := withOutage(t, synod.WithHook(func(_ context.Context, o synod.Operation) (string, func(error)) {
		return "no\nheader", func(err error) { fmt.Fprintln(seen, o.Method, o.Primitive, err != nil) }
	}))
	outage.cut()
	expect.Must(client.Map("m").Put(ctx, "key", nil))
	expect.Is(expect.Err(client.Map("m").Get(ctx, "other")), synod.ErrNotFound)
	expect.All(client.Map("m").Keys(ctx))
	expect.Must(client.Map("m").Watch(ctx))
	expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(time.Hour)))
	expect.OK(client.Close())
	expect.Equal(seen, `synod.map.v1.Map/Put m false
synod.map.v1.Map/Get m true
synod.group.v1.Group/List m false
synod.group.v1.Group/Watch m false
synod.lock.v1.Lock/Acquire l false
`)
}

func TestReleaseAfterCanceledRunIsNoFailure(t *testing.T) {
	defer expect.Run(t)
	seen := &logs{}
	ctx, client := start(t, synod.WithHook(func(_ context.Context, o synod.Operation) (string, func(error)) {
		return "", func(err error) { fmt.Fprintln(seen, o.Method, err) }
	}))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	guard := expect.Must(client.Lock("l").Acquire(ctx, synod.LeaseTime(time.Hour)))
	expect.OK(guard.Run(ctx, func(context.Context) error { cancel(); return nil }))
	expect.Equal(seen, "synod.lock.v1.Lock/Acquire <nil>\nsynod.lock.v1.Lock/Release <nil>\n")
}

func TestPublicationHasTraceUnlessItExceedsALimit(t *testing.T) {
	defer expect.Run(t)
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	ctx, client := start(t, synod.WithHook(func(context.Context, synod.Operation) (string, func(error)) { return parent, nil }))
	stream, own := client.Stream("s"), []synod.Header{{Name: "traceparent", Value: "own"}}
	expect.OK(stream.Configure(ctx, synod.StreamConfig{MaxMessageBytes: 100}))
	expect.Must(stream.PublishAll(ctx, []synod.Publication[[]byte]{{Subject: "a"}, {Subject: "a", Headers: own}}))
	expect.Must(stream.Publish(ctx, "a", make([]byte, 99)))
	var headers [][]synod.Header
	for _, message := range expect.All(stream.Messages(ctx, 0, "")) {
		headers = append(headers, message.Headers)
	}
	expect.Equal(headers, [][]synod.Header{{{Name: "traceparent", Value: parent}}, own, nil})
}

func TestTracedWriteIsRepeatedAfterALimitButNotAfterAnOverload(t *testing.T) {
	defer expect.Run(t)
	expect.True(synod.RepeatsWithoutTrace(synod.ErrResourceExhausted, true))
	expect.True(!synod.RepeatsWithoutTrace(synod.ErrResourceExhausted, false))
}
