package otel

import (
	"net"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/tikvx/tikvx/ports"
)

// setNamespace records the client's keyspace, if it has one.
func setNamespace(span trace.Span, keyspace string) {
	if keyspace != "" {
		span.SetAttributes(attribute.String("db.namespace", keyspace))
	}
}

// setServer records a store's host and port. An address without a numeric port is recorded whole.
func setServer(span trace.Span, address string) {
	host, portText, _ := net.SplitHostPort(address)
	if port, err := strconv.Atoi(portText); err == nil {
		span.SetAttributes(attribute.String("server.address", host), attribute.Int("server.port", port))
	} else if address != "" {
		span.SetAttributes(attribute.String("server.address", address))
	}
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
