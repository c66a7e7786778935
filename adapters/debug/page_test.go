package debug_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/debug"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func get(db *tikvx.Client, p *debug.Page, url string) string {
	w := httptest.NewRecorder()
	p.Handler(db).ServeHTTP(w, httptest.NewRequest("GET", url, nil))
	return w.Body.String()
}

func TestPageShowsClientStateWithoutSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, wall, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer first.Close(context.Background())
		page := debug.New()
		db, err := embed.Client(wall, "app", tikvx.WithHooks(page), tikvx.WithFlightRecorder(10, nil))
		require.NoError(t, err)
		defer db.Close(context.Background())
		require.Contains(t, get(db, page, "/"), "The client has used none yet.")

		secret := errors.New("<script>secret</script>")
		slow := func(ctx context.Context, tx *tikvx.Txn) error {
			time.Sleep(time.Second)
			return errors.Join(tx.Put([]byte("secret"), []byte("v")), secret)
		}
		require.ErrorIs(t, db.Update(t.Context(), slow), secret)
		for i := range 100 {
			require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put([]byte("k"), []byte(strconv.Itoa(i)))
			}))
		}
		text := get(db, page, "/")
		region := db.CachedRegions(1)[0]
		row := fmt.Sprintf("<tr><td>%d<td>%d<td>%d, ", region.ID, region.Leader, region.Stores[0])
		require.Contains(t, text, row)
		require.Contains(t, text, "reachable")
		require.Contains(t, text, "PD returns regions.")
		require.Less(t, strings.Index(text, "error of the application"), strings.Index(text, "<td>ok"), "slowest first")
		require.Equal(t, 50, strings.Count(text, "<td>update"))
		require.NotContains(t, text, "secret")
		require.Contains(t, get(db, page, "/?events"), "request Commit store=")

		time.Sleep(2 * time.Hour)
		require.Contains(t, get(db, page, "/"), "None was seen.")
	})
}

func TestPageShowsTheWaitForPD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := debug.New()
		db, wall, err := embed.Open(sim.Config{}, tikvx.WithHooks(page))
		require.NoError(t, err)
		defer db.Close(context.Background())
		wall.Do(func(w *sim.World) { w.DelayPD("", 700*time.Millisecond) })
		_, err = db.Timestamp(t.Context())
		require.NoError(t, err)
		text := get(db, page, "/")
		require.Contains(t, text, `Queued<th class="n">PD`)
		require.Regexp(t, `(<td class="n">0s){3}<td class="n">70[0-9.]+ms`, text)
	})
}

// An hour after an incident, the page shows the slow calls of the last hour.
func TestIncidentDoesNotHideLaterSlowCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, wall, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer first.Close(context.Background())
		page := debug.New()
		db, err := embed.Client(wall, "app", tikvx.WithHooks(page))
		require.NoError(t, err)
		defer db.Close(context.Background())
		call := func(d time.Duration) {
			require.NoError(t, db.View(t.Context(), func(context.Context, *tikvx.Snapshot) error {
				time.Sleep(d)
				return nil
			}))
		}
		for range 50 {
			call(10 * time.Second) // the incident
		}
		for range 50 {
			call(5 * time.Second)
			time.Sleep(55 * time.Second)
		}
		time.Sleep(10 * time.Minute)
		require.Positive(t, strings.Count(get(db, page, "/"), "<td>view"), "50 calls of 5 s were in the last hour")
	})
}
