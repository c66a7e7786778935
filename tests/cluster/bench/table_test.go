package main

import (
	"slices"
	"strings"
	"testing"
)

func TestReportNamesTheBudgetsThatAreMissed(t *testing.T) {
	peer := metrics{Throughput: 100, P50: 100, CPU: 100, Allocs: 100}
	for _, c := range []struct {
		operation   string
		concurrency int
		ours        metrics
		want        string
	}{
		{"txn-get", 32, metrics{Throughput: 100, CPU: 45, Allocs: 25}, "kept"},
		{"txn-put", 256, metrics{Throughput: 99, CPU: 46, Allocs: 26}, "missed: CPU, allocations, throughput"},
		{"snapshot-get", 1, metrics{P50: 100, CPU: 45}, "kept"},
		{"txn-put-fast", 1, metrics{P50: 101, CPU: 47}, "missed: latency, CPU"},
		{"batchget-100", 32, metrics{CPU: 50, Allocs: 41}, "missed: allocations"},
		{"scan-10000", 8, metrics{CPU: 41, Allocs: 1000}, "missed: CPU"},
		{"coprocess-100", 1, metrics{CPU: 60, Allocs: 1000}, "kept"},
		{"coprocess-100", 1, metrics{CPU: 61}, "missed: CPU"},
		{"raw-put", 32, metrics{Throughput: 100, CPU: 46, Allocs: 25}, "missed: CPU"},
		{"raw-batchget-100", 32, metrics{CPU: 50, Allocs: 41}, "missed: allocations"},
		{"pipelined", 1, metrics{Throughput: 99}, "missed: throughput"},
		{"serializable", 32, metrics{Throughput: 75}, "kept"},
		{"serializable", 32, metrics{Throughput: 74}, "missed: throughput"},
		{"batch-zipf", 256, metrics{Throughput: 399}, "missed: throughput"},
		{"lock", 32, metrics{}, ""},
	} {
		r := row{operation: c.operation, concurrency: c.concurrency, ours: c.ours, peer: peer, limit: metrics{CPU: 40}}
		if got := verdict(r); got != c.want {
			t.Errorf("%s, %+v: %q, want %q", r.name(), c.ours, got, c.want)
		}
	}
}

func TestServiceHasItsOwnBudgets(t *testing.T) {
	for concurrency, want := range map[int]string{32: "missed: CPU", 256: "missed: CPU, bytes", 4096: "kept"} {
		r := row{
			operation: "view", callers: service, concurrency: concurrency,
			ours: metrics{CPU: 51, Bytes: 1301}, peer: metrics{CPU: 100},
		}
		if got := verdict(r); got != want {
			t.Errorf("%s: %q, want %q", r.name(), got, want)
		}
	}
}

func TestBusyGetsMustGainFromMerging(t *testing.T) {
	for throughput, want := range map[float64]string{249: "missed: throughput", 250: "kept"} {
		r := row{
			operation: "raw-get", callers: service, concurrency: 256,
			ours: metrics{Throughput: throughput}, peer: metrics{Throughput: 100, CPU: 100},
		}
		if got := verdict(r); got != want {
			t.Errorf("%v calls a second: %q, want %q", throughput, got, want)
		}
	}
}

func TestSelectByOperationOrService(t *testing.T) {
	for name, want := range map[string][]callers{
		"service": slices.Repeat([]callers{service}, 6), "raw-get": {workers, service}, "view": nil,
	} {
		var got []callers
		for _, op := range (options{only: []string{name}}).selected(rawOperations) {
			got = append(got, op.callers)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s selects %v, want %v", name, got, want)
		}
	}
}

func TestReportListsEachLineWithLessThroughput(t *testing.T) {
	var text strings.Builder
	printSummary(&text, []row{
		{operation: "lock", concurrency: 32, ours: metrics{Throughput: 99}, peer: metrics{Throughput: 100}},
		{operation: "batchget-100", concurrency: 1, ours: metrics{Throughput: 100}, peer: metrics{Throughput: 100}},
	})
	want := "bench: less throughput than client-go: lock@32 ×0.990\nbench: lines=2 slower=1 budgets_missed=0\n"
	if text.String() != want {
		t.Fatal(text.String())
	}
}

func TestRefuseOptions(t *testing.T) {
	for want, o := range map[string]options{
		`no operation "get"`: {rounds: 1, seconds: 1, mib: 1, stores: 1, only: []string{"lock", "get"}},
		"must be positive":   {seconds: 1, mib: 1, stores: 1},
		"-stores 2":          {rounds: 1, seconds: 1, mib: 1, stores: 2},
	} {
		if err := o.check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %s", o, err, want)
		}
	}
}

func TestGainShowsTheRangeOfTheRounds(t *testing.T) {
	var r row
	r.summarize([]metrics{{Throughput: 300}, {Throughput: 100}, {Throughput: 200}},
		[]metrics{{Throughput: 100}, {Throughput: 80}, {Throughput: 100}})
	if got, want := r.gain(), "2.00 (1.25 to 3.00)"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
