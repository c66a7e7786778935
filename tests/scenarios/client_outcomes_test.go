package scenarios_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// outcomeSeeds is the number of runs of each test with an unreliable network.
const outcomeSeeds = 100

// unreliable is a cluster with a client whose writes pass a store limit, an AdmitHook and a network that loses, delays
// and overtakes them.
type unreliable struct {
	*cluster
	random *rand.Rand
	writer *app.Client
	raw    bool
}

func newUnreliable(t *testing.T, seed uint64, raw bool) *unreliable {
	u := &unreliable{
		cluster: newClusterWith(t, sim.Config{RawKeys: raw}, "m"), random: rand.New(rand.NewPCG(seed, 7)), raw: raw,
	}
	u.writer, _ = u.client("writer", app.FastCommits(), app.WithStoreLimit(1+u.random.IntN(2)), app.WithHooks(u))
	for _, verb := range []ports.Verb{
		ports.VerbPrewrite, ports.VerbCommit, ports.VerbPessimisticLock, ports.VerbBatchRollback, ports.VerbRawBatchPut,
	} {
		u.w.Intercept(verb, u.disturb)
	}
	return u
}

// duration returns a random duration between a millisecond and four seconds.
func (u *unreliable) duration() time.Duration { return time.Millisecond << u.random.IntN(13) }

// Admit implements [app.AdmitHook].
func (u *unreliable) Admit(context.Context, app.RequestStart, []byte) ([]byte, error) {
	switch u.random.IntN(16) {
	case 0:
		return nil, errOverBudget
	case 1, 2:
		u.w.Current().Sleep(u.duration())
	}
	return nil, nil
}

func (u *unreliable) disturb(x *sim.Exchange) {
	if x.Client != "writer" {
		return
	}
	switch u.random.IntN(12) {
	case 0, 1:
		x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
	case 2:
		kinds := []ports.FaultKind{ports.FaultStaleCommand, ports.FaultUndeterminedResult, ports.FaultRegionNotFound}
		x.OnReply(func(ports.Reply) { x.AnswerRegionError(ports.RegionFault{Kind: kinds[u.random.IntN(len(kinds))]}) })
	case 3, 4: // the retry overtakes the request
		x.Fail(ports.CauseConnection)
		x.Delay(u.duration())
	case 5:
		x.Delay(u.duration())
	case 6:
		kinds := []ports.FaultKind{ports.FaultServerIsBusy, ports.FaultMaxTimestampNotSynced, ports.FaultRaftEntryTooLarge}
		x.AnswerRegionError(ports.RegionFault{Kind: kinds[u.random.IntN(len(kinds))]})
	}
}

// write runs f beside a split and a reader, and returns when all late requests have arrived.
func (u *unreliable) write(keys []string, f func(ctx context.Context)) {
	u.w.After(u.w.Now().Add(u.duration()/16), func() { u.w.Split(b("b")) })
	reader := u.start(func(ctx context.Context) {
		for i := 0; i < 3 && !u.raw; i++ {
			u.w.Current().Sleep(u.duration() / 16)
			_, _ = u.writer.Get(ctx, b(keys[u.random.IntN(len(keys))])) // the read only has to disturb the write
		}
	})
	u.await(reader, u.start(func(context.Context) {
		ctx, cancel := embed.Context(u.w, 16*u.duration())
		defer cancel()
		f(ctx)
		u.w.Current().Sleep(10 * time.Second)
	}))
}

