package dump

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// withOtherKind runs a test for each kind of keys, on a cluster that has a key of the other kind.
func withOtherKind(t *testing.T, test func(w *simtest.World, db *app.Client, raw bool)) {
	for _, raw := range []bool{false, true} {
		simulate(t, sim.Config{API: sim.APIV1}, 1, func(w *simtest.World, db *app.Client) {
			store(w, w.Client("other"), !raw, data{"a": "1"})
			test(w, db, raw)
		})
	}
}

func TestKeysAreNotLoadedBesideTheOtherKind(t *testing.T) {
	withOtherKind(t, func(w *simtest.World, db *app.Client, raw bool) {
		text := dumpText(numbered(1), raw)
		for _, opts := range []LoadOptions{{}, {Overwrite: true}, {DryRun: true}} {
			_, err := Load(w.Context(), db, file(text), opts)
			require.ErrorIs(w, err, ErrKind)
		}
		require.Empty(w, contents(w, db, raw))
		_, err := Load(w.Context(), db, file(text), LoadOptions{MixKinds: true})
		w.NoErr(err)
		require.Equal(w, numbered(1), contents(w, db, raw))
	})
}

func TestTextIsNotLoadedAmongTheOtherKindInLaterRegions(t *testing.T) {
	var splits [][]byte
	for i := range rangeread.ProbeRegions + 1 {
		splits = append(splits, fmt.Appendf(nil, "%02d", i))
	}
	simulate(t, sim.Config{API: sim.APIV1, Splits: splits}, 1, func(w *simtest.World, db *app.Client) {
		store(w, w.Client("other"), false, data{"b": "1"})
		require.False(w, HasKeys(w.Context(), db, false))
		_, err := Load(w.Context(), db, file("key,value\na,1\nc,2\n"), LoadOptions{Raw: true})
		require.ErrorIs(w, err, ErrKind)
		require.Empty(w, contents(w, db, true))
	})
}

func TestSearchForTheOtherKindIsRepeatedAfterAStall(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1}, 1, func(w *simtest.World, db *app.Client) {
		store(w, w.Client("other"), false, data{"a": "1"})
		stalledUntil := time.Now().Add(2500 * time.Millisecond)
		w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) { x.Delay(max(time.Until(stalledUntil), 0)) })
		_, err := Load(w.Context(), db, file("key,value\nb,1\nc,2\n"), LoadOptions{Raw: true})
		require.ErrorIs(w, err, ErrKind)
	})
}

func TestDumpOfTheWrongKindIsNotValid(t *testing.T) {
	withOtherKind(t, func(w *simtest.World, db *app.Client, raw bool) {
		var text strings.Builder
		_, err := Write(w.Context(), db, &text, WriteOptions{Raw: raw})
		require.ErrorIs(w, err, ErrKind)
		require.NotContains(w, text.String(), dumpfile.TrailerMember)

		store(w, db, raw, data{"b": "2"})
		for _, prefix := range []string{"b", "none"} {
			report, err := Write(w.Context(), db, io.Discard, WriteOptions{Raw: raw, Range: app.PrefixRange([]byte(prefix))})
			require.NoError(w, err, "a cluster with both kinds can be dumped")
			require.True(w, report.OtherKind)
		}
	})
}

func TestDumpOfARangeWithOnlyTheOtherKindFails(t *testing.T) {
	for _, c := range []struct{ raw, keyspace bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		cfg, opts := sim.Config{API: sim.APIV1}, []app.ClientOption(nil)
		if c.keyspace {
			cfg, opts = sim.Config{API: sim.APIV2}, append(opts, app.WithKeyspace("DEFAULT"))
		}
		simulate(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
			db := w.Client("dump", opts...)
			store(w, db, c.raw, data{"both/1": "1", "own/1": "1"})
			store(w, w.Client("other", opts...), !c.raw, data{"both/2": "1", "other/long key": "1"})
			for name, inRange := range map[string]bool{"both/": true, "own/": false, "none/": false, "other/long key!": false} {
				report, err := Write(w.Context(), db, io.Discard, WriteOptions{Raw: c.raw, Range: prefix(name)})
				require.NoError(w, err, "%s %+v", name, c)
				require.Equal(w, [2]bool{true, inRange}, [2]bool{report.OtherKind, report.OtherKindInRange}, "%s %+v", name, c)
			}
			for _, name := range []string{"other/", "other/long key"} {
				var text strings.Builder
				_, err := Write(w.Context(), db, &text, WriteOptions{Raw: c.raw, Range: prefix(name)})
				require.ErrorIs(w, err, ErrKind, "%s %+v", name, c)
				require.NotContains(w, text.String(), dumpfile.TrailerMember)
			}
		})
	}
}

