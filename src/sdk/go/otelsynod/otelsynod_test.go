package otelsynod_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"golang.org/x/net/http2/hpack"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/otelsynod"
	"github.com/synod-dev/synod/src/sdk/go/synodtest"
)

// tap records the bytes that the client sends.
type tap struct {
	net.Conn
	mu   *sync.Mutex
	sent *bytes.Buffer
}

func (t tap) Write(data []byte) (int, error) {
	t.mu.Lock()
	t.sent.Write(data)
	t.mu.Unlock()
	return t.Conn.Write(data)
}

func TestCallsAreSpansWhoseTraceReachesTheNode(t *testing.T) {
	defer expect.Run(t)
	exporter := tracetest.NewInMemoryExporter()
	provider := trace.NewTracerProvider(trace.WithSyncer(exporter))
	var mu sync.Mutex
	var sent bytes.Buffer
	dialer := synod.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return tap{conn, &mu, &sent}, err
	})
	client := synodtest.New(t).Client(t, otelsynod.WithTracing(provider), dialer, synod.WithTimeout(expect.Patience))
	ctx, parent := provider.Tracer("test").Start(t.Context(), "request")
	expect.Must(client.Map("users").Put(ctx, "alice", nil))
	expect.Is(expect.Err(client.Map("users").Get(ctx, "bob")), synod.ErrNotFound)
	expect.Must(client.Lock("deploy").Acquire(ctx))
	expect.Is(expect.Err(client.Map("users").Insert(ctx, "alice", nil)), synod.ErrAlreadyExists)
	expect.OK(client.Close())

	spans, id := exporter.GetSpans(), parent.SpanContext().TraceID()
	var described []string
	for _, span := range spans {
		expect.Equal(span.Parent.SpanID(), parent.SpanContext().SpanID())
		attributes := attribute.NewSet(span.Attributes...)
		described = append(described, fmt.Sprintln(span.Name, span.SpanKind, span.Status.Code, attributes.Encoded(attribute.DefaultEncoder())))
	}
	expect.Equal(described, []string{
		"synod.map.v1.Map/Put client Unset db.collection.name=users,db.system.name=synod\n",
		"synod.map.v1.Map/Get client Unset db.collection.name=users,db.system.name=synod,error.type=NOT_FOUND\n",
		"synod.lock.v1.Lock/Acquire client Unset db.collection.name=deploy,db.system.name=synod\n",
		"synod.map.v1.Map/Insert client Error db.collection.name=users,db.system.name=synod,error.type=ALREADY_EXISTS\n",
	})

	// Three calls are in a batch, and the acquisition has a header.
	mu.Lock()
	defer mu.Unlock()
	expect.Equal(bytes.Count(sent.Bytes(), id[:]), 3)
	header := fmt.Sprintf("00-%s-%s-01", id, spans[2].SpanContext.SpanID())
	expect.True(bytes.Contains(sent.Bytes(), hpack.AppendHuffmanString(nil, header)))
}

func TestJobRunsInTheTraceOfItsPush(t *testing.T) {
	defer expect.Run(t)
	exporter := tracetest.NewInMemoryExporter()
	tracing := otelsynod.WithTracing(trace.NewTracerProvider(trace.WithSyncer(exporter)))
	client := synodtest.New(t).Client(t, tracing, synod.WithTimeout(expect.Patience))
	ctx, stop := context.WithTimeout(t.Context(), expect.Patience)
	defer stop()
	expect.OK(client.Queue("q").Push(ctx, nil))
	expect.OK(client.Queue("q").Work(ctx, func(ctx context.Context, _ *synod.Message[[]byte]) error {
		defer stop()
		return expect.Err(client.Counter("c").Get(ctx))
	}))
	spans := map[string]tracetest.SpanStub{}
	for _, span := range exporter.GetSpans() {
		spans[span.Name] = span
	}
	job := spans["process q"]
	expect.Equal(job.SpanKind, "consumer")
	expect.Equal(spans["synod.counter.v1.Counter/Get"].Parent.SpanID(), job.SpanContext.SpanID())
	expect.Equal(job.Parent.SpanID(), spans["synod.queue.v1.Queue/Push"].SpanContext.SpanID())
}
