package app

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// The log is read without a lock, so the race detector also shows that no write outlives its call or the client.
func TestConcurrentCallsLoseNoLogRecord(t *testing.T) {
	const callers = 64
	var text bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug}))
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbGet, busy)
		var group sync.WaitGroup
		for range callers {
			tx := begin(t, db)
			group.Go(func() {
				if _, err := tx.Get(t.Context(), b("k")); err != nil {
					db.settings.logger.Info("the get has failed")
				}
			})
		}
		group.Wait()
		require.Zero(t, db.Health().DroppedLogRecords)
	}, WithLogger(logger), WithDefaultTimeout(time.Second))
	require.Equal(t, callers, strings.Count(text.String(), "the get has failed"))
	require.GreaterOrEqual(t, strings.Count(text.String(), "level=DEBUG"), callers)
}
