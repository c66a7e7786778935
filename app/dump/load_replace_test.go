package dump

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

func prefix(p string) app.KeyRange { return app.PrefixRange([]byte(p)) }

func TestRangeMustBeKnownAndInsideTheDump(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		old := data{"a1": "1", "a2": "2", "b": "3"}
		store(w, db, false, old)
		part := dumpOf(w, db, WriteOptions{Range: prefix("a")})
		for _, c := range []struct {
			text string
			opts LoadOptions
		}{
			{part, LoadOptions{Replace: true, All: true}},
			{part, LoadOptions{Range: app.KeyRange{Start: []byte("a")}}},
			{part, LoadOptions{Replace: true, Range: app.KeyRange{End: []byte("b")}}},
			{part, LoadOptions{Replace: true, Edited: true}},
			{rowsOf(old), LoadOptions{Replace: true}},
			{rowsOf(old), LoadOptions{All: true, Range: prefix("a")}},
			{rowsOf(old), LoadOptions{Range: app.KeyRange{Start: []byte("b"), End: []byte("a")}}},
		} {
			_, err := Load(w.Context(), db, file(c.text), c.opts)
			require.ErrorIs(w, err, app.ErrMisuse, "%+v", c.opts)
		}
		require.Equal(w, old, contents(w, db, false))
	})
}

func TestRangeSelectsAPartWithoutReplace(t *testing.T) {
	pairs := data{"a": strings.Repeat("v", 5000), "b1": "1", "b2": "2", "c": "3"}
	for _, form := range inputForms(pairs, false)[:3] {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, false, data{"c": "other"})
			limit := 6000
			if strings.Contains(form.text, dumpfile.HeaderMember) {
				limit = 10 // the limits do not apply to the rest of a dump
			}
			limited := w.Client("limited", app.WithLimits(app.Limits{Entry: limit}))
			report, err := Load(w.Context(), limited, form.reader(), LoadOptions{Range: prefix("b")})
			w.NoErr(err)
			require.Equal(w, [2]int64{2, 2}, [2]int64{report.Keys, report.Outside})
			require.Equal(w, data{"b1": "1", "b2": "2", "c": "other"}, contents(w, db, false))
		})
	}
}

func TestReplaceWritesNothingUnlessVerifiedAndConfirmed(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		old, text := data{"k0000": "other", "z": "1"}, dumpText(numbered(9), false)
		store(w, db, false, old)
		opts := LoadOptions{Replace: true, chunkSize: 1}
		_, err := Load(w.Context(), db, pipe(strings.Replace(text, "value 8", "value 9", 1)), opts)
		require.ErrorIs(w, err, ErrChecksum)

		declined := errors.New("declined")
		opts.Confirm = func(LoadReport) error { return declined }
		_, err = Load(w.Context(), db, pipe(text), opts)
		require.ErrorIs(w, err, declined)

		opts.DryRun = true
		report, err := Load(w.Context(), db, pipe(text), opts)
		w.NoErr(err)
		require.Equal(w, Plan{Add: 8, Change: 1, Delete: 1}, report.Plan)
		require.Equal(w, old, contents(w, db, false))
	})
}

func TestReplaceDeletesNothingIfTheFileChanges(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, data{"a": "1", "b": "1", "z": "1"})
		r := strings.NewReader("key,value\na,1\nb,1\n")
		_, err := Load(w.Context(), db, r, LoadOptions{Replace: true, All: true, Confirm: func(LoadReport) error {
			r.Reset("key,value\na,1\nz,1\n")
			return nil
		}})
		require.ErrorIs(w, err, errChanged)
		require.Len(w, contents(w, db, false), 3)
	})
}

