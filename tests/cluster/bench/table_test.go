package main

import "testing"

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		ours, limit float64
		want        string
	}{
		{35, 10, "(within budget)"},
		{36, 10, "(BUDGET MISSED)"},
		{36, 35, "(BUDGET MISSED)"},
		{46, 40, "(BUDGET MISSED)"},
		{38, 40, "(budget missed, and by the limit, too: ×0.40)"},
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
