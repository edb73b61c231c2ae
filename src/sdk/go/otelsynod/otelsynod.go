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

// WithTracing makes each call one span, including its retries, and sends the trace ID to the nodes. With nil, it uses the
// global provider.
func WithTracing(provider trace.TracerProvider) synod.ConnectOption {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer(scope)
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
				span.SetStatus(codes.Error, failure.Code.String())
			}
			span.End()
		}
	})
}
