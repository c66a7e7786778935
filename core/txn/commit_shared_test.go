package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func TestSharedCommitReportsATrueOutcome(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 3 {
			p := drawParams(t)
			p.Locks, p.Shared, p.FailOnLock = Locks{}, true, true
			p.AbortAt = began.Add(time.Duration(rapid.IntRange(1, 900).Draw(t, "overdue")) * time.Millisecond)
			require.True(t, runRandomCommit(t, p).Done())
		}
	})
}

func TestOverdueCommitNamesItsUnansweredRegions(t *testing.T) {
	p := params(view(t, "put a 1"))
	p.Shared, p.AbortAt = true, began.Add(time.Millisecond)
	r := newCommitRunner(p)
	r.Play("start")
	smtest.Contract(t, r.c)
	r.Play(fmt.Sprint("timer #", r.c.abortTimer))
	require.Equal(t, []any{Aborted, sm.FailDeadline}, []any{r.c.Outcome().Kind, r.c.Outcome().Failure.Code})
	require.Equal(t, []ports.KeyRange{{End: []byte("m")}}, r.c.Unanswered())
	smtest.Contract(t, r.c)
}
