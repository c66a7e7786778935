package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A plug-in runs once on each pair of the range, in region order. If a reply is lost, the call fails instead of running
// the plug-in again.
func TestRawCoprocessorRunsOnceOnEachPair(t *testing.T) {
	t.Parallel()
	ended := map[app.Outcome]int{}
	rapid.Check(t, func(t *rapid.T) {
		chooser := sim.NewSeeded(rapid.Uint64().Draw(t, "seed"), sim.AllFaults)
		cfg := sim.Config{RawKeys: true, Splits: keyList("b", "c", "cc"), Chooser: chooser}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
			runs := map[string]int{}
			w.InstallPlugin("join", func(pairs []ports.Pair, data []byte) ([]byte, error) {
				var keys [][]byte
				for _, p := range pairs {
					keys = append(keys, p.Key)
					runs[string(p.Key)]++
				}
				return bytes.Join(keys, data), nil
			})
			for _, k := range []string{"a", "aa", "b", "ba", "cb", "cc", "d"} {
				require.NoError(t, db.Raw().Put(ctx, []byte(k), []byte("v")))
			}
			w.Split([]byte("ba"))
			var parts [][]byte
			var failure error
			for part, err := range db.Raw().Coprocessor(ctx, "join", "*", keyRange("aa", "d"), []byte(",")) {
				if failure = err; err == nil {
					parts = append(parts, part)
				}
			}
			for k, n := range runs {
				require.Equal(t, 1, n, "runs on %s", k)
			}
			if failure == nil {
				require.Equal(t, "aa;b;ba;cb;cc", string(bytes.Join(parts, []byte(";"))))
				ended[app.Applied]++
				return
			}
			ended[app.OutcomeOf(failure)]++
		})
	})
	if !testing.Short() { // a short run has too few cases
		require.Positive(t, ended[app.Applied])
	}
}

func TestRawCoprocessorReportsPluginAndArgumentErrors(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{RawKeys: true}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		w.InstallPlugin("broken", func([]ports.Pair, []byte) ([]byte, error) { return nil, errors.New("out of order") })
		call := func(plugin, version string, rng app.KeyRange) error {
			for _, err := range db.Raw().Coprocessor(ctx, plugin, version, rng, nil) {
				if err != nil {
					return err
				}
			}
			return nil
		}
		err := call("broken", "*", app.KeyRange{})
		require.ErrorIs(t, err, app.ErrRejected)
		require.Equal(t, app.Unknown, app.OutcomeOf(err), "it may have written something before")
		require.Contains(t, fmt.Sprintf("%+v", err), "out of order")
		require.ErrorIs(t, call("absent", "*", app.KeyRange{}), app.ErrRejected)
		require.ErrorIs(t, call("", "*", app.KeyRange{}), app.ErrMisuse)
		require.ErrorIs(t, call("broken", "", app.KeyRange{}), app.ErrMisuse)
		require.ErrorIs(t, call("broken", "*", keyRange("b", "a")), app.ErrMisuse)
		require.NoError(t, call("broken", "*", keyRange("a", "a")))
	})
}

func TestMissingPluginIsNotApplied(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{RawKeys: true}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		n := 0
		for _, err := range db.Raw().Coprocessor(ctx, "nosuch", "*", app.KeyRange{}, nil) {
			require.ErrorIs(t, err, app.ErrRejected)
			require.Equal(t, app.NotApplied, app.OutcomeOf(err))
			n++
		}
		require.Equal(t, 1, n)
	})
}

// A plug-in writes one key, and its next write gets a region error. TiKV returns that region error for the whole
// request (src/coprocessor_v2/endpoint.rs: handle_request_impl, extract_region_error). The plug-in must not run again.
func TestRegionErrorFromAPluginIsUnknown(t *testing.T) {
	t.Parallel()
	for _, kind := range []ports.FaultKind{
		ports.FaultNotLeader, ports.FaultServerIsBusy, ports.FaultEpochNotMatch, ports.FaultDiskFull,
		ports.FaultRaftEntryTooLarge, ports.FaultProposalInMergingMode,
	} {
		runTask(t, sim.Config{RawKeys: true, Chooser: sim.Boring{}},
			func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
				runs := 0
				w.InstallPlugin("writes", func([]ports.Pair, []byte) ([]byte, error) { runs++; return nil, nil })
				requests := 0
				w.Intercept(ports.VerbRawCoprocessor, func(x *sim.Exchange) {
					if requests++; requests == 1 {
						x.OnReply(func(ports.Reply) { x.AnswerRegionError(ports.RegionFault{Kind: kind}) })
					}
				})
				db, _, err := embed.Tasks(w, "user", 1)
				require.NoError(t, err)
				var failure error
				for _, err := range db.Raw().Coprocessor(ctx, "writes", "*", app.KeyRange{}, nil) {
					failure = err
				}
				if runs != 1 || app.OutcomeOf(failure) != app.Unknown {
					t.Errorf("fault %d: the plug-in has run %d times, and the call is %v: %v",
						kind, runs, app.OutcomeOf(failure), failure)
				}
				require.NoError(t, db.Close(ctx))
			})
	}
}
