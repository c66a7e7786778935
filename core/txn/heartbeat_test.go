package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// No heartbeat is sent for a transaction that is older than MaxTxnLife, or after the commit's deadline.
func TestHeartbeatStopsAtMaxAgeOrDeadline(t *testing.T) {
	for name, shape := range map[string]func(p *Params){
		"too old":  func(p *Params) { p.Began = began.Add(-time.Hour) },
		"too late": func(p *Params) { p.Deadline = began.Add(time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			p := params(view(t, "put a 1", "put z 2"))
			shape(&p)
			play := newCommitRunner(p)
			transcript := play.Script(t, "start\nprewritten #1\ntimer #3")
			require.NotContains(t, transcript, "HeartBeat")
			require.True(t, play.c.heartbeat.Done())
		})
	}
}
