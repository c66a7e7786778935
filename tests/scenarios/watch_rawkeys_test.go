package scenarios_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/ports"
)

// putLongValues writes versions of each key, with values that a raw scan returns.
func putLongValues(w *simtest.World, db *tikvx.Client, versions int, keys ...string) {
	for _, key := range keys {
		for range versions {
			putKey(w, db, key, strings.Repeat("v", 300))
		}
	}
}

// splitAfterFirstPage splits a region at key when the watch of a client requests its second page.
func splitAfterFirstPage(w *simtest.World, client, key string) (scans *int) {
	scans = new(int)
	w.Do(func(w *sim.World) {
		intercept(w, client, ports.VerbRawScan, func(*sim.Exchange) {
			*scans++
			if *scans == 2 {
				w.Split(b(key))
			}
		})
	})
	return scans
}

func TestRawKeyBehindLongValuesIsFound(t *testing.T) {
	config := tikvx.SingleKey(b("config"))
	jobs := map[string]func(context.Context, *simtest.World, *tikvx.Client) error{
		"watch": func(ctx context.Context, w *simtest.World, db *tikvx.Client) error {
			for _, err := range db.Watch(ctx, config, freshTS(w, db)) {
				if err != nil {
					return err
				}
			}
			return nil
		},
		"backup": func(ctx context.Context, _ *simtest.World, db *tikvx.Client) error {
			return backup.Run(ctx, db, t.TempDir(), backup.Options{Every: time.Second})
		},
		"split between pages": func(ctx context.Context, w *simtest.World, db *tikvx.Client) error {
			splitAfterFirstPage(w, "job", "m")
			return errorOf(db.WaitForChange(ctx, config, freshTS(w, db)))
		},
	}
	for name, job := range jobs {
		t.Run(name, func(t *testing.T) {
			runSeed(t, sim.Config{LongValuesInRawScans: true}, 1, func(w *simtest.World, db *tikvx.Client) {
				putLongValues(w, db, 16, "config", "job")
				raw := w.Client("raw").Raw()
				w.NoErr(raw.Put(w.Context(), b("leader"), b("a")))
				ctx, cancel := context.WithTimeout(w.Context(), 6*time.Second)
				defer cancel()
				err := job(ctx, w, w.Client("job"))
				require.ErrorIs(w, err, tikvx.ErrMisuse)
				require.ErrorContains(w, err, "(range): not safe to watch: it shares a region with raw keys")
				w.NoErr(raw.Put(w.Context(), b("leader"), b("b"))) // a violation if the region is watched
			})
		})
	}
}

func TestLongValuesAreNotTakenForRawKeys(t *testing.T) {
	ones := strings.Repeat("\xff", 9)
	for _, split := range []string{"s", "t", "t\x00", "u", "u\xff", "v", ones} {
		t.Run(fmt.Sprintf("%q", split), func(t *testing.T) {
			runSeed(t, sim.Config{LongValuesInRawScans: true}, 1, func(w *simtest.World, db *tikvx.Client) {
				putLongValues(w, db, 17, "t", "u"+ones, "\xff", ones)
				scans := splitAfterFirstPage(w, "watcher", split)
				o := startWatch(w, "watcher", tikvx.KeyRange{Start: b("s")})
				require.Less(w, o.delay(w, db, "t"), 2*time.Second)
				require.GreaterOrEqual(w, *scans, 4)
				log, _ := o.said()
				require.NotContains(w, log, "WARN")
			})
		})
	}
}

// Each region has long values for three pages.
func TestLongValuesHardlyDelayALargeWatch(t *testing.T) {
	regions := zoneRegions(300)
	start := func(visible bool) (took time.Duration, scans int) {
		cfg := sim.Config{LongValuesInRawScans: visible}
		for i := 1; i < regions; i++ {
			cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%05d", i))
		}
		runInZonesWith(t, cfg, func(z *zones) {
			for i := range regions {
				require.NoError(z, z.near.Update(z.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
					for n := 0; n < 33 && err == nil; n++ {
						err = tx.Put(fmt.Appendf(nil, "k%05d%c", i, 'A'+n), make([]byte, 256))
					}
					return err
				}))
			}
			var requests *requestCounter
			z.wall.Do(func(w *sim.World) { requests = countRequests(w, "far") })
			db := z.far()
			defer db.Close(context.Background())
			began := time.Now()
			for _, err := range db.Watch(z.Context(), zoneRange, z.now()) {
				require.NoError(z, err)
				break
			}
			took, scans = time.Since(began), requests.count(ports.VerbRawScan)
		})
		t.Logf("%d regions, long values visible: %v, first batch after %v, %d raw scans", regions, visible, took, scans)
		return took, scans
	}
	plainTime, plainScans := start(false)
	took, scans := start(true)
	require.Equal(t, plainScans+256, scans)
	require.Less(t, took, plainTime+1100*time.Millisecond, "at most one more interval of resolved timestamps")
}

func TestLongPollsSampleLittleAndLeaveAWatchItsPages(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{LongValuesInRawScans: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		before := freshTS(w, db)
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
			for n := range 400 {
				w.NoErr(tx.Put(fmt.Appendf(nil, "j/%05d", n), make([]byte, 300)))
			}
			return nil
		}))
		scans, job, poller := 0, tikvx.SingleKey(b("j/00001")), w.Client("poller")
		w.Do(func(w *sim.World) { intercept(w, "poller", ports.VerbRawScan, func(*sim.Exchange) { scans++ }) })
		const polls = 32
		for range polls {
			w.NoErr(errorOf(poller.WaitForChange(w.Context(), job, before)))
		}
		require.Equal(w, polls*(1+8), scans)

		time.Sleep(time.Second) // the stores end the subscriptions
		w.NoErr(w.Client("raw").Raw().Put(w.Context(), b("leader"), b("a")))
		ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
		defer cancel()
		require.ErrorIs(w, loopError(poller.Watch(ctx, job, before)), tikvx.ErrMisuse)
	})
}
