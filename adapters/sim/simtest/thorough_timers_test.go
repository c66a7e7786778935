package simtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx/app"
)

func TestThoroughReachesTheTimersOfTheApplication(t *testing.T) {
	lock := func(ctx context.Context, w *World, db *app.Client) {
		w.NoErr(db.Raw().Put(ctx, []byte("lock"), []byte("mine"), app.TTL(10*time.Second)))
	}
	for name, task := range map[string]func(context.Context, *World, *app.Client) bool{
		"a timeout ends within a longer deadline": func(ctx context.Context, _ *World, db *app.Client) bool {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
			defer cancel()
			claimed := time.Now()
			rawValue(ctx, db, "k")
			late := time.Since(claimed) > 30*time.Second
			return db.Raw().Put(ctx, []byte("k"), []byte("v")) == nil && late
		},
		"a lock expires before its watchdog fires": func(ctx context.Context, w *World, db *app.Client) bool {
			lock(ctx, w, db)
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer time.AfterFunc(8*time.Second, cancel).Stop()
			first := rawValue(ctx, db, "lock")
			second := rawValue(ctx, db, "lock")
			return first == "mine" && second == "." && ctx.Err() == nil
		},
		"the clock is read too late": func(ctx context.Context, w *World, db *app.Client) bool {
			now := w.Clock("holder")
			lock(ctx, w, db)
			locked := now()
			return rawValue(ctx, db, "lock") == "." && now().Sub(locked) < time.Second
		},
	} {
		t.Run(name, func(t *testing.T) {
			requireReaches(t, rawCluster, oneExpiry, "true", func(w *World, db *app.Client) (outcome string) {
				w.Go("holder", func(ctx context.Context) error {
					outcome = fmt.Sprint(task(ctx, w, db))
					return nil
				})
				w.Wait()
				return outcome
			})
		})
	}
}
