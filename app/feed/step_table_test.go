package feed_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// The client's timeout allows steps of five minutes, but a write to a table must commit within one. Steps do not grow
// beyond that. If the changes become slow only after the steps have grown, one step is wasted.
func TestSlowStepsFitIntoTheMinuteOfATable(t *testing.T) {
	const changes, each = 1500, 300 * time.Millisecond
	names := tuple.Of1[string](tuple.New("thumbnails"))
	thumbnails := table.New(tuple.Space(names), func(name string) []byte { return names.Key(name) })
	for quick, wasted := range map[int]int{0: 0, 500: 256} {
		simulate(t, sim.Config{}, func(s *service) {
			s.NoErr(s.db.Update(s.Context(), func(_ context.Context, tx *app.Txn) error {
				for i := range changes {
					s.NoErr(tx.Put(orderKey(i), []byte("x")))
				}
				return nil
			}))
			calls := 0
			s.NoErr(runFor(s.Context(), s.db, func(ctx context.Context, tx *app.Txn, step []app.Change) error {
				if calls >= quick {
					time.Sleep(time.Duration(len(step)) * each)
				}
				calls += len(step)
				return thumbnails.Put(ctx, tx, string(step[len(step)-1].Key))
			}, feed.Options{Existing: true}, 8*time.Minute))
			require.Equal(s, changes+wasted, calls)
			_, err := s.db.Get(s.Context(), names.Key(string(orderKey(changes-1))))
			s.NoErr(err)
		}, app.WithDefaultTimeout(5*time.Minute))
	}
}
