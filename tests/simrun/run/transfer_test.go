package run

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/check"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/load"
)

// messageSites are the chooser sites that decide whether a message is lost or duplicated.
var messageSites = []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost, sim.SiteDuplicate}

var messageFaults = sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost, sim.FaultDuplicate, sim.FaultLateDuplicate)

// transfer is a minimal run: a bank with two accounts in two regions, one transfer between them, and the audit. The
// chooser controls only the transfer. classify maps the client's error to the outcome that the bank records.
func transfer(t require.TestingT, c sim.Chooser, classify func(error) check.Outcome) []string {
	during := false
	bank := load.Bank{Accounts: 2, Initial: 100}
	w, err := sim.New(sim.Config{
		Chooser: sim.ChooserFunc(func(site sim.Site, n int) int {
			if !during {
				return 0
			}
			return c.Choose(site, n)
		}),
		Faults: messageFaults, Splits: [][]byte{[]byte("account/00001")},
	})
	require.NoError(t, err)
	defer w.Close()
	db, process, err := embed.Tasks(w, "bank", 1)
	require.NoError(t, err)
	o, h := observe(w), check.History{}
	var wrong []string
	within := func(f func(ctx context.Context)) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		f(ctx)
	}
	w.Go("bank", func(task *sim.Task) {
		within(func(ctx context.Context) { require.NoError(t, bank.Setup(ctx, db)) })
		began := w.Now()
		var done load.Transfer
		during = true
		within(func(ctx context.Context) { done = bank.Transfer(ctx, db, 0, 1, 10, "first") })
		during = false
		w.Heal()
		done.Txn.Began, done.Txn.Ended, done.Txn.Outcome = began, w.Now(), classify(done.Err)
		h.Txns, h.Reads = []check.Txn{done.Txn}, done.Reads
		task.Sleep(2 * time.Second) // let delayed messages arrive
		for again := true; again; again = len(w.Locks()) > 0 {
			within(func(ctx context.Context) {
				total, reads, err := bank.Total(ctx, db)
				if err != nil || total != bank.Expected() {
					wrong = append(wrong, fmt.Sprintf("the audit finds %d: %v", total, err))
				}
				h.Reads = append(h.Reads, reads...)
				_, err = bank.Receipts(ctx, db)
				require.NoError(t, err)
			})
			task.Sleep(time.Second) // readers resolve locks in the background
		}
		within(func(ctx context.Context) { require.NoError(t, db.Close(ctx)) })
	})
	w.Run(ports.Never, nil)
	require.Zero(t, process.Pending())
	keys := []string{"account/00000", "account/00001"}
	o.invariants.AtRest()
	return slices.Concat(wrong, o.invariants.Wrong, h.Wrong(keys, load.Kept{World: w}))
}

// exactOutcome returns the outcome that the client reported. naiveOutcome treats every error as an abort.
func exactOutcome(err error) check.Outcome {
	return map[app.Outcome]check.Outcome{
		app.Committed: check.Committed, app.Aborted: check.Aborted, app.Unknown: check.Unknown,
	}[app.OutcomeOf(err)]
}

func naiveOutcome(err error) check.Outcome {
	if err == nil {
		return check.Committed
	}
	return check.Aborted
}

// TestTransferExhaustively runs the transfer with every combination of up to three lost or duplicated messages.
func TestTransferExhaustively(t *testing.T) {
	every := sim.NewExhaustive(sim.Bounds{
		Sites: messageSites, Depth: 100, Most: sized(3, 2),
	})
	runs := 0
	for more := true; more; more = every.Next() {
		runs++
		require.Empty(t, transfer(t, every, exactOutcome), "run %d", runs)
	}
	require.Greater(t, runs, sized(1000, 100))
}

// TestTransferDrawn lets rapid choose the message faults, and checks that a failure shrinks. A bank that treats an
// unknown outcome as an abort must be caught with nearly the minimum number of lost messages. The client recovers from
// two losses, because a call has time for another attempt.
func TestTransferDrawn(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { require.Empty(t, transfer(t, chooserOf(plan(t)), exactOutcome)) })
	for name, value := range map[string]string{
		"rapid.nofailfile": "true", "rapid.seed": "1", "rapid.checks": "5000", "rapid.shrinktime": sized("5m", "100ms"),
	} {
		usual := flag.Lookup(name).Value.String()
		require.NoError(t, flag.Set(name, value))
		defer flag.Set(name, usual) // the flag had this value before
	}
	var failed map[int]int
	failing := &failureRecorder{TB: t}
	rapid.Check(failing, func(t *rapid.T) {
		p := plan(t)
		if len(transfer(t, chooserOf(p), naiveOutcome)) > 0 {
			failed = p
			t.FailNow()
		}
	})
	require.True(t, failing.failed)
	if !testing.Short() { // a short run does not finish shrinking
		require.LessOrEqual(t, len(failed), 5, failed)
	}
}

// plan draws message faults, as a map from the index of a decision to the choice made there.
func plan(t *rapid.T) map[int]int {
	return rapid.MapOfN(rapid.IntRange(0, 60), rapid.IntRange(1, 2), 0, 8).Draw(t, "plan")
}

func chooserOf(plan map[int]int) sim.Chooser {
	asked := 0
	return sim.ChooserFunc(func(site sim.Site, n int) int {
		if !slices.Contains(messageSites, site) {
			return 0
		}
		asked++
		return min(plan[asked-1], n-1)
	})
}

// failureRecorder is a rapid.TB that records an expected failure instead of failing the test.
type failureRecorder struct {
	rapid.TB
	failed bool
}

func (q *failureRecorder) Errorf(string, ...any) { q.failed = true }
func (q *failureRecorder) Error(...any)          { q.failed = true }
func (q *failureRecorder) Fatalf(string, ...any) { q.failed = true }
func (q *failureRecorder) Fatal(...any)          { q.failed = true }
func (q *failureRecorder) FailNow()              { q.failed = true }
func (q *failureRecorder) Fail()                 { q.failed = true }
func (q *failureRecorder) Failed() bool          { return q.failed }
func (q *failureRecorder) Logf(string, ...any)   {}
func (q *failureRecorder) Log(...any)            {}
