package feed_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

func TestExistingPairsComeInPagesBeforeTheChanges(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		const pairs = 12
		for i := range pairs {
			s.put(orderKey(i), make([]byte, 1<<20))
		}
		s.opts.Existing = true
		var keys [][]byte
		s.before = func(changes []app.Change) error {
			for _, c := range changes {
				require.Equal(s, len(keys) < pairs, c.StartTS == 0)
				keys = append(keys, c.Key)
			}
			require.Equal(s, len(keys) <= pairs, s.position() == 0)
			if len(keys) == 1 {
				s.write(pairs-1, pairs+1)
			}
			return nil
		}
		s.requireApplies(pairs+2, 5*time.Second)
		require.IsIncreasing(s, keys[:pairs])
	})
}

func TestAfterAppliesOnlyToANewFeed(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.write(0, 1)
		s.opts.After = s.snapshot().TS()
		s.write(0, 2)
		s.requireApplies(2, 5*time.Second)
		s.write(0, 3)
		s.requireApplies(5, 20*time.Minute)
		s.collect()
		s.requireApplies(5, 5*time.Second)

		s.NoErr(feed.Retire(s.Context(), s.db, feedKey))
		for _, s.opts.MaxLag = range []time.Duration{0, time.Minute} {
			err := s.runFor(time.Minute)
			require.ErrorIs(s, err, app.ErrTooOld)
			require.EqualError(s, err, app.ErrTooOld.Error()+": the feed cannot begin at After; begin it with Existing")
		}
		s.opts.After = s.snapshot().TS() + 1<<40
		require.ErrorIs(s, s.runFor(time.Minute), app.ErrMisuse)
		_, err := feed.Position(s.Context(), s.snapshot(), feedKey)
		require.ErrorIs(s, err, app.ErrNotFound)
		require.Empty(s, s.barriers())
	})
}

func TestStartCreatesAFeedOnce(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		ctx := s.Context()
		s.write(0, 1)
		for range 2 {
			s.NoErr(feed.Start(ctx, s.db, feedKey, orders, s.opts))
			s.write(0, 2)
		}
		require.ErrorIs(s, feed.Start(ctx, s.db, feedKey, app.PrefixRange([]byte("o")), s.opts), feed.ErrOtherSource)
		require.ErrorIs(s, feed.Start(ctx, s.db, orderKey(0), orders, s.opts), app.ErrMisuse)
		s.put([]byte("data"), []byte("x"))
		require.ErrorIs(s, feed.Start(ctx, s.db, []byte("data"), orders, s.opts), feed.ErrFormat)
		time.Sleep(20 * time.Minute)
		s.collect()
		s.requireApplies(4, 5*time.Second)
	})
}

func TestBadArgumentsStoreNothing(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		ctx := s.Context()
		run := func(key string, r app.KeyRange, opts feed.Options) error {
			return feed.Run(ctx, s.db, []byte(key), r, s.apply, opts)
		}
		_, err := feed.Position(ctx, nil, feedKey)
		for i, err := range []error{
			err, feed.Retire(ctx, nil, feedKey), feed.Run(ctx, s.db, feedKey, orders, nil, s.opts),
			run("", orders, s.opts), run("order/1", orders, s.opts), run("k", app.PrefixRange([]byte("r")), s.opts),
			run("k", app.KeyRange{Start: []byte("b"), End: []byte("a")}, s.opts),
			run("k", orders, feed.Options{MaxStep: -1}), run("k", orders, feed.Options{MaxLag: -1}),
			run("k", orders, feed.Options{Existing: true, After: 1}),
			run("k", orders, feed.Options{Watch: []app.WatchOption{app.WatchBuffer(1)}}),
		} {
			require.ErrorIs(s, err, app.ErrMisuse, i)
		}
		require.Empty(s, s.barriers())
	})
}

func TestOtherDataIsLeftAlone(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		record, err := s.snapshot().Get(s.Context(), feedKey)
		s.NoErr(err)
		for _, value := range [][]byte{
			[]byte("463267588036100096"), []byte("null"), []byte(`{"tikvx_feed":1}`),
			bytes.Replace(record, []byte(":1,"), []byte(":2,"), 1), bytes.Replace(record, []byte("}"), []byte(`,"a":1}`), 1),
		} {
			s.put(feedKey, value)
			_, err := feed.Position(s.Context(), s.snapshot(), feedKey)
			for _, err := range []error{err, s.runFor(time.Second), feed.Retire(s.Context(), s.db, feedKey)} {
				require.ErrorIs(s, err, feed.ErrFormat)
			}
			stored, err := s.snapshot().Get(s.Context(), feedKey)
			s.NoErr(err)
			require.Equal(s, value, stored)
		}
	})
}