func TestOutcomeOfBoundedCommitIsTrueOnAnUnreliableNetwork(t *testing.T) {
	t.Parallel()
	seen := map[app.Outcome]bool{}
	for seed := range uint64(outcomeSeeds) {
		u := newUnreliable(t, seed, false)
		keys := []string{"a", "c", "x"}[:1+u.random.IntN(3)]
		var highest ports.Timestamp
		bound := app.ValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
			if highest != 0 && u.random.IntN(2) == 0 {
				return 0, errSchemaChanged
			}
			highest = at + ports.ComposeTimestamp(u.duration().Milliseconds()/16, 0)
			return highest, nil
		})
		kind := []app.TxnOption{nil, app.Pessimistic(), app.TwoPhaseOnly()}[u.random.IntN(3)]
		var err error
		u.write(keys, func(ctx context.Context) {
			err = u.writer.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
				if kind == app.Pessimistic() {
					err = lock(ctx, tx, keys...)
				}
				for i := 0; i < len(keys) && err == nil; i++ {
					err = tx.Insert(b(keys[i]), b("1"))
				}
				return err
			}, kind, bound, app.AttemptTimeout(5*time.Millisecond))
		})
		outcome, stored := app.OutcomeOf(err), u.get(keys...)
		seen[outcome] = true
		if id, unknown := app.TxnIDOf(err); unknown {
			u.do(func(ctx context.Context) { outcome = app.OutcomeOf(errorOf(u.db.ResolveOutcome(ctx, id))) })
		}
		want := map[app.Outcome]string{app.Committed: "a=1 c=1 x=1"[:4*len(keys)-1], app.Unknown: "a known outcome"}
		require.Equal(t, want[outcome], stored, "seed %d: %v", seed, err)
		if outcome == app.Committed {
			require.Equal(t, stored, u.getAt(min(highest, u.now()), keys...), "seed %d: commit above the bound", seed)
		}
	}
	require.Len(t, seen, 3)
}

func TestOutcomesOfRawBatchAreTrueOnAnUnreliableNetwork(t *testing.T) {
	t.Parallel()
	keys, seen := []string{"a", "c", "x"}, map[app.Outcome]bool{}
	for seed := range uint64(outcomeSeeds) {
		u := newUnreliable(t, seed, true)
		var pairs []app.KV
		var outcomes []app.KeyOutcome
		for _, k := range keys {
			pairs = append(pairs, app.KV{Key: b(k), Value: b("1")})
			outcomes = append(outcomes, app.KeyOutcome{Key: b(k), Outcome: app.Applied})
		}
		var err error
		u.write(keys, func(ctx context.Context) {
			err = u.writer.Raw([]app.RawOption{app.Atomic()}[:seed%2]...).BatchPut(ctx, pairs)
		})
		if e := (*app.Error)(nil); err != nil {
			require.ErrorAs(t, err, &e)
			outcomes = e.Keys
		}
		require.Len(t, outcomes, len(keys))
		for _, k := range outcomes {
			var missing error
			u.do(func(ctx context.Context) { missing = errorOf(u.db.Raw().Get(ctx, k.Key)) })
			if seen[k.Outcome] = true; k.Outcome != app.Unknown {
				require.Equal(t, k.Outcome == app.Applied, missing == nil, fmt.Sprint("seed ", seed, ": ", err))
			}
		}
	}
	require.Len(t, seen, 3)
}

// The retry of a committed prewrite fails its assertion, because the transaction itself has created the key.
func TestRefusedBoundDoesNotTurnAnUnknownOutcomeIntoAnAbort(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("fast", app.FastCommits())
	applied := false
	c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if applied {
			x.Answer(&ports.PrewriteReply{Errors: []ports.KeyError{{Kind: ports.KeyAssertionFailed, Key: b("a")}}})
			return
		}
		applied = true
		x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
	})
	restore := c.w.Intercept(ports.VerbCheckTxnStatus, func(x *sim.Exchange) { x.AnswerMalformed() })
	var err error
	c.do(func(ctx context.Context) {
		err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			require.ErrorIs(t, errorOf(tx.GetForUpdate(ctx, b("a"))), app.ErrNotFound)
			require.NoError(t, tx.AssertAbsent(b("a")))
			return putPairs(tx, "a=1")
		}, app.Pessimistic(), app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
			if applied {
				return 0, errSchemaChanged
			}
			return ports.MaxTimestamp, nil
		}))
	})
	restore()
	require.Equal(t, "a=1", c.get("a"))
	require.Equal(t, app.Unknown, app.OutcomeOf(err), "%v", err)
	id, _ := app.TxnIDOf(err)
	c.must(func(ctx context.Context) error { return errorOf(db.ResolveOutcome(ctx, id)) })
}
