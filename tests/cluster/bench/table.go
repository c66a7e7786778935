package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// median returns the median of one metric over all rounds.
func median(rounds []metrics, of func(metrics) float64) float64 {
	values := make([]float64, 0, len(rounds))
	for _, f := range rounds {
		values = append(values, of(f))
	}
	slices.Sort(values)
	if len(values) == 0 {
		return 0
	}
	return values[len(values)/2]
}

func medians(rounds []metrics) metrics {
	return metrics{
		Throughput: median(rounds, func(f metrics) float64 { return f.Throughput }),
		P50:        median(rounds, func(f metrics) float64 { return f.P50 }),
		CPU:        median(rounds, func(f metrics) float64 { return f.CPU }),
		Allocs:     median(rounds, func(f metrics) float64 { return f.Allocs }),
		Bytes:      median(rounds, func(f metrics) float64 { return f.Bytes }),
		Peak:       median(rounds, func(f metrics) float64 { return f.Peak }),

		Connections:  median(rounds, func(f metrics) float64 { return f.Connections }),
		Capacity:     median(rounds, func(f metrics) float64 { return f.Capacity }),
		Goodput:      median(rounds, func(f metrics) float64 { return f.Goodput }),
		EarlyGoodput: median(rounds, func(f metrics) float64 { return f.EarlyGoodput }),
	}
}

// row holds the results of one operation at one concurrency.
type row struct {
	operation         string
	callers           callers
	concurrency       int
	ours, peer, limit metrics
	// gains has the ratio of ours to the peer's throughput in each round.
	gains []float64
}

// summarize sets the row's results from the interleaved rounds of tikvx and its peer.
func (r *row) summarize(ours, peer []metrics) {
	r.ours, r.peer = medians(ours), medians(peer)
	for i := range ours {
		r.gains = append(r.gains, ours[i].Throughput/peer[i].Throughput)
	}
}

// gain returns the ratio of the median throughputs, followed by the range of the rounds' ratios.
func (r row) gain() string {
	text := fmt.Sprintf("%.2f", r.ours.Throughput/r.peer.Throughput)
	if len(r.gains) > 1 {
		text += fmt.Sprintf(" (%.2f to %.2f)", slices.Min(r.gains), slices.Max(r.gains))
	}
	return text
}

func (r row) name() string {
	if r.callers == workers {
		return fmt.Sprintf("%s@%d", r.operation, r.concurrency)
	}
	return fmt.Sprintf("%v/%s@%d", r.callers, r.operation, r.concurrency)
}

// besideClientGo reports whether the row's peer is client-go, and not this client with other options.
func (r row) besideClientGo() bool { return pairingOf(r.operation) == nil }

// printTable prints each program's metrics.
func printTable(w io.Writer, rows []row) {
	fmt.Fprintf(w, "%-20s %-10s %10s %10s %10s %10s %10s\n",
		"operation", "", "op/s", "p50 µs", "CPU µs", "allocs", "bytes")
	for _, r := range rows {
		printMetrics(w, r.name(), "ours", r.ours)
		if r.besideClientGo() {
			printMetrics(w, "", "client-go", r.peer)
		} else {
			printMetrics(w, "", "paired", r.peer)
		}
		if r.limit.Throughput > 0 {
			printMetrics(w, "", "baseline", r.limit)
		}
	}
}

func printMetrics(w io.Writer, label, name string, f metrics) {
	fmt.Fprintf(w, "%-20s %-10s %10.2f %10.0f %10.1f %10.1f %10.0f\n",
		label, name, f.Throughput, f.P50, f.CPU, f.Allocs, f.Bytes)
}

// printRatios prints the ratios to client-go, as a table for docs/performance.md.
func printRatios(w io.Writer, rows []row) {
	fmt.Fprintln(w, "| operation | callers | in flight | throughput | median latency | CPU | allocations |"+
		" client-go's allocations | baseline throughput | baseline CPU | target |\n|"+strings.Repeat("---|", 11))
	for _, r := range rows {
		if !r.besideClientGo() {
			continue
		}
		limit := " | "
		if r.limit.Throughput > 0 {
			limit = fmt.Sprintf("%.2f | %.2f", r.limit.Throughput/r.peer.Throughput, r.limit.CPU/r.peer.CPU)
		}
		fmt.Fprintf(w, "| `%s` | %v | %d | %s | %.2f | %.2f | %.0f | %.0f | %s | %s |\n",
			r.operation, r.callers, r.concurrency, r.gain(), r.ours.P50/r.peer.P50,
			r.ours.CPU/r.peer.CPU, r.ours.Allocs, r.peer.Allocs, limit, verdict(r))
	}
	fmt.Fprintln(w)
}

