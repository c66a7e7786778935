package app

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGuardAdmitsManyReadsOrOneWrite(t *testing.T) {
	var g useGuard
	require.Equal(t, guardOK, g.enterRead())
	require.Equal(t, guardOK, g.enterRead(), "reads run concurrently")
	require.Equal(t, guardBusy, g.enterWrite(), "a write needs exclusive access")
	g.leaveRead()
	require.Equal(t, guardBusy, g.enterWrite())
	g.leaveRead()
	require.Equal(t, guardOK, g.enterWrite())
	require.Equal(t, guardBusy, g.enterRead(), "a write excludes reads")
	require.Equal(t, guardBusy, g.enterWrite())
	require.Equal(t, guardBusy, g.tryAbort())
	g.leaveWrite()
	require.True(t, g.isOpen())
	require.Equal(t, Unknown, g.outcome())

	require.Equal(t, guardOK, g.enterWrite())
	g.finish(Committed)
	require.Equal(t, []guardResult{guardFinished, guardFinished, guardFinished},
		[]guardResult{g.enterRead(), g.enterWrite(), g.tryAbort()})
	require.False(t, g.isOpen())
	require.Equal(t, Committed, g.outcome())
}

// Reads that are still running when the transaction is aborted do not reopen it when they leave.
func TestGuardStaysAbortedAfterReadsLeave(t *testing.T) {
	var g useGuard
	require.Equal(t, guardOK, g.enterRead())
	require.Equal(t, guardOK, g.enterRead())
	require.Equal(t, guardOK, g.tryAbort())
	g.leaveRead()
	g.leaveRead()
	require.Equal(t, []guardResult{guardFinished, guardFinished, guardFinished},
		[]guardResult{g.enterRead(), g.enterWrite(), g.tryAbort()})
	require.Equal(t, Aborted, g.outcome())
}

func TestGuardForceAbortClosesOnlyOpenTxn(t *testing.T) {
	var g useGuard
	require.Equal(t, guardOK, g.enterWrite())
	g.forceAbort()
	require.Equal(t, guardFinished, g.enterWrite())
	g.leaveWrite()
	require.Equal(t, guardFinished, g.enterRead(), "leaving does not open it again")
	require.Equal(t, Aborted, g.outcome())

	var ended useGuard
	require.Equal(t, guardOK, ended.enterWrite())
	ended.finish(Unknown)
	ended.forceAbort()
	require.Equal(t, Unknown, ended.outcome(), "a stored outcome is not overwritten")
}

// A call that enterWrite admits has exclusive access; the race detector would report a concurrent call.
func TestGuardMakesWritesExclusive(t *testing.T) {
	var g useGuard
	var shared, writes int
	var countMu sync.Mutex
	var workers sync.WaitGroup
	for w := range 4 {
		workers.Go(func() {
			for range 1000 {
				switch {
				case w == 0 && g.enterRead() == guardOK:
					_ = shared
					g.leaveRead()
				case w > 0 && g.enterWrite() == guardOK:
					shared++
					g.leaveWrite()
					countMu.Lock()
					writes++
					countMu.Unlock()
				}
			}
		})
	}
	workers.Wait()
	require.Equal(t, writes, shared)
	require.Equal(t, guardOK, g.enterWrite())
}

func TestGuardRunsDeferredFunctionsWhenTheLastCallLeaves(t *testing.T) {
	var g useGuard
	runs := 0
	count := func() {
		require.Equal(t, guardBusy, g.enterRead(), "the function has exclusive access")
		runs++
	}
	g.whenIdle(count)
	require.Equal(t, 1, runs)

	require.Equal(t, []guardResult{guardOK, guardOK}, []guardResult{g.enterRead(), g.enterRead()})
	g.whenIdle(count)
	g.whenIdle(count)
	g.leaveRead()
	require.Equal(t, []guardResult{guardBusy, guardBusy}, []guardResult{g.enterRead(), g.enterWrite()})
	require.Equal(t, 1, runs)
	g.leaveRead()
	require.Equal(t, 3, runs)

	require.Equal(t, guardOK, g.enterWrite())
	g.whenIdle(count)
	g.leaveWrite()
	require.Equal(t, 4, runs)

	require.Equal(t, guardOK, g.enterRead())
	g.whenIdle(count)
	require.Equal(t, guardOK, g.tryAbort())
	g.leaveRead()
	require.Equal(t, 4, runs, "a finished transaction needs no undo")
	require.Equal(t, Aborted, g.outcome())
}
