package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// FuzzRun takes the faults from the fuzzer's bytes and the clients' calls from the seed. A shorter input means fewer
// faults.
func FuzzRun(f *testing.F) {
	for seed := sized[uint64](0, 7); seed < 8; seed++ {
		f.Add(seed, []byte("\xff\x01\x00\xf0\x02\x7f\xff\x03\xff\x01\x05\x40\xff\x02"))
	}
	f.Fuzz(func(t *testing.T, seed uint64, bytes []byte) {
		trial := newTrial("workload", seed)
		trial.wrap = func(c sim.Chooser) sim.Chooser { return fuzzChooser{c, sim.NewBytes(bytes)} }
		require.Empty(t, trial.run().Wrong)
	})
}

// fuzzChooser takes fault decisions from the fuzzer's bytes, and the workload and delays from the seed. Otherwise every
// choice after the last byte would be the same call with minimal latency.
type fuzzChooser struct{ seeded, fuzzed sim.Chooser }

// Choose implements [sim.Chooser].
func (w fuzzChooser) Choose(site sim.Site, n int) int {
	switch site {
	case sim.SiteWorkload, sim.SiteDelay, sim.SiteExecute, sim.SiteOracleDelay:
		return w.seeded.Choose(site, n)
	default:
		return w.fuzzed.Choose(site, n)
	}
}
