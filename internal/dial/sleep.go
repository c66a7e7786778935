package dial

import (
	"context"
	"time"
)

// Sleep waits for d, and returns false if ctx is done. It starts no timer that is due at once: two such timers in a
// synctest bubble can crash the race detector (go.dev/issue/78156).
func Sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return ctx.Err() == nil
}
