// Package otelsynod traces the calls of a Synod client with OpenTelemetry.
package otelsynod

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

const scope = "github.com/synod-dev/synod/src/sdk/go/otelsynod"

// WithTracing makes each call one span, including its retries, and sends the trace ID to the nodes. The function of a worker
// runs in a span whose parent is the push or publication of its message. With nil, it uses the global provider.
func WithTracing(provider trace.TracerProvider) synod.ConnectOption {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer(scope)
	return withJobs(traceCalls(tracer), traceJobs(tracer))
}

func traceCalls(tracer trace.Tracer) synod.ConnectOption {
	return synod.WithHook(func(ctx context.Context, operation synod.Operation) (string, func(error)) {
		attributes := []attribute.KeyValue{attribute.String("db.system.name", "synod")}
		if operation.Primitive != "" {
			attributes = append(attributes, attribute.String("db.collection.name", operation.Primitive))
		}
		ctx, span := tracer.Start(ctx, operation.Method, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attributes...))
		headers := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, headers)
		return headers["traceparent"], func(err error) {
			var failure *synod.Error
			if errors.As(err, &failure) {
				// The message stays out of the trace, because it can quote keys and values.
				span.SetAttributes(attribute.String("error.type", failure.Code.String()))
				// For most programs, missing data is a result.
				if failure.Code != synod.ErrNotFound {
					span.SetStatus(codes.Error, failure.Code.String())
				}
			}
			span.End()
		}
	})
}

type jobHook = func(ctx context.Context, primitive, traceParent string) (context.Context, func(error))

// withJobs adds the effect of synod.WithJobHook, which the oldest SDK that go.mod allows does not have.
func withJobs[Settings any](option func(Settings), hook jobHook) func(Settings) {
	return func(settings Settings) {
		option(settings)
		if current, ok := any(settings).(interface{ AddJobHook(jobHook) }); ok {
			current.AddJobHook(hook)
		}
	}
}

func traceJobs(tracer trace.Tracer) jobHook {
	return func(ctx context.Context, primitive, traceParent string) (context.Context, func(error)) {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": traceParent})
		ctx, span := tracer.Start(ctx, "process "+primitive, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(
			attribute.String("messaging.system", "synod"), attribute.String("messaging.destination.name", primitive),
		))
		return ctx, func(err error) {
			if err != nil {
				span.SetStatus(codes.Error, "job failed")
			}
			span.End()
		}
	}
}