func TestEmptyDumpFailsIfTheSearchForTheOtherKindDoes(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1}, 1, func(w *simtest.World, db *app.Client) {
		store(w, w.Client("other"), true, data{"a": "1"})
		defer w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) { x.Drop() })()
		_, err := Write(w.Context(), db, io.Discard, WriteOptions{})
		require.ErrorIs(w, err, app.ErrUnavailable)
	})
}

func TestDumpFindsTheOtherKindBehindEmptyRegions(t *testing.T) {
	for _, c := range []struct{ raw, keyspace bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		cfg, opts := sim.Config{API: sim.APIV1}, []app.ClientOption(nil)
		if c.keyspace {
			cfg = sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "a"}}}
			opts = append(opts, app.WithKeyspace("a"))
		}
		simulate(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
			db, other := w.Client("dump", opts...), w.Client("other", opts...)
			admin := other.Admin()
			if !c.raw {
				admin = admin.Raw()
			}
			var splits [][]byte
			for i := range rangeread.ProbeRegions + 1 {
				splits = append(splits, fmt.Appendf(nil, "%02d", i))
			}
			_, err := admin.SplitRegions(w.Context(), splits)
			w.NoErr(err)
			_, err = Write(w.Context(), db, io.Discard, WriteOptions{Raw: c.raw})
			require.NoError(w, err, "an empty cluster can be dumped")
			store(w, other, !c.raw, data{"a": "1"})
			require.False(w, HasKeys(w.Context(), db, !c.raw))
			_, err = Write(w.Context(), db, io.Discard, WriteOptions{Raw: c.raw})
			require.ErrorIs(w, err, ErrKind, "%+v", c)
			store(w, db, c.raw, data{"b": "2"})
			_, err = Write(w.Context(), db, io.Discard, WriteOptions{Raw: c.raw, Range: app.PrefixRange([]byte("none"))})
			require.NoError(w, err, "a cluster with both kinds can be dumped")
		})
	}
}

// TiKV stores a long transactional value where raw scans see it. The simulator does not, so the test writes that key.
func TestLongTransactionalValuesAreNotTakenForRawKeys(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1}, 1, func(w *simtest.World, db *app.Client) {
		raw := w.Client("raw")
		store(w, db, false, data{"a": "long"})
		store(w, raw, true, data{string(key.AppendMemcomparable(nil, []byte("a"))) + "start-ts": "long"})
		require.False(w, HasKeys(w.Context(), db, true))
		_, err := Write(w.Context(), raw, io.Discard, WriteOptions{Raw: true})
		require.ErrorIs(w, err, ErrKind)
		store(w, raw, true, data{"b": "raw"})
		require.True(w, HasKeys(w.Context(), db, true))
	})
}

func TestKeyspaceTakesBothKindsAndDumpReportsTheOther(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}}}
	simulate(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
		for _, name := range []string{"a", "b"} {
			db, raw := w.Client(name, app.WithKeyspace(name)), name == "b"
			store(w, db, !raw, data{"a": "1"})
			require.False(w, HasKeys(w.Context(), db, raw))
			_, err := Write(w.Context(), db, io.Discard, WriteOptions{Raw: raw})
			require.ErrorIs(w, err, ErrKind)
			require.ErrorContains(w, err, "the keyspace has")
			_, err = Load(w.Context(), db, file(dumpText(numbered(1), raw)), LoadOptions{})
			w.NoErr(err)
			report, err := Write(w.Context(), db, io.Discard, WriteOptions{Raw: raw, Range: app.PrefixRange([]byte("none"))})
			w.NoErr(err)
			require.True(w, report.OtherKind)
		}
	})
}

func TestSearchForKeysIsBoundedAndFixesNoKind(t *testing.T) {
	var splits [][]byte
	for i := range 3 * rangeread.ProbeRegions {
		splits = append(splits, fmt.Appendf(nil, "%02d", i))
	}
	simulate(t, sim.Config{Splits: splits}, 1, func(w *simtest.World, db *app.Client) {
		scans := 0
		w.Intercept(ports.VerbRawScan, func(*sim.Exchange) { scans++ })
		require.False(w, HasKeys(w.Context(), db, true))
		require.Equal(w, rangeread.ProbeRegions, scans)
		store(w, db, false, data{"0": "1"})
		require.True(w, HasKeys(w.Context(), db, false))
	})
}
