package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The transaction has just begun by the client's clock, which does not count a sleep.
func TestYoungTransactionMayLackItsRollbackRecordAfterASleep(t *testing.T) {
	now, wall := ports.Instant(time.Second), ports.Instant(time.Hour)
	params := commonParams{startTS: ms(1000), startedAt: now}
	env := testEnv(sm.Clock{})
	env.SafePoint = sm.SafePoint{Checked: true, Until: now.Add(time.Minute), WallUntil: wall.Add(time.Minute)}
	env.Wall = wall
	require.False(t, params.mayLackRollbackRecord(env, now))
	env.Wall = wall.Add(time.Minute)
	require.True(t, params.mayLackRollbackRecord(env, now))
}
