package dump

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A write adds a second to its TTL. A load must not add it again.
func TestRepeatedCopiesKeepTheTimeOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw, key := w.Context(), db.Raw(), []byte("session")
		time.Sleep(300 * time.Millisecond) // keeps the requests away from the turn of a second
		began := time.Now()
		w.NoErr(raw.Put(ctx, key, key, app.TTL(time.Minute)))
		for round := range 5 {
			time.Sleep(time.Until(began.Add(time.Duration(round+1) * time.Second)))
			text := dumpOf(w, db, WriteOptions{Raw: true, TTLs: true})
			w.NoErr(raw.Delete(ctx, key))
			_, err := Load(ctx, db, file(text), LoadOptions{})
			w.NoErr(err)
		}
		time.Sleep(time.Until(began.Add(time.Minute)))
		_, err := raw.Get(ctx, key)
		w.NoErr(err)
		time.Sleep(time.Second)
		_, err = raw.Get(ctx, key)
		require.ErrorIs(w, err, app.ErrNotFound)
	})
}

// A second can begin while a request is in flight. That must not move the time of expiry.
func TestCopiesAtTheTurnOfASecondKeepTheTimeOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw, key := w.Context(), db.Raw(), []byte("session")
		sleepUntil := func(offset time.Duration) {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(2*time.Second + offset)))
		}
		expiry := func() int64 {
			sleepUntil(500 * time.Millisecond)
			ttl, err := raw.TTL(ctx, key)
			w.NoErr(err)
			return time.Now().Add(ttl).Unix()
		}
		w.NoErr(raw.Put(ctx, key, key, app.TTL(time.Hour)))
		want := expiry()
		w.Intercept(ports.VerbRawBatchPut, func(x *sim.Exchange) { x.Delay(30 * time.Millisecond) })
		w.Intercept(ports.VerbRawGetKeyTTL, func(x *sim.Exchange) {
			x.OnReply(func(ports.Reply) { x.Delay(30 * time.Millisecond) })
		})
		for offset := -200 * time.Millisecond; offset < 30*time.Millisecond; offset += 10 * time.Millisecond {
			sleepUntil(offset)
			text := dumpOf(w, db, WriteOptions{Raw: true})
			w.NoErr(raw.Delete(ctx, key))
			sleepUntil(offset)
			_, err := Load(ctx, db, file(text), LoadOptions{})
			w.NoErr(err)
			require.Equal(w, want, expiry(), offset)
		}
	})
}

// The connection breaks, and the request arrives a second later. A load that reported success would then undo the next
// write.
func TestRawLoadEndsIfAWriteMayArriveLate(t *testing.T) {
	for name, c := range map[string]struct {
		option  app.RawOption
		outcome app.Outcome
	}{
		"default":   {nil, app.Unknown},
		"atomic":    {app.Atomic(), app.Unknown},
		"unordered": {app.Unordered(), app.Applied},
	} {
		for staleAnswers := range 2 {
			simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
				sent := 0
				w.Intercept(ports.VerbRawBatchPut, func(x *sim.Exchange) {
					require.Equal(w, name != "unordered", x.Request.(*ports.RawBatchPutRequest).ForCAS, name)
					sent++
					if sent <= staleAnswers {
						x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
					} else if sent == staleAnswers+1 {
						x.Fail(ports.CauseConnection)
						x.Delay(time.Second)
					}
				})
				opts := LoadOptions{RawOptions: []app.RawOption{c.option}}
				_, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), opts)
				require.Equal(w, c.outcome, app.OutcomeOf(err), name)
				require.Equal(w, c.outcome == app.Applied, sent > staleAnswers+1, name)
			})
		}
	}
}

// A load outlasts splits, merges and leader changes, but not an error that leaves the order of its copies open.
func TestRawLoadResendsAfterRegionErrors(t *testing.T) {
	for kind, want := range map[ports.FaultKind]app.Outcome{
		ports.FaultNotLeader: app.Applied, ports.FaultEpochNotMatch: app.Applied,
		ports.FaultStaleCommand: app.Applied, ports.FaultRegionNotFound: app.Applied,
		ports.FaultUndeterminedResult: app.Unknown, ports.FaultOther: app.Unknown,
	} {
		for _, verb := range []ports.Verb{ports.VerbRawBatchPut, ports.VerbRawBatchDelete} {
			simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
				w.NoErr(db.Raw().Put(w.Context(), []byte("old"), []byte("v")))
				sent := 0
				w.Intercept(verb, func(x *sim.Exchange) {
					sent++
					if sent <= 4 {
						x.AnswerRegionError(ports.RegionFault{Kind: kind})
					}
				})
				_, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), LoadOptions{Replace: true})
				require.Equal(w, want, app.OutcomeOf(err), "%v, %v: %v", kind, verb, err)
			})
		}
	}
}
