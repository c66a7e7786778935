package main

import "testing"

func TestLimitExcusesOnlyTheThroughputThatItMisses(t *testing.T) {
	for _, c := range []struct {
		ours, limit, cpu float64
		want             string
	}{
		{150, 140, 50, "(within budget)"},
		{130, 140, 50, "(budget missed, and by the limit, too: throughput ×1.40)"},
		{120, 140, 50, "(BUDGET MISSED)"},
		{149, 150, 50, "(BUDGET MISSED)"},
		{130, 140, 51, "(BUDGET MISSED)"},
	} {
		r := row{
			operation: "txn-put-fast", concurrency: 32, ours: figures{Throughput: c.ours, CPU: c.cpu},
			peer: figures{Throughput: 100, CPU: 100}, limit: figures{Throughput: c.limit},
		}
		if got := verdict(r); got != c.want {
			t.Errorf("ours %v, limit %v, CPU %v: %s, want %s", c.ours, c.limit, c.cpu, got, c.want)
		}
	}
}

func TestLimitDoesNotExcuseTheCPUOfARead(t *testing.T) {
	for _, c := range []struct {
		ours, limit float64
		want        string
	}{
		{35, 10, "(within budget)"},
		{36, 10, "(BUDGET MISSED)"},
		{36, 35, "(BUDGET MISSED)"},
		{46, 40, "(BUDGET MISSED)"},
		{35, 40, "(within budget)"},
	} {
		r := row{
			operation: "txn-get", concurrency: 32,
			ours: figures{CPU: c.ours}, peer: figures{CPU: 100}, limit: figures{CPU: c.limit},
		}
		if got := verdict(r); got != c.want {
			t.Errorf("ours %v, limit %v: %s, want %s", c.ours, c.limit, got, c.want)
		}
	}
}