func TestRestoredPositionIsRefused(t *testing.T) {
	var file bytes.Buffer
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.write(0, 3)
		s.requireApplies(3, 5*time.Second)
		other := app.PrefixRange([]byte("order"))
		require.ErrorIs(s, feed.Run(s.Context(), s.db, feedKey, other, s.apply, s.opts), feed.ErrOtherSource)
		_, err := dump.Write(s.Context(), s.db, &file, dump.WriteOptions{})
		s.NoErr(err)
	})
	restore := func(s *service) {
		_, err := dump.Load(s.Context(), s.db, bytes.NewReader(file.Bytes()), dump.LoadOptions{})
		s.NoErr(err)
		require.ErrorIs(s, s.runFor(time.Minute), feed.ErrOtherSource)
		_, err = feed.Position(s.Context(), s.snapshot(), feedKey)
		require.ErrorIs(s, err, feed.ErrOtherSource)
		require.Equal(s, 3, s.applied())
		require.Empty(s, s.barriers())

		s.NoErr(feed.Retire(s.Context(), s.db, feedKey))
		s.put(countKey, []byte("0"))
		s.opts.Existing = true
		s.requireApplies(3, 5*time.Second)
	}
	simulate(t, sim.Config{ClusterID: 2}, restore)
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, restore, app.WithKeyspace("shop"))
}

var keyspaces = []ports.Keyspace{{ID: 1, Name: "shop"}, {ID: 2, Name: "test"}}

func TestKeyspacesHaveTheirOwnBarriers(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, func(s *service) {
		s.create()
		other := s.Client("other", app.WithKeyspace("test"))
		s.NoErr(runFor(s.Context(), other, s.apply, s.opts, time.Second))
		s.NoErr(feed.Retire(s.Context(), other, feedKey))
		require.Len(s, s.barriers(), 1)
	}, app.WithKeyspace("shop"))
}

func TestRetireEndsARunAndFreesGC(t *testing.T) {
	for _, isReplaced := range []bool{false, true} {
		simulate(t, sim.Config{}, func(s *service) {
			s.Go("operator", func(ctx context.Context) error {
				time.Sleep(5 * time.Minute)
				require.WithinDuration(s, s.snapshot().TS().Time(), s.position().Time(), 65*time.Second)
				s.NoErr(feed.Retire(ctx, s.db, feedKey))
				s.NoErr(feed.Retire(ctx, s.db, feedKey))
				require.Empty(s, s.barriers())
				late := app.Barrier{Name: "feed-:feed%2Fcount", TS: s.snapshot().TS(), TTL: time.Hour} // as from the run
				s.NoErr(s.db.Admin().SetBarrier(ctx, late))
				if isReplaced {
					s.create()
				}
				return nil
			})
			require.ErrorIs(s, s.runFor(time.Hour), feed.ErrRetired)
			require.Equal(s, isReplaced, len(s.barriers()) == 1)
		})
	}
}

func TestOutagesOnlyDelayAFeedAndAreLogged(t *testing.T) {
	for _, existing := range []bool{false, true} {
		simulate(t, sim.Config{}, func(s *service) {
			s.opts.Existing = existing
			if !existing {
				s.create()
			}
			s.writeEach(10)
			outages := 0
			s.before = func([]app.Change) error {
				outages++
				if outages == 2 {
					s.Do(func(w *sim.World) { w.SilencePD(5 * time.Minute) })
				}
				return nil
			}
			ctx, cancel := context.WithTimeout(s.Context(), 8*time.Minute) // calls then retry by themselves
			defer cancel()
			require.ErrorIs(s, feed.Run(ctx, s.db, feedKey, orders, s.apply, s.opts), context.DeadlineExceeded)
			require.Equal(s, 10, s.applied())
			require.GreaterOrEqual(s, bytes.Count([]byte(s.logged()), []byte("a feed is delayed")), 4)
		})
	}
}

func TestCloseEndsARun(t *testing.T) {
	for _, failure := range []error{nil, &app.Error{Code: app.ErrUnavailable, Outcome: app.NotApplied}} {
		simulate(t, sim.Config{}, func(s *service) {
			s.create()
			s.write(0, 1)
			s.before = func([]app.Change) error { return failure }
			s.Go("closer", func(ctx context.Context) error {
				time.Sleep(time.Minute)
				return s.db.Close(ctx)
			})
			require.ErrorIs(s, s.runFor(time.Hour), app.ErrClosed)
		})
	}
}