// printSummary lists the rows in which tikvx has less throughput than client-go. It then prints the number of such rows
// and of rows that miss a budget.
func printSummary(w io.Writer, rows []row) {
	slower, missed := 0, 0
	for _, r := range rows {
		if r.besideClientGo() && r.ours.Throughput < r.peer.Throughput {
			slower++
			fmt.Fprintf(w, "bench: less throughput than client-go: %s ×%.3f\n", r.name(),
				r.ours.Throughput/r.peer.Throughput)
		}
		if slices.ContainsFunc(budgets(r), func(b budget) bool { return !b.met }) {
			missed++
		}
	}
	fmt.Fprintf(w, "bench: lines=%d slower=%d budgets_missed=%d\n", len(rows), slower, missed)
}

// budget records whether one metric of a row is within its performance budget.
type budget struct {
	metric string
	met    bool
}

// mergedGains has the targets for the throughput of a service with 256 calls in flight, as multiples of client-go's.
var mergedGains = map[string]float64{
	"raw-get": 2.5, "view": 2.5, "newest-get": 2.5, "update-existing": 2,
	"raw-get-16": 2, "view-16": 2, "newest-get-16": 2,
	"raw-put-default": 2, "raw-delete": 2, "raw-put-16": 1.7, "raw-put-hot": 1.3,
	"batch-counter": 25,
}

// budgets compares a row with the targets for its operation.
func budgets(r row) []budget {
	if p := pairingOf(r.operation); p != nil {
		return []budget{{"throughput", r.ours.Throughput >= p.budget*r.peer.Throughput}}
	}
	list := costBudgets(r)
	if gain, ok := mergedGains[r.operation]; ok && r.callers == service && r.concurrency == 256 {
		list = append(list, budget{"throughput", r.ours.Throughput >= gain*r.peer.Throughput})
	}
	if r.operation == "view" && r.concurrency > 256 {
		list = append(list, budget{"throughput", r.ours.Throughput >= 2*r.peer.Throughput})
	}
	return list
}

// costBudgets returns the budgets of a row that do not depend on shared requests.
func costBudgets(r row) []budget {
	cpu := r.ours.CPU / r.peer.CPU
	oneKey := r.operation == "txn-put" || slices.Contains(limitOperations, r.operation)
	switch {
	case r.callers == service && r.concurrency > 256:
		return []budget{{"CPU", cpu <= 0.6}, {"bytes", r.ours.Bytes <= 1800}}
	case r.callers == service && r.operation == "view" && r.concurrency == 256:
		return []budget{{"CPU", cpu <= 0.45}, {"bytes", r.ours.Bytes <= 1300}}
	case r.callers == service && r.concurrency == 256:
		return []budget{{"CPU", cpu <= 0.45}}
	case r.callers == service && r.concurrency > 1:
		return []budget{{"CPU", cpu <= 0.5}}
	case oneKey && r.concurrency == 1:
		return []budget{
			{"latency", r.ours.P50 <= r.peer.P50}, {"CPU", r.limit.CPU == 0 || r.ours.CPU <= 1.15*r.limit.CPU},
		}
	case oneKey:
		return []budget{
			{"CPU", cpu <= 0.45}, {"allocations", r.ours.Allocs <= 0.25*r.peer.Allocs},
			{"throughput", r.ours.Throughput >= r.peer.Throughput},
		}
	case strings.HasSuffix(r.operation, "batchget-100") && r.concurrency == 32:
		return []budget{{"CPU", cpu <= 0.5}, {"allocations", r.ours.Allocs <= 40}}
	case r.operation == "scan-10000":
		return []budget{{"CPU", cpu <= 0.4}, {"allocations", r.ours.Allocs <= 0.1*measure.Keys}}
	case r.operation == coprocess:
		return []budget{{"CPU", cpu <= 0.6}}
	case r.operation == pipelined:
		return []budget{{"throughput", r.ours.Throughput >= r.peer.Throughput}}
	}
	return nil
}

// verdict returns "kept" or the list of missed budgets. It returns "" if no budget applies to the row.
func verdict(r row) string {
	all := budgets(r)
	var missed []string
	for _, b := range all {
		if !b.met {
			missed = append(missed, b.metric)
		}
	}
	switch {
	case len(all) == 0:
		return ""
	case len(missed) == 0:
		return "kept"
	}
	return "missed: " + strings.Join(missed, ", ")
}
