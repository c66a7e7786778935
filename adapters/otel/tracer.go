// Package otel records a client's calls and requests as OpenTelemetry spans:
//
//	db, err := tikvx.Open(ctx, pd, tikvx.WithHooks(otel.New(otelapi.GetTracerProvider())))
//
// Each call is a child span of the span in its context. The call's requests are child spans of the call. Backoffs,
// encountered locks and unsuccessful waits for PD are span events. Keys and values are not recorded.
//
// Spans name the keyspace in db.namespace. A request's span also has the store's server.address and server.port, and
// the work that the store reported, such as tikv.keys_read and tikv.replicate_us.
//
// A sampler can use these attributes: db.namespace in a keyspace, db.system.name and db.operation.name of a call's
// span, and server.address and server.port of a request's span. A failed span later gets error.type, which is _OTHER if
// the error came from your own function.
package otel

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Tracer is a client hook that creates spans. Safe for concurrent use.
type Tracer struct {
	tracer trace.Tracer
	// options are the options of every span. The array keeps Tracer comparable.
	options *[1]trace.SpanStartOption
}

// New returns a hook that creates its spans with provider.
func New(provider trace.TracerProvider) *Tracer {
	return &Tracer{
		tracer:  provider.Tracer("github.com/tikvx/tikvx"),
		options: &[1]trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindClient)},
	}
}

// start starts a span. A sampler sees only the attributes that are given here.
func (t *Tracer) start(ctx context.Context, name string, attrs []attribute.KeyValue) (context.Context, trace.Span) {
	return t.tracer.Start(ctx, name, t.options[0], trace.WithAttributes(attrs...))
}

// OnCallStart implements [app.CallHook].
func (t *Tracer) OnCallStart(ctx context.Context, c app.CallStart) context.Context {
	ctx, span := t.start(ctx, "tikvx "+c.Op, callAttributes(&c))
	return context.WithValue(ctx, callSpanKey{t}, span)
}

// The context keys of the spans that a Tracer has started. A key of one pointer needs no allocation.
type (
	callSpanKey    struct{ tracer *Tracer }
	requestSpanKey struct{ tracer *Tracer }
)

// OnCallEnd implements [app.CallHook].
func (t *Tracer) OnCallEnd(ctx context.Context, c app.CallEnd) {
	span, ok := ctx.Value(callSpanKey{t}).(trace.Span)
	if !ok {
		return
	}
	defer span.End()
	if !span.IsRecording() {
		return
	}
	span.SetAttributes(
		attribute.Int("tikvx.requests", c.Cost.Requests), attribute.Int("tikvx.retries", c.Cost.Retries),
		attribute.Int64("tikvx.paused_ms", c.Cost.Paused.Milliseconds()),
		attribute.Int64("tikvx.pd_wait_us", c.Cost.PD.Microseconds()),
	)
	recordError(span, c.Err)
}

// recordError marks a span as failed, unless err is nil or ErrNotFound. It hides the text of an application's own
// error, which may be confidential.
func recordError(span trace.Span, err error) {
	var e *app.Error
	switch {
	case err == nil || errors.Is(err, app.ErrNotFound):
	case errors.As(err, &e):
		setFailed(span, e.Code.Error(), e.Error())
		span.SetAttributes(attribute.String("tikvx.outcome", e.Outcome.String()))
	default:
		setFailed(span, otherError, "error of the application")
	}
}

// OnCommitEnd implements [app.CommitHook].
func (*Tracer) OnCommitEnd(ctx context.Context, c app.CommitEnd) {
	if span := trace.SpanFromContext(ctx); span.IsRecording() {
		span.AddEvent("commit", trace.WithAttributes(
			attribute.String("tikvx.outcome", c.Outcome.String()), attribute.Int("tikvx.keys", c.Keys),
			attribute.Int("tikvx.bytes", c.Bytes),
		))
		if c.Outcome == app.Committed {
			span.SetAttributes(attribute.String("tikvx.mode", c.Commit.Mode.String()))
		}
	}
}

// OnRequestStart implements [ports.RequestHook]. Requests without a parent span, such as background requests, are not
// traced.
func (t *Tracer) OnRequestStart(ctx context.Context, r ports.RequestStart) context.Context {
	if !trace.SpanFromContext(ctx).SpanContext().IsValid() {
		return ctx
	}
	ctx, span := t.start(ctx, "tikv "+r.Verb.Command().Name, requestAttributes(&r))
	return context.WithValue(ctx, requestSpanKey{t}, span)
}

// OnRequestEnd implements [ports.RequestHook].
func (t *Tracer) OnRequestEnd(ctx context.Context, r ports.RequestEnd) {
	span, ok := ctx.Value(requestSpanKey{t}).(trace.Span)
	if !ok {
		return
	}
	defer span.End()
	if reason := r.Attempt.Failure(); reason != "" {
		setFailed(span, reason, reason)
	}
	if span.IsRecording() {
		span.SetAttributes(
			attribute.Int("tikv.bytes_sent", r.Expense.Sent), attribute.Int("tikv.bytes_received", r.Expense.Received),
			attribute.Int64("tikv.queued_us", r.Expense.Queued.Microseconds()),
			attribute.Int64("tikv.served_us", r.Expense.Served.Microseconds()),
		)
		setWork(span, &r.Expense.Work)
	}
}

// OnPause implements [ports.PauseHook].
func (*Tracer) OnPause(ctx context.Context, p ports.Pause) {
	trace.SpanFromContext(ctx).AddEvent("pause", trace.WithAttributes(
		attribute.String("tikvx.reason", p.Reason), attribute.Int64("tikvx.paused_ms", p.Elapsed.Milliseconds()),
	))
}

// OnPDWait implements [ports.PDHook]. A successful wait gets no event, because nearly every call has one. The call's
// span has the total of all waits.
func (*Tracer) OnPDWait(ctx context.Context, w ports.PDWait) {
	if w.Cause == ports.CauseNone && !w.Abandoned {
		return
	}
	reason := "abandoned"
	if !w.Abandoned {
		reason = w.Cause.Text()
	}
	trace.SpanFromContext(ctx).AddEvent("pd wait failed", trace.WithAttributes(
		attribute.String("tikvx.kind", w.Kind), attribute.String("tikvx.reason", reason),
		attribute.Int64("tikvx.pd_wait_us", w.Elapsed.Microseconds()),
	))
}

// OnLockMet implements [ports.LockHook].
func (*Tracer) OnLockMet(ctx context.Context, l ports.LockMet) {
	trace.SpanFromContext(ctx).AddEvent("lock met", trace.WithAttributes(
		attribute.Int64("tikvx.holder", int64(l.Holder)), attribute.Bool("tikvx.resolved", l.Resolved),
	))
}
