package run

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/ports"
)

// unknownCommit is a workload whose only transaction has an unknown outcome.
type unknownCommit struct {
	load.Workload
	start ports.Timestamp
}

func (u unknownCommit) Txns() []check.Txn {
	return []check.Txn{{Start: u.start, Outcome: check.Unknown}}
}

// A repeated commit finds no lock on its primary, and queries the safe point. PD is down for a second.
func TestOnlyAnOutageOfPDDuringItsQueryExcusesACommitsLocks(t *testing.T) {
	const start, queried = 10, 2 * time.Second
	key := []byte("k")
	commit := &ports.CommitRequest{StartTS: start, Primary: key, Keys: [][]byte{key}, IsPrimary: true}
	missing := &ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: key}
	for _, c := range []struct {
		name    string
		outage  time.Duration
		excused bool
	}{
		{"PD is down at the query", queried - time.Second/2, true},
		{"PD fails before the query arrives", queried + time.Millisecond/2, true},
		{"the outage has ended", queried - time.Second - time.Millisecond, false},
		{"the outage begins later", queried + 10*time.Millisecond, false},
	} {
		for _, fault := range []func(*sim.World, time.Duration){(*sim.World).SilencePD, (*sim.World).RestartPD} {
			w, err := sim.New(sim.Config{})
			require.NoError(t, err)
			r := &simulation{world: w, observer: observe(w), workload: unknownCommit{start: start}}
			retries, began := &r.observer.retries, w.Now()
			retries.onCommitSubmitted(commit, began)
			w.After(began.Add(c.outage), func() { fault(w, time.Second) })
			w.After(began.Add(queried), func() {
				retries.onCommitSubmitted(commit, w.Now())
				retries.onCommitFailed(commit, missing, w.Now())
			})
			r.runUntil(began.Add(2*queried), func() bool { return false })
			require.Equal(t, c.excused, !r.finishedTxns()[start], c.name)
			w.Close()
		}
	}
}
