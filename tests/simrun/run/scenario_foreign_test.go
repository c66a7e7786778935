package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestForeignTransactions checks that the client resolves every kind of transaction that a foreign client abandons.
func TestForeignTransactions(t *testing.T) {
	var left [numForeignKinds]uint64
	for seed := range sized[uint64](40, 3) {
		r := runForeignScenario(seed, nil)
		for _, wrong := range r.violations {
			t.Errorf("seed %d: %s", seed, wrong)
		}
		for kind, n := range r.abandoned {
			left[kind] += n
		}
	}
	if !testing.Short() { // a short run has too few cases
		for kind, n := range left {
			require.Greater(t, n, uint64(10), "%s", foreignKind(kind))
		}
	}
}
