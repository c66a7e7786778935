//go:build overlay

package overlay

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var onlyPartitions = sim.Config{Faults: sim.FaultsOf(sim.FaultCutOff, sim.FaultPartition)}

// succeeds reports whether a POST, which net/http does not repeat, gets the status 200 in time.
func succeeds(timeout time.Duration, url string) bool {
	resp, err := (&http.Client{Timeout: timeout}).Post(url, "", nil)
	return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
}

// faultsLast starts a task, so that faults strike for d.
func faultsLast(w *simtest.World, d time.Duration) {
	w.Go("user", func(context.Context) error {
		time.Sleep(d)
		return nil
	})
}

// failover runs a standby that pings its primary each second, and tells onPing whether it has missed five pings.
func failover(w *simtest.World, onPing func(takesOver bool)) {
	w.Host("primary", func(context.Context) error { return http.ListenAndServe(":80", answer("")) })
	w.Host("standby", func(context.Context) error {
		for missed := 0; ; time.Sleep(time.Second) {
			missed++
			if succeeds(time.Second, "http://primary") {
				missed = 0
			}
			onPing(missed == 5)
		}
	})
	faultsLast(w, 20*time.Second)
}

func TestStandbyLosesALivePrimary(t *testing.T) {
	simtest.Check(t, sim.Config{Faults: allFaults.Faults &^ onlyKills.Faults}, testOf(func(w *simtest.World) {
		failover(w, func(takesOver bool) { w.Sometimes("the standby takes over from a live primary", takesOver) })
	}))
}

func TestPartitionShrinksToOneLineAndNeedsItsClass(t *testing.T) {
	test := func(w *simtest.World) {
		failover(w, func(takesOver bool) { require.False(w, takesOver) })
	}
	failed := trySeeds(t, onlyPartitions, 20, test)
	require.NotEmpty(t, failed)
	small := simtest.Shrink(t, onlyPartitions, failed[0].Transcript, 200, testOf(test))
	require.Equal(t, 1, small.Len(), small)
	require.Regexp(t, `(?s)!! cut-off: for (15|30)s, a partition .*\nhost-partition \d+=\d+\n`, small.String())

	require.False(t, simtest.Replay(t, onlyCuts, small, testOf(test)).Failed())
	requirePasses(t, onlyCuts, 20, test)
}

// withPartition returns a transcript whose only decision is a partition.
func withPartition(t *testing.T, decision string) *simtest.Transcript {
	tr, err := simtest.ParseTranscript("seed 0x0\nruntime seeded\nclasses cut-off\nhost-partition " + decision)
	require.NoError(t, err)
	return tr
}

// reachesCluster opens a new client, and reports whether it gets a timestamp.
func reachesCluster(w *simtest.World) bool {
	db, err := tikvx.Open(w.Context(), nil, tikvx.WithDefaultTimeout(time.Second))
	w.NoErr(err)
	return errorOf(db.Timestamp(w.Context())) == nil
}

func TestShapesOfPartitions(t *testing.T) {
	// No request succeeds if one direction is blocked.
	for decision, want := range map[string]string{
		"0=2": "a-b b-a", "0=5": "a-b b-a", "0=8": "a-b a-c b-a c-a", "0=11": "a-b a-c a-cluster b-a c-a",
	} {
		failed := make(chan string, 100)
		r := simtest.Replay(t, sim.Config{}, withPartition(t, decision), testOf(func(w *simtest.World) {
			hosts := []string{"a", "b", "c"}
			probe := func(from string) {
				for _, to := range hosts {
					if !succeeds(time.Second, "http://"+to) {
						failed <- from + "-" + to
					}
				}
				if !reachesCluster(w) {
					failed <- from + "-cluster"
				}
			}
			for i, name := range hosts {
				w.Host(name, func(ctx context.Context) error {
					go http.ListenAndServe(":80", answer(""))
					time.Sleep(time.Duration(1+i) * time.Second)
					probe(name)
					time.Sleep(20 * time.Second)
					probe(name)
					return idle(ctx)
				})
			}
			faultsLast(w, 30*time.Second)
			time.Sleep(10 * time.Second)
			probe("test")
		}))
		require.Empty(t, r.Failures)
		var broken []string
		for len(failed) > 0 {
			broken = append(broken, <-failed)
		}
		slices.Sort(broken)
		require.Equal(t, want, strings.Join(broken, " "), r.Transcript)
	}
}

func TestPartitionIsolatesAReplicaThatOnlyCallsTheCluster(t *testing.T) {
	var outage time.Duration
	r := simtest.Replay(t, sim.Config{}, withPartition(t, "0=2"), testOf(func(w *simtest.World) {
		faultsLast(w, time.Minute)
		w.Host("other", idle)
		inHost(w, "leader", func() {
			db, err := tikvx.Open(w.Context(), nil)
			w.NoErr(err)
			began := time.Now()
			require.ErrorIs(w, errorOf(db.Get(w.Context(), []byte("k"))), tikvx.ErrNotFound)
			outage = time.Since(began)
		})
	}))
	require.Empty(t, r.Failures)
	require.GreaterOrEqual(t, outage, 15*time.Second)
	require.Less(t, outage, 20*time.Second)
}

func TestPartitionsOfARunLastAtMost30Seconds(t *testing.T) {
	line, longest := regexp.MustCompile(`for (\d+s), a partition`), 0
	for seed := range uint64(20) {
		r := simtest.Try(t, onlyPartitions, seed, testOf(func(w *simtest.World) {
			failover(w, func(bool) {})
			faultsLast(w, 2*time.Minute)
		}))
		var total time.Duration
		partitions := line.FindAllStringSubmatch(strings.Join(r.Transcript.Story, "\n"), -1)
		for _, match := range partitions {
			d, err := time.ParseDuration(match[1])
			require.NoError(t, err)
			total += d
		}
		require.LessOrEqual(t, total, 30*time.Second)
		longest = max(longest, len(partitions))
	}
	require.Greater(t, longest, 1)
}
