package app

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A pipelined transaction holds locks from its first flush on, although it is not pessimistic.
func TestUnfinishedPipelinedTxnIsReported(t *testing.T) {
	var log bytes.Buffer
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx, err := db.Begin(t.Context(), Pipelined(), BufferSize(2))
		require.NoError(t, err)
		require.NoError(t, tx.Put(b("key"), b("value")))
		db.reportUnfinished(db.driver.Now().Add(unfinishedAge + time.Second))
	}, WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	require.Contains(t, log.String(), "a transaction has locks and was not ended")
}
