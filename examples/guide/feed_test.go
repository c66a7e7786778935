package guide

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var journalKey = []byte("journal")

// journalFeed appends the value of each order to one key, which shows repeated, lost and reordered changes.
func journalFeed(db *tikvx.Client) feed {
	apply := func(ctx context.Context, tx *tikvx.Txn, c tikvx.Change) error {
		old, err := tx.Get(ctx, journalKey)
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		return tx.Put(journalKey, slices.Concat(old, c.Value))
	}
	return feed{db: db, name: "journal", watched: orders.Range(), apply: apply}
}

func journal(w *simtest.World, db *tikvx.Client) string {
	value, err := snapshot(w, db).Get(w.Context(), journalKey)
	if !errors.Is(err, tikvx.ErrNotFound) {
		w.NoErr(err)
	}
	return string(value)
}

// runFor runs a feed for a span of virtual time. It returns nil if the feed has run until the end.
func runFor(ctx context.Context, f feed, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	if err := f.run(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

func TestFeedAppliesEachChangeOnceDespiteKillsAndARival(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		position, err := journalFeed(db).start(w.Context())
		w.NoErr(err)
		w.NoErr(journalFeed(db).protect(w.Context(), position)) // the first run's start, which the orders must follow
		w.Go("shop", func(ctx context.Context) error {
			for i, item := range []string{"a", "b", "c"} {
				for err := error(tikvx.ErrConflict); err != nil && !errors.Is(err, tikvx.ErrKeyExists); {
					err = placeOrder(ctx, db, "ada", uint64(i), []byte(item))
				}
				time.Sleep(time.Second) // virtual time
			}
			return nil
		})
		for _, name := range []string{"feed", "rival"} {
			w.Process(name, func(ctx context.Context, db *tikvx.Client) error {
				for range 2 {
					w.Sometimes("a run is overtaken", errors.Is(runFor(ctx, journalFeed(db), 2*time.Second), errOvertaken))
				}
				return nil
			})
		}
		w.Wait()
		for i := 0; len(journal(w, db)) < 3 && i < 8; i++ {
			_ = runFor(w.Context(), journalFeed(db), 2*time.Second<<i) // a late commit can overtake it
		}
		require.Equal(w, "abc", journal(w, db))
	})
}

func TestBarrierProtectsAStoppedFeedFromGC(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, f := w.Context(), journalFeed(db)
		collectAfter := func(downtime time.Duration) {
			time.Sleep(downtime) // virtual time
			_, err := db.Admin().GC(ctx, 10*time.Minute)
			w.NoErr(err)
		}
		w.NoErr(runFor(ctx, f, time.Second))
		put(w, db, orders.Key("ada", 1), "a")
		put(w, db, orders.Key("ada", 1), "b")
		collectAfter(15 * time.Minute)
		w.NoErr(runFor(ctx, f, 130*time.Second))
		require.Equal(w, "ab", journal(w, db))

		state, err := db.Admin().GCState(ctx)
		w.NoErr(err)
		require.Len(w, state.Barriers, 1)
		require.WithinDuration(w, snapshot(w, db).TS().Time(), state.Barriers[0].TS.Time(), 70*time.Second, "an idle feed")

		w.NoErr(db.Admin().DeleteBarrier(ctx, "feed-journal"))
		collectAfter(15 * time.Minute)
		require.ErrorIs(w, runFor(ctx, f, time.Minute), tikvx.ErrTooOld)
		for _, err := range db.Watch(ctx, f.watched, state.Barriers[0].TS) {
			require.ErrorIs(w, err, tikvx.ErrTooOld)
		}
	})
}

// Each commit has 60 changes, so the first step has two commits. The third commit fails once.
func TestFeedAppliesABacklogInWholeCommits(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, f, want := w.Context(), journalFeed(db), ""
		_, err := f.start(ctx)
		w.NoErr(err)
		for _, item := range []string{"a", "b", "\xff"} {
			w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
				for i := range uint64(60) {
					err = errors.Join(err, tx.Put(orders.Key("ada", i), []byte(item)))
				}
				return err
			}))
			want += strings.Repeat(item, 60)
		}
		failing, errBroken := f, errors.New("broken")
		failing.apply = func(ctx context.Context, tx *tikvx.Txn, c tikvx.Change) error {
			if string(c.Value) == "\xff" {
				return errBroken
			}
			return f.apply(ctx, tx, c)
		}
		require.ErrorIs(w, runFor(ctx, failing, time.Minute), errBroken)
		require.Equal(w, want[:120], journal(w, db))
		w.NoErr(runFor(ctx, f, 5*time.Second))
		require.Equal(w, want, journal(w, db))
	})
}

// Ten changes together take longer than the default timeout.
func TestFeedAppliesASlowBacklogCommitByCommit(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		f := journalFeed(db)
		_, err := f.start(w.Context())
		w.NoErr(err)
		for i := range uint64(10) {
			put(w, db, orders.Key("ada", i), strconv.FormatUint(i, 10))
		}
		slow := f
		slow.apply = func(ctx context.Context, tx *tikvx.Txn, c tikvx.Change) error {
			time.Sleep(5 * time.Second) // virtual time
			return f.apply(ctx, tx, c)
		}
		ctx, cancel := context.WithCancel(w.Context())
		defer time.AfterFunc(2*time.Minute, cancel).Stop()
		require.ErrorIs(w, slow.run(ctx), context.Canceled)
		require.Equal(w, "0123456789", journal(w, db))
	})
}

func TestRetriesOfAStuckFeedDoNotExtendItsBarrier(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		f := journalFeed(db)
		position, err := f.start(w.Context())
		w.NoErr(err)
		time.Sleep(10 * time.Minute) // virtual time
		w.NoErr(f.protect(w.Context(), position))
		state, err := db.Admin().GCState(w.Context())
		w.NoErr(err)
		require.InDelta(w, maxDowntime-10*time.Minute, state.Barriers[0].TTL, float64(5*time.Second))
	})
}

func TestRivalFeedsApplyAChangeOnceDespiteAdvance(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		f := journalFeed(db)
		_, err := f.start(w.Context())
		w.NoErr(err)
		put(w, db, orders.Key("ada", 1), "a")
		for i, name := range []string{"feed", "rival"} {
			late := f
			late.apply = func(ctx context.Context, tx *tikvx.Txn, c tikvx.Change) error {
				time.Sleep(time.Duration(2+i) * time.Second) // virtual time
				if _, err := tx.Advance(ctx); err != nil {
					return err
				}
				return f.apply(ctx, tx, c)
			}
			w.Go(name, func(ctx context.Context) error {
				if err := runFor(ctx, late, 10*time.Second); !errors.Is(err, errOvertaken) {
					return err
				}
				return nil
			})
		}
		w.Wait()
		require.Equal(w, "a", journal(w, db))
	})
}

func TestFeedRejectsABadPositionOrRange(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		f := journalFeed(db)
		put(w, db, positions.Key(f.name), "-1")
		require.ErrorIs(w, f.run(w.Context()), strconv.ErrSyntax)
		f.watched = positions.Range()
		require.ErrorIs(w, f.run(w.Context()), errOwnPosition)
	})
}
