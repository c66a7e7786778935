package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func testEnv(clock sm.Clock) *sm.Env {
	knobs := sm.DefaultKnobs()
	return &sm.Env{Knobs: &knobs, Clock: clock}
}

// A transaction's age counts from start_ts, even if the application supplied it or the host was suspended since.
func TestAgeCountsFromStartTS(t *testing.T) {
	second := ports.Instant(time.Second)
	for _, c := range []struct {
		name  string
		terms commonParams
		clock sm.Clock
		want  time.Duration
	}{
		{"by the local clock", commonParams{startTS: ms(1000), startedAt: second}, sm.Clock{}, 4 * time.Second},
		{"by the oracle", commonParams{startTS: ms(1000)}, sm.Clock{TS: ms(60000), At: 3 * second}, 61 * time.Second},
		{"whichever is greater", commonParams{startTS: ms(1000), startedAt: second}, sm.Clock{TS: ms(9000), At: 4 * second},
			9 * time.Second},
		{"an old sighting says little", commonParams{startTS: ms(1000), startedAt: second}, sm.Clock{TS: ms(900), At: second},
			4 * time.Second},
		{"a start in the future", commonParams{startTS: ms(9000)}, sm.Clock{TS: ms(1000), At: 5 * second}, 0},
		{"nothing is known", commonParams{startTS: ms(1000)}, sm.Clock{}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.want, c.terms.age(testEnv(c.clock), 5*second))
		})
	}
}

// The TTL is 6 s per square root of the size in MiB, between 3 s and 20 s (client-go: txnLockTTL).
func TestLockTTLGrowsWithSize(t *testing.T) {
	for size, want := range map[int]time.Duration{
		0: 3 * time.Second, 16 << 10: 3 * time.Second, 1 << 18: 3 * time.Second, 1 << 20: 6 * time.Second,
		4 << 20: 12 * time.Second, 12 << 20: 20 * time.Second, 1 << 30: 20 * time.Second,
	} {
		tm := commonParams{size: size}
		require.Equal(t, want, tm.lockTTL(testEnv(sm.Clock{})), size)
	}
	tm := commonParams{startTS: ms(1000), startedAt: ports.Instant(time.Second)}
	require.Equal(t, uint64(5000), tm.wireTTL(testEnv(sm.Clock{}), ports.Instant(3*time.Second), 3*time.Second))
}
