package lease

import (
	"context"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/app"
)

// sleep waits until d has passed, ctx is done or the client is closed.
func sleep(ctx context.Context, db *app.Client, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-db.Done():
	}
}

// inBackground calls fn in a new goroutine, with a context that ends after the timeout or when the client is closed.
func inBackground(db *app.Client, timeout time.Duration, fn func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	go func() {
		select {
		case <-db.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	go func() {
		defer cancel()
		fn(ctx)
	}()
}

// loggerOf returns the client's logger, or nil.
func loggerOf(db *app.Client) *slog.Logger { return app.AccessOf(db.SnapshotAt(0)).Logger() }
