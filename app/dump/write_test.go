package dump

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/ports"
)

func splitsAt(keys ...string) (splits [][]byte) {
	for _, k := range keys {
		splits = append(splits, []byte(k))
	}
	return splits
}

func TestRoundTripKeepsEveryByte(t *testing.T) {
	pairs := numbered(40)
	for _, odd := range []string{"\x00", "\xff\xfe", "\"\\\n\r\t", "ü\u2028😀\U000e0001", "\ufeff", "\xed\xa0\x80"} {
		pairs[odd], pairs["value of "+odd] = "v", odd
	}
	for _, opts := range []WriteOptions{{}, {Gzip: true, Parallel: 1}, {Raw: true, Parallel: 2}} {
		if opts.Raw {
			pairs["empty"] = ""
		}
		cfg := sim.Config{RawKeys: opts.Raw, Splits: splitsAt("a", "b", "k0010", "k0030", "\xff")}
		var text string
		simulate(t, cfg, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, opts.Raw, pairs)
			text = dumpOf(w, db, opts)
		})
		require.Equal(t, opts.Gzip, strings.HasPrefix(text, "\x1f\x8b"))
		for _, open := range []func(string) io.Reader{file, pipe} {
			simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
				report, err := Load(w.Context(), db, open(text), LoadOptions{})
				w.NoErr(err)
				require.Equal(w, pairs, contents(w, db, opts.Raw))
				require.Equal(w, [2]int{len(pairs), len(pairs)}, [2]int{int(report.Keys), int(report.Written)})
			})
		}
	}
}

func TestDumpOfEmptyRangeLoads(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, data{"a": "1", "z": "2"})
		for _, r := range []app.KeyRange{app.PrefixRange([]byte("m\xff")), {Start: []byte("a"), End: []byte("a")}} {
			text := dumpOf(w, db, WriteOptions{Range: r})
			require.Equal(w, 2, strings.Count(text, "\n"))
			report, err := Load(w.Context(), db, file(text), LoadOptions{})
			w.NoErr(err)
			require.Equal(w, r, report.Range)
			require.Zero(w, report.Keys)
		}
	})
}

func TestDumpPipesIntoAnotherKeyspace(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "from"}, {ID: 2, Name: "to"}}}
	ctx := t.Context()
	from, wall, err := embed.Open(cfg, app.WithKeyspace("from"))
	require.NoError(t, err)
	defer from.Close(ctx)
	to, err := embed.Client(wall, "to", app.WithKeyspace("to"))
	require.NoError(t, err)
	defer to.Close(ctx)
	for i, raw := range []bool{false, true} {
		pairs := numbered(20 + i)
		_, err := Load(ctx, from, file(rowsOf(pairs)), LoadOptions{Raw: raw})
		require.NoError(t, err)
		r, out := io.Pipe()
		go func() {
			_, err := Write(ctx, from, out, WriteOptions{Raw: raw})
			out.CloseWithError(err)
		}()
		report, err := Load(ctx, to, r, LoadOptions{})
		require.NoError(t, err)
		require.EqualValues(t, len(pairs), report.Written)
		var text strings.Builder
		_, err = Write(ctx, to, &text, WriteOptions{Raw: raw})
		require.NoError(t, err)
		require.Equal(t, pairs, mustRead(t, text.String()))
	}
}

func TestRawPairsKeepTheirTimeOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw := w.Context(), db.Raw()
		for k, ttl := range map[string]time.Duration{"brief": 5 * time.Second, "long": time.Hour, "never": 0} {
			w.NoErr(raw.Put(ctx, []byte(k), []byte("v"), app.TTL(ttl)))
		}
		require.NotContains(w, dumpOf(w, db, WriteOptions{Raw: true, NoTTLs: true}), "expires")
		text := dumpOf(w, db, WriteOptions{Raw: true})
		require.Contains(w, text, `"ttls":true`)
		w.NoErr(raw.DeleteRange(ctx, []byte("a"), []byte("z")))
		time.Sleep(time.Minute)

		report, err := Load(ctx, db, file(text), LoadOptions{})
		w.NoErr(err)
		require.Equal(w, [2]int64{2, 1}, [2]int64{report.Written, report.Expired})
		require.Equal(w, data{"long": "v", "never": "v"}, contents(w, db, true))
		for k, want := range map[string]time.Duration{"long": 59 * time.Minute, "never": 0} {
			ttl, err := raw.TTL(ctx, []byte(k))
			w.NoErr(err)
			require.InDelta(w, want.Seconds(), ttl.Seconds(), 1)
		}
	})
}

func TestRawDumpOfStoresWithoutTTLs(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, true, numbered(3))
		longBound := app.KeyRange{Start: []byte(strings.Repeat("a", defaultStoredKeySize))}
		for _, r := range []app.KeyRange{{}, longBound} {
			text := dumpOf(w, db, WriteOptions{Raw: true, Range: r})
			require.Contains(w, text, `"ttls":false`)
			require.Equal(w, numbered(3), mustRead(w, text))
		}
		_, err := Write(w.Context(), db, io.Discard, WriteOptions{Raw: true, TTLs: true})
		require.ErrorIs(w, err, app.ErrRejected)
	})
}

