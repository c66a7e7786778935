package guide

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestExamplesAreReadyOnlyWithACluster(t *testing.T) {
	for _, outage := range []func(*sim.World){
		func(world *sim.World) { world.SilencePD(time.Minute) },
		func(world *sim.World) { world.Crash(1); world.Crash(2); world.Crash(3) },
	} {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			probe := func() int {
				response := httptest.NewRecorder()
				ready(db)(response, httptest.NewRequestWithContext(w.Context(), http.MethodGet, "/ready", nil))
				return response.Code
			}
			require.Equal(w, http.StatusOK, probe())
			w.Do(outage)
			require.Equal(w, http.StatusServiceUnavailable, probe())
			w.Do(func(world *sim.World) { world.Heal() })
			require.Equal(w, http.StatusOK, probe())
		})
	}
}

func TestExamplesOwnTheirSlices(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			buffer := []byte("a")
			w.NoErr(tx.Put(buffer, buffer))
			buffer[0] = 'b'
			w.NoErr(tx.Put(buffer, buffer))
			value, err := tx.Get(ctx, buffer)
			clear(value)
			clear(buffer)
			return err
		}))
		s := snapshot(w, db)
		for range 2 {
			var kept []tikvx.KV
			for kv, err := range s.Scan(w.Context(), tikvx.PageSize(1)) {
				w.NoErr(err)
				kept = append(kept, kv)
			}
			require.Equal(w, []tikvx.KV{{Key: []byte("a"), Value: []byte("a")}, {Key: []byte("b"), Value: []byte("b")}}, kept)
			clear(kept[0].Value)
		}
	})
}

func TestExamplesNameTheViolatedIndex(t *testing.T) {
	for _, opts := range [][]tikvx.TxnOption{nil, {tikvx.Pessimistic()}} {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			register := func(id, email string) error {
				return db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
					return errors.Join(tx.Insert(users.Key(id), []byte(email)), tx.Insert(emails.Key(email), []byte(id)))
				}, opts...)
			}
			w.NoErr(register("1", "ada"))
			email, taken := TakenEmail(register("2", "ada"))
			require.True(w, taken)
			require.Equal(w, "ada", email)
			err := register("1", "bob")
			require.ErrorIs(w, err, tikvx.ErrKeyExists)
			_, taken = TakenEmail(err)
			require.False(w, taken)
		})
	}
}

func TestExamplesSampleAHotKey(t *testing.T) {
	simulate(t, func(w *simtest.World, _ *tikvx.Client) {
		var log strings.Builder
		db := w.Client("sampled", tikvx.WithHooks(&KeySampler{Log: slog.New(slog.NewTextHandler(&log, nil))}))
		for range 200 {
			_, err := db.Get(w.Context(), users.Key("ada"))
			require.ErrorIs(w, err, tikvx.ErrNotFound)
		}
		require.Equal(w, 2, strings.Count(log.String(), `(\"user\", \"ada\")`))
	})
}
