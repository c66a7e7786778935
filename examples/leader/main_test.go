package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestAnotherWorkerTakesOver(t *testing.T) {
	// These faults cause no outage, which would end more leases than those of the crashed worker.
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultSplit, sim.FaultBusy)}
	simtest.Check(t, cfg, func(w *simtest.World, db *tikvx.Client) {
		var out strings.Builder
		w.Go("main", func(ctx context.Context) error {
			return run(ctx, func(name string) (*tikvx.Client, error) { return w.Client(name), nil }, &out)
		})
		w.Wait()
		lines := strings.Split(out.String(), "\n")
		require.Len(w, lines, 4)
		first, second := lines[0][:3], lines[2][:3]
		left := slices.DeleteFunc([]string{"ada", "bob", "cat"}, func(name string) bool { return name == first })
		require.Contains(w, left, second)
		require.Equal(w, fmt.Sprintf("%s leads; alive: ada bob cat\n%[1]s crashes\n%s leads; alive: %s\n", first, second,
			strings.Join(left, " ")), out.String())
		report, err := db.Get(w.Context(), []byte(reportKey))
		w.NoErr(err)
		require.Equal(w, "written by "+second, string(report))
	})
}

func TestMemberComesBackAfterAnOutage(t *testing.T) {
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, leave := context.WithCancel(w.Context())
		defer leave()
		w.Go("ada", func(context.Context) error { return work(ctx, db, "ada", nil) })
		time.Sleep(time.Second)
		w.Do(func(c *sim.World) { c.RestartPD(2 * ttl) })
		time.Sleep(3 * ttl)
		alive, err := listMembers(ctx, db)
		w.NoErr(err)
		require.Equal(w, []string{"ada"}, alive)
		leave()
		w.Wait()
	})
}

// A worker leaves only after it has written as the leader, so the run ends only if each worker gets its turn.
func TestEachWorkerLeadsDespiteFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		for _, name := range []string{"ada", "bob"} {
			w.Process(name, func(ctx context.Context, db *tikvx.Client) error {
				ctx, leave := context.WithCancel(ctx)
				defer leave()
				elected := make(chan string)
				go func() {
					select {
					case <-elected:
						time.AfterFunc(ttl/2, leave)
					case <-ctx.Done():
					}
				}()
				if err := work(ctx, db, name, elected); ctx.Err() == nil {
					return fmt.Errorf("the worker has given up: %w", err)
				}
				return nil
			})
		}
	})
}