func TestFailedProbeForTTLsNamesTheOptionThatOmitsIt(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, true, numbered(3))
		w.Intercept(ports.VerbRawCompareAndSwap, func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) { r.(*ports.RawCompareAndSwapReply).Text = "read-only" })
		})
		_, err := Write(w.Context(), db, io.Discard, WriteOptions{Raw: true})
		require.ErrorIs(w, err, app.ErrRejected)
		require.ErrorContains(w, err, "--ttls=false or NoTTLs")
		require.Equal(w, numbered(3), mustRead(w, dumpOf(w, db, WriteOptions{Raw: true, NoTTLs: true})))
	})
}

// The keys are in one region, so only the requests for one page are in flight.
func TestTTLsAreNotBoundByRoundTrips(t *testing.T) {
	keys := 40_000
	if testing.Short() {
		keys = 2000
	}
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, true, numbered(keys))
		for _, verb := range []ports.Verb{ports.VerbRawScan, ports.VerbRawGetKeyTTL} {
			w.Intercept(verb, func(x *sim.Exchange) { x.Delay(30 * time.Millisecond) })
		}
		rate := func(opts WriteOptions) float64 {
			began := time.Now()
			dumpOf(w, db, opts)
			return float64(keys) / time.Since(began).Seconds()
		}
		with := rate(WriteOptions{Raw: true})
		t.Logf("%.0f keys a second with TTLs, %.0f without", with, rate(WriteOptions{Raw: true, NoTTLs: true}))
		require.Greater(w, with, 2000.0)
	})
}

// writerFunc is a writer that calls a function.
type writerFunc func(p []byte) error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f(p) }

// beforeRows returns a writer to text that calls fn once, after the first line.
func beforeRows(text *strings.Builder, fn func()) io.Writer {
	return writerFunc(func(p []byte) error {
		if text.Write(p); text.Len() == len(p) {
			fn()
		}
		return nil
	})
}

func TestDumpIsSnapshotAndOutlastsGC(t *testing.T) {
	cfg := sim.Config{GCLife: 20 * time.Second, Splits: splitsAt("k0005", "k0010", "k0015")}
	simulate(t, cfg, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, numbered(20))
		var text strings.Builder
		_, err := Write(w.Context(), db, beforeRows(&text, func() {
			store(w, db, false, data{"k0019": "newer", "later": "1"})
			w.Do(func(world *sim.World) { world.Split([]byte("k0017")) })
			time.Sleep(time.Minute)
		}), WriteOptions{Parallel: 1})
		w.NoErr(err)
		require.Equal(w, numbered(20), mustRead(w, text.String()))
		state, err := db.Admin().GCState(w.Context())
		w.NoErr(err)
		require.Empty(w, state.Barriers)
	})
}

// discardEvents is a sink that ignores its events.
type discardEvents struct{}

func (discardEvents) Post(ports.Event) {}

// Under PD 8.5, client-go's collector sets the GC safe point whatever the barriers are, and publishes nothing.
func TestDumpFailsIfACollectorIgnoresItsBarrier(t *testing.T) {
	cfg := sim.Config{NoGCStates: true, Splits: splitsAt("k0005", "k0010", "k0015")}
	simulate(t, cfg, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, numbered(20))
		var text strings.Builder
		_, err := Write(w.Context(), db, beforeRows(&text, func() {
			store(w, db, false, data{"k0019": "newer"})
			w.Do(func(world *sim.World) {
				request := &ports.AdminRequest{Kind: ports.AdminUpdateGCSafePoint, TS: world.Reserve(1)}
				world.Client("client-go").AdministerServiceGC(request, ports.Never, ports.Tok{}, discardEvents{})
			})
			time.Sleep(10 * time.Millisecond)
			w.Do((*sim.World).Compact)
		}), WriteOptions{Parallel: 1})
		require.ErrorIs(w, err, app.ErrTooOld)
		require.NotContains(w, text.String(), dumpfile.TrailerMember)
	})
}

func TestSlowWriterLimitsTheReadAhead(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		pairs := numbered(rangeread.FirstPageKeys + 16)
		for k := range pairs {
			pairs[k] = strings.Repeat("v", rangeread.QueueMemory/2)
		}
		store(w, db, true, pairs)
		scans := 0
		w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
			if x.Request.(*ports.RawScanRequest).CF == "" { // not the search for transactional keys
				scans++
				x.Delay(time.Duration(scans-1) * 100 * time.Millisecond)
			}
		})
		full := errors.New("disk full")
		_, err := Write(w.Context(), db, writerFunc(func(p []byte) error {
			if len(p) < rangeread.QueueMemory {
				return nil // the first line
			}
			time.Sleep(10 * time.Second)
			return full
		}), WriteOptions{Raw: true, Parallel: 1})
		require.ErrorIs(w, err, full)
		// The first response is being written, two are queued, and the reader holds one.
		w.Do(func(*sim.World) { require.Equal(w, 4, scans) })
	})
}