func TestFormerTimestampAndWarningsPrecedeTheFirstWrite(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		var events []string
		w.Intercept(ports.VerbPrewrite, func(*sim.Exchange) { events = append(events, "write") })
		opts := LoadOptions{
			OnWarning: func(error) { events = append(events, "warning") },
			OnProgress: func(r LoadReport) {
				if r.Former != 0 && len(events) == 0 {
					events = append(events, "former")
				}
			},
		}
		_, err := Load(w.Context(), db, pipe(dumpText(data{strings.Repeat("k", 8000): "1"}, false)), opts)
		require.ErrorIs(w, err, app.ErrTooLarge)
		require.Equal(w, []string{"warning", "write"}, events)

		events, opts.Replace = nil, true
		_, err = Load(w.Context(), db, pipe(dumpText(data{"a": "2"}, false)), opts)
		w.NoErr(err)
		require.Equal(w, []string{"former", "write"}, events)
	})
}

// The stores accept the pair of the greatest length, and reject one more byte.
func TestDryRunWarnsOfExactlyTheKeysThatStoresReject(t *testing.T) {
	for _, c := range []struct {
		raw      bool
		keyspace byte
		longest  int
	}{{false, 0, 7279}, {false, 1, 7275}, {true, 0, 8192}, {true, 1, 8188}} {
		withForeignStore(t, 1, c.raw, c.keyspace, func(f foreignStore, db *app.Client) {
			for excess, open := range []func(string) io.Reader{file, pipe} {
				text := dumpText(data{strings.Repeat("k", c.longest+excess): "v"}, c.raw)
				report, err := Load(f.w.Context(), db, open(text), LoadOptions{DryRun: true, Overwrite: true})
				f.w.NoErr(err)
				require.Len(f.w, report.Warnings, excess, "%+v", c)
				_, err = Load(f.w.Context(), db, open(text), LoadOptions{Replace: true})
				require.Equal(f.w, excess == 1, errors.Is(err, app.ErrTooLarge), "%+v: %v", c, err)
			}
		})
	}
}

func TestExtremesThatFitOnlyOneAtATimeAreWritten(t *testing.T) {
	simulate(t, sim.Config{RaftEntryMaxSize: 8000}, 1, func(w *simtest.World, db *app.Client) {
		pairs := data{strings.Repeat("a", 1500): "1", "b": strings.Repeat("v", 7000)}
		_, err := Load(w.Context(), db, file(dumpText(pairs, false)), LoadOptions{Replace: true})
		w.NoErr(err)
		require.Equal(w, pairs, contents(w, db, false))
	})
}

func TestDamagedBoundDeletesNothing(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		pairs := data{"a": "1", "m": "2", "z": "3"}
		store(w, db, false, pairs)
		text := dumpOf(w, db, WriteOptions{Range: prefix("m")})
		for _, damage := range [][2]string{
			{`"from":"m"`, `"from":"M"`}, {`"to":"n"`, `"to":"~"`}, {`"to":"n"`, `"to":""`}, {`"to":"n"}`, `"tu":"n"}`},
		} {
			for _, open := range []func(string) io.Reader{file, pipe} {
				_, err := Load(w.Context(), db, open(strings.Replace(text, damage[0], damage[1], 1)), LoadOptions{Replace: true})
				require.ErrorIs(w, err, ErrChecksum)
				require.ErrorContains(w, err, "different ranges")
			}
		}
		require.Equal(w, pairs, contents(w, db, false))

		// The last line may spell the range in another way, or lack it as in early releases.
		for _, end := range []string{`,"from_hex":"6d","to":"\u006e"}`, `}`} {
			other, _, found := strings.Cut(text, `,"from":"m","to":"n"}`)
			require.True(w, found)
			_, err := Load(w.Context(), db, file(other+end), LoadOptions{Replace: true})
			w.NoErr(err)
		}
	})
}

func TestReplaceComparesTimesOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw := w.Context(), db.Raw()
		for _, k := range []string{"same", "other"} {
			w.NoErr(raw.Put(ctx, []byte(k), []byte("v"), app.TTL(time.Hour)))
		}
		with, without := dumpOf(w, db, WriteOptions{Raw: true}), dumpOf(w, db, WriteOptions{Raw: true, NoTTLs: true})
		time.Sleep(time.Minute)
		w.NoErr(raw.Put(ctx, []byte("other"), []byte("v"), app.TTL(time.Hour)))
		report, err := Load(ctx, db, file(with), LoadOptions{Replace: true})
		w.NoErr(err)
		require.Equal(w, Plan{Change: 1}, report.Plan)
		report, err = Load(ctx, db, file(without), LoadOptions{Replace: true, DryRun: true})
		w.NoErr(err)
		require.ErrorContains(w, errors.Join(report.Warnings...), "lose their TTLs")
	})
}

