package lease

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
)

// sleep waits until d has passed, ctx is done or the client is closed.
//
// Once d has passed, sleep also waits for its turn in a simulation, whichever event has woken it. What the caller does
// next then does not depend on a race with the goroutine that ends the lease at the same instant.
func sleep(ctx context.Context, db *app.Client, d time.Duration) {
	due := time.Now().Add(d)
	if d > 0 { // timers that are due at once can crash the race detector in a synctest bubble (go.dev/issue/78156)
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		case <-db.Done():
		}
	}
	if !time.Now().Before(due) {
		awaitTurn(db)
	}
}

// inBackground calls fn in a new goroutine, with a context that ends after the timeout or when the client is closed.
func inBackground(db *app.Client, timeout time.Duration, fn func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	stop := clientaccess.Of(db).OnClose(cancel)
	clientaccess.Of(db).Driver().Go(nil, func() {
		defer stop()
		defer cancel()
		defer searchOf(db).BeginOperation(ctx, "cleanup")()
		fn(ctx)
	})
}

// awaitTurn blocks until a simulation lets the caller run. A goroutine calls it before it reads or changes a lease.
func awaitTurn(db *app.Client) { clientaccess.Of(db).Driver().AwaitTurn() }
