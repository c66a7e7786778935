package dump

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The first batch is committed. The second is rejected, or its commit never arrives.
func TestErrorOfPartialLoadDoesNotDescribeOneBatch(t *testing.T) {
	for _, fail := range []func(*sim.Exchange){
		func(x *sim.Exchange) { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress}) },
		func(x *sim.Exchange) { x.Drop() },
	} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
			commits := 0
			defer w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
				if commits++; commits > 1 {
					fail(x)
				}
			})()
			defer loseReplies(w, ports.VerbCheckTxnStatus)()
			db := w.Client("c", app.WithDefaultTimeout(time.Second))
			report, err := Load(w.Context(), db, file(rowsOf(numbered(9))), LoadOptions{Parallel: 1, chunkSize: smallChunk})
			require.EqualValues(w, 3, report.Written)
			var e *app.Error
			require.ErrorAs(w, err, &e)
			require.Equal(w, app.Unknown, e.Outcome)
			_, resolvable := app.TxnIDOf(err)
			require.False(w, resolvable)
		})
	}
}

func TestUnknownOutcomeOfAtomicLoadCanBeResolved(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		removeWrite, removeCheck := loseReplies(w, ports.VerbCommit), loseReplies(w, ports.VerbCheckTxnStatus)
		impatient := w.Client("c", app.WithDefaultTimeout(time.Second))
		_, err := Load(w.Context(), impatient, file(rowsOf(numbered(3))), LoadOptions{Atomic: true})
		removeWrite()
		removeCheck()
		id, resolvable := app.TxnIDOf(err)
		require.True(w, resolvable, err)
		_, err = db.ResolveOutcome(w.Context(), id)
		w.NoErr(err)
		require.Equal(w, numbered(3), contents(w, db, false))
	})
}

// disturbWrites loses, delays and rejects the writes of a client at random, and sometimes calls cancel.
func disturbWrites(w *simtest.World, client string, random *rand.Rand, cancel func()) {
	for _, verb := range []ports.Verb{
		ports.VerbPrewrite, ports.VerbCommit, ports.VerbFlush, ports.VerbCheckTxnStatus, ports.VerbRawBatchPut,
		ports.VerbRawBatchDelete,
	} {
		w.Intercept(verb, func(x *sim.Exchange) {
			if x.Client != client {
				return
			}
			switch random.IntN(12) {
			case 0:
				x.OnReply(func(ports.Reply) { x.Drop() })
			case 1:
				x.OnReply(func(ports.Reply) { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand}) })
			case 2:
				x.Delay(time.Duration(random.IntN(3000)) * time.Millisecond)
			case 3:
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
			case 4:
				cancel()
			}
		})
	}
}

func TestReportBoundsTheKeysThatALoadHasWritten(t *testing.T) {
	pairs := numbered(12)
	for seed := range uint64(18) {
		random := rand.New(rand.NewPCG(seed, 6))
		opts := LoadOptions{
			Raw: seed%3 == 0, Atomic: seed%3 == 1, Parallel: 1 + random.IntN(3), RegionSize: 60, chunkSize: smallChunk,
		}
		simulate(t, sim.Config{RawKeys: opts.Raw}, seed, func(w *simtest.World, db *app.Client) {
			ctx, cancel := context.WithCancel(w.Context())
			defer cancel()
			disturbWrites(w, "c", random, cancel)
			options := []app.ClientOption{app.WithDefaultTimeout(time.Second), app.FastCommits(), app.WithStoreLimit(1)}
			loader := w.Client("c", options[:1+random.IntN(3)]...)
			report, err := Load(ctx, loader, inputForms(pairs, opts.Raw)[seed%2].reader(), opts)
			time.Sleep(5 * time.Second) // virtual time, in which the late requests arrive
			stored := int64(len(contents(w, db, opts.Raw)))
			require.GreaterOrEqual(w, stored, report.Written, err)
			require.LessOrEqual(w, stored, report.Written+report.InDoubt, err)
			require.Equal(w, report.Written+report.InDoubt == 0, app.OutcomeOf(err) == app.NotApplied, err)
			if err == nil || opts.Atomic && stored > 0 {
				require.EqualValues(w, len(pairs), stored)
			}
		})
	}
}
