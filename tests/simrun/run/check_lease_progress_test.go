package run

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

func TestSilenceCountsOnceTheLostRecordHasExpired(t *testing.T) {
	const ttl = 45 * time.Second
	began := time.Unix(0, 0)
	ended := began.Add(time.Second)
	for _, c := range []struct {
		name    string
		cause   error
		silence time.Duration
		wrong   int
	}{
		{"waiting for the record", lease.ErrLost, ttl + warningInterval, 0},
		{"silent after its expiry", lease.ErrLost, ttl + warningInterval + time.Second, 1},
		{"silent after a release", nil, warningInterval + time.Second, 1},
	} {
		var findings verdict.Findings
		holder := &campaignLog{began: began, tenures: []*tenure{{began, ended, c.cause}}, warnings: []time.Time{ended}}
		progress := leaseProgress{
			history: &leaseHistory{ttl: ttl, findings: &findings}, campaigns: []*campaignLog{holder},
			ended: ended.Add(c.silence),
		}
		progress.check()
		require.Len(t, findings.Wrong, c.wrong, c.name)
	}
}
