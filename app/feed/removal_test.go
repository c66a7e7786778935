package feed_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

func errorOf[T any](_ T, err error) error { return err }

func (s *service) removeVersions(r app.KeyRange) error {
	return errorOf(s.db.Admin().DeleteRange(s.Context(), r))
}

func TestVersionsStayUntilTheFeedHasAppliedTheirDeletion(t *testing.T) {
	simulate(t, sim.Config{}, func(s *service) {
		s.create()
		s.write(0, 3)
		s.requireApplies(3, 5*time.Second)
		err := s.removeVersions(orders)
		require.ErrorIs(s, err, app.ErrBlocked)
		require.ErrorContains(s, err, "db.DeleteRange")
		require.NotContains(s, err.Error(), "count", "the barrier's name has the feed's key")

		// The barrier still precedes the orders, and the range has no keys.
		s.NoErr(errorOf(s.db.DeleteRange(s.Context(), orders)))
		require.ErrorIs(s, s.removeVersions(orders), app.ErrBlocked)
		s.requireApplies(6, 5*time.Second)
		s.NoErr(s.removeVersions(orders))
	})
}

func TestFeedBlocksOnlyTheRemovalOfItsOwnKeys(t *testing.T) {
	cfg := sim.Config{Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}, {ID: 8, Name: "other"}}}
	simulate(t, cfg, func(s *service) {
		s.create()
		s.write(5, 6)
		s.put([]byte("old"), []byte("x"))
		s.put([]byte("price"), []byte("x"))
		s.NoErr(s.removeVersions(app.KeyRange{Start: []byte("o"), End: orderKey(5)}))
		s.NoErr(s.removeVersions(app.KeyRange{Start: orderKey(6)}))
		s.NoErr(s.removeVersions(app.SingleKey(countKey)))

		other := &service{World: s.World, db: s.Client("other", app.WithKeyspace("other"))}
		other.write(5, 6)
		other.put(feedKey, must(s.db.Get(s.Context(), feedKey)))
		s.NoErr(other.removeVersions(orders))

		require.ErrorIs(s, s.removeVersions(app.AllKeys()), app.ErrBlocked)
		s.NoErr(errorOf(s.db.Admin().IgnoringBackups().DeleteRange(s.Context(), orders)))
	}, app.WithKeyspace("app"))
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func TestEndedFeedBlocksNoRemoval(t *testing.T) {
	for name, end := range map[string]func(*service){
		"retired": func(s *service) { s.NoErr(feed.Retire(s.Context(), s.db, feedKey)) },
		"record deleted": func(s *service) {
			s.NoErr(errorOf(s.db.DeleteRange(s.Context(), app.SingleKey(feedKey))))
		},
		"expired": func(*service) { time.Sleep(12 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(s *service) {
				s.opts.MaxLag = 10 * time.Minute
				s.create()
				s.write(0, 1)
				require.ErrorIs(s, s.removeVersions(orders), app.ErrBlocked)
				end(s)
				s.NoErr(s.removeVersions(orders))
			})
		})
	}
}