func TestFailedDumpHasNoLastLine(t *testing.T) {
	for want, disturb := range map[error]func(*simtest.World, context.CancelFunc){
		app.ErrCancelled: func(_ *simtest.World, cancel context.CancelFunc) { cancel() },
		app.ErrUnavailable: func(w *simtest.World, _ context.CancelFunc) {
			w.Intercept(ports.VerbScan, func(x *sim.Exchange) { x.Drop() })
		},
		ErrBarrierLost: func(w *simtest.World, _ context.CancelFunc) {
			time.Sleep(time.Second)
			w.Do(func(world *sim.World) { world.SilencePD(6 * time.Minute) })
			time.Sleep(6 * time.Minute)
		},
	} {
		simulate(t, sim.Config{Splits: splitsAt("k0005")}, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, false, numbered(10))
			ctx, cancel := context.WithCancel(w.Context())
			defer cancel()
			var text strings.Builder
			report, err := Write(ctx, db, beforeRows(&text, func() { disturb(w, cancel) }), WriteOptions{Parallel: 1})
			require.ErrorIs(w, err, want)
			require.Empty(w, report.Checksum)
			_, err = Load(w.Context(), db, file(text.String()), LoadOptions{})
			require.ErrorIs(w, err, ErrIncomplete)
		})
	}
}

func TestDumpOutlastsAnOutageOfTwoMinutes(t *testing.T) {
	for verb, opts := range map[ports.Verb]WriteOptions{
		ports.VerbScan: {}, ports.VerbGet: {}, ports.VerbRawScan: {Raw: true},
		ports.VerbRawGetKeyTTL: {Raw: true},
	} {
		simulate(t, sim.Config{RawKeys: opts.Raw, Splits: splitsAt("k0002")}, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, opts.Raw, numbered(4))
			elected := time.Now().Add(2 * time.Minute)
			w.Intercept(verb, func(x *sim.Exchange) {
				if time.Now().Before(elected) {
					x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultNotLeader})
				}
			})
			backup := w.Client("backup", app.WithDefaultTimeout(10*time.Second))
			require.Equal(w, numbered(4), mustRead(w, dumpOf(w, backup, opts)))
			require.False(w, time.Now().Before(elected))
		})
	}
}

// PD lists the regions in pages. The dump continues after the last region that it has read.
func TestDumpOutlastsAnOutageOfPD(t *testing.T) {
	var splits [][]byte
	for i := range 520 {
		splits = append(splits, fmt.Appendf(nil, "k%04d", i))
	}
	simulate(t, sim.Config{RawKeys: true, Splits: splits}, 1, func(w *simtest.World, db *app.Client) {
		want := data{"k0000": "1", "k0510": "2", "k0511": "3", "k0519": "4"}
		store(w, db, true, want)
		var text strings.Builder
		silenced := false
		_, err := Write(w.Context(), db, &text, WriteOptions{Raw: true, OnProgress: func(r WriteReport) {
			if r.Regions == 100 && !silenced {
				silenced = true
				w.Do(func(world *sim.World) { world.SilencePD(90 * time.Second) })
			}
		}})
		w.NoErr(err)
		require.Equal(w, want, mustRead(w, text.String()))
	})
}

func TestClosingTheClientEndsADumpWithErrClosed(t *testing.T) {
	for _, raw := range []bool{false, true} {
		simulate(t, sim.Config{RawKeys: raw, Splits: splitsAt("k0005")}, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, raw, numbered(10))
			closeClient := func() { w.NoErr(db.Close(w.Context())) }
			_, err := Write(w.Context(), db, beforeRows(&strings.Builder{}, closeClient), WriteOptions{Raw: raw, Parallel: 1})
			require.ErrorIs(w, err, app.ErrClosed)
			require.NotErrorIs(w, err, ErrBarrierLost)
		})
	}
}

func TestInvalidOptionsAreMisuse(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		for _, opts := range []WriteOptions{
			{Raw: true, TTLs: true, NoTTLs: true},
			{TTLs: true}, {Raw: true, At: 1}, {Parallel: -1}, {Range: app.KeyRange{Start: []byte("b"), End: []byte("a")}},
		} {
			_, err := Write(w.Context(), db, io.Discard, opts)
			require.ErrorIs(w, err, app.ErrMisuse)
		}
		_, err := Write(w.Context(), nil, io.Discard, WriteOptions{})
		require.ErrorIs(w, err, app.ErrMisuse)
		for _, opts := range []LoadOptions{{Raw: true, Atomic: true}, {Parallel: maxWriters + 1}} {
			_, err := Load(w.Context(), db, file(rowsOf(numbered(1))), opts)
			require.ErrorIs(w, err, app.ErrMisuse)
		}
		_, err = Load(w.Context(), db, nil, LoadOptions{})
		require.ErrorIs(w, err, app.ErrMisuse)
	})
}
