package client_test

import (
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// run runs a scenario once in virtual time. The only faults are those that the scenario injects.
func run(t *testing.T, cfg sim.Config, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, cfg, 0, test).Failures {
		t.Error(f)
	}
}

func b(s string) []byte { return []byte(s) }