func TestStoresWithoutTTLsAreFoundBeforeTheFirstWrite(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, true, data{"a": "1", "c": "1"})
		text := rowsOf(data{"a": "1", "b": "2"})
		opts := LoadOptions{Raw: true, Replace: true, All: true, DryRun: true}
		_, err := Load(w.Context(), db, file(text+`{"key":"d","value":"1","expires":"2200-01-01T00:00:00Z"}`), opts)
		require.ErrorContains(w, err, "without enable-ttl")
		opts.DryRun = false
		report, err := Load(w.Context(), db, file(text), opts)
		w.NoErr(err)
		require.Equal(w, Plan{Add: 1, Delete: 1}, report.Plan)
	})
}

func TestReplaceKeepsWhatADumpCannotHold(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1}, 1, func(w *simtest.World, db *app.Client) {
		version := string(key.AppendMemcomparable(nil, []byte("a"))) + "start-ts"
		store(w, w.Client("other"), false, data{"a": "long"})
		store(w, db, true, data{version: "long", "b": "1", "c": "1"})
		w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) { // like a store with a larger max-key-size
			x.OnReply(func(reply ports.Reply) {
				if pairs := reply.(*ports.RawScanReply).Pairs; len(pairs) == 3 {
					pairs[2].Key = []byte(strings.Repeat("c", dumpfile.MaxKeySize+1))
				}
			})
		})
		report, err := Load(w.Context(), db, file(dumpText(nil, true)), LoadOptions{Replace: true, MixKinds: true})
		w.NoErr(err)
		require.EqualValues(w, 1, report.Deleted)
		require.Equal(w, data{version: "long", "c": "1"}, contents(w, db, true))
	})
}

// Each limit holds whatever the other is: the stores may accept a longer key than by default, or only a shorter one.
func TestRejectedRawExtremeLeavesTheRangeUnchanged(t *testing.T) {
	for _, c := range []struct{ keyLimit, keySize, valueSize int }{{1000, 1001, 9000}, {8192, 8192, smallEntrySize}} {
		withStores(t, 1, true, 0, smallEntrySize, func(f foreignStore, db *app.Client) {
			for _, verb := range []ports.Verb{ports.VerbRawBatchPut, ports.VerbRawDelete} {
				f.w.Intercept(verb, func(x *sim.Exchange) { // like a store with a smaller max-key-size
					switch q := x.Request.(type) {
					case *ports.RawBatchPutRequest:
						if len(q.Pairs[0].Key) > c.keyLimit {
							x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge})
						}
					case *ports.RawDeleteRequest:
						if len(q.Key) > c.keyLimit {
							x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge})
						}
					}
				})
			}
			text := dumpText(data{strings.Repeat("k", c.keySize): "1", "large": strings.Repeat("v", c.valueSize)}, true)
			_, err := Load(f.w.Context(), db, file(text), LoadOptions{Replace: true})
			require.ErrorIs(f.w, err, app.ErrTooLarge)
			require.Empty(f.w, contents(f.w, db, true), "%+v", c)
		})
	}
}

// A pair of this size is flushed before the commit.
func TestAtomicReplaceFailsWithAPairThatStoresReject(t *testing.T) {
	simulate(t, sim.Config{Stores: 1}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, data{"old": "1"})
		text := dumpText(data{"a": "1", "large": strings.Repeat("v", defaultRaftEntrySize)}, false)
		_, err := Load(w.Context(), db, file(text), LoadOptions{Replace: true, Atomic: true})
		require.ErrorIs(w, err, app.ErrTooLarge)
		require.Equal(w, data{"old": "1"}, contents(w, db, false))
	})
}
