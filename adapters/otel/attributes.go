package otel

import (
	"net"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// callAttributes returns the attributes with which a call's span starts.
func callAttributes(c *app.CallStart) []attribute.KeyValue {
	attrs := append(make([]attribute.KeyValue, 0, 4),
		attribute.String("db.system.name", "tikv"), attribute.String("db.operation.name", c.Op))
	if c.Keys > 0 {
		attrs = append(attrs, attribute.Int("tikvx.keys", c.Keys))
	}
	return appendNamespace(attrs, c.Keyspace)
}

// requestAttributes returns the attributes with which a request's span starts. A store's address without a numeric
// port is recorded whole.
func requestAttributes(r *ports.RequestStart) []attribute.KeyValue {
	attrs := append(make([]attribute.KeyValue, 0, 5),
		attribute.Int64("tikv.store", int64(r.Store)), attribute.Int64("tikv.region", int64(r.Region)))
	host, portText, _ := net.SplitHostPort(r.Address)
	if port, err := strconv.Atoi(portText); err == nil {
		attrs = append(attrs, attribute.String("server.address", host), attribute.Int("server.port", port))
	} else if r.Address != "" {
		attrs = append(attrs, attribute.String("server.address", r.Address))
	}
	return appendNamespace(attrs, r.Keyspace)
}

// appendNamespace appends the client's keyspace, if it has one.
func appendNamespace(attrs []attribute.KeyValue, keyspace string) []attribute.KeyValue {
	if keyspace == "" {
		return attrs
	}
	return append(attrs, attribute.String("db.namespace", keyspace))
}

// otherError is OpenTelemetry's error.type for an error that the instrumented library does not define.
const otherError = "_OTHER"

// setFailed marks a span as failed. errorType must come from a small set, because backends group spans by it.
func setFailed(span trace.Span, errorType, description string) {
	span.SetStatus(codes.Error, description)
	span.SetAttributes(attribute.String("error.type", errorType))
}

// setWork records the execution details that the store has reported. Details that are zero are left out.
func setWork(span trace.Span, w *ports.Work) {
	for _, detail := range [...]struct {
		name  string
		value int64
	}{
		{"tikv.keys_read", w.Keys},
		{"tikv.versions_visited", w.Versions},
		{"tikv.blocks_read", w.Blocks},
		{"tikv.block_read_us", w.BlockRead.Microseconds()},
		{"tikv.snapshot_us", w.Snapshot.Microseconds()},
		{"tikv.latch_us", w.Latch.Microseconds()},
		{"tikv.throttled_us", w.Throttled.Microseconds()},
		{"tikv.persist_us", w.Persist.Microseconds()},
		{"tikv.replicate_us", w.Replicate.Microseconds()},
		{"tikv.apply_us", w.Apply.Microseconds()},
	} {
		if detail.value != 0 {
			span.SetAttributes(attribute.Int64(detail.name, detail.value))
		}
	}
}
