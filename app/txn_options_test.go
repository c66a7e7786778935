package app

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Prewrite requests carry the TxnSource of the client's defaults, unless the transaction sets its own.
func TestTxnSourceIsSentWithPrewrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		db := c.open(t, WithTxnDefaults(TxnSource(7)))
		put(t, db, "k=1")
		tx, err := db.Begin(t.Context(), TxnSource(8))
		require.NoError(t, err)
		require.NoError(t, tx.Put(b("k"), b("2")))
		_, err = tx.Commit(t.Context())
		require.NoError(t, err)
		var sources []uint64
		for i, verb := range c.sent {
			if verb == ports.VerbPrewrite {
				sources = append(sources, c.headers[i].TxnSource)
			}
		}
		require.Equal(t, []uint64{7, 8}, sources)
	})
}

func TestTxnOptionsReachRequestHeaders(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx, err := db.Begin(t.Context(),
			LowPriority(), NotFillCache(), RequestSource("etl"), HighPriority(), ResourceTag(b("t")))
		require.NoError(t, err)
		_, err = tx.Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
		require.NoError(t, tx.Put(b("a"), b("1")))
		_, err = tx.Commit(t.Context())
		require.NoError(t, err)
		for i, h := range c.headers {
			require.Equal(t, ports.PriorityHigh, h.Priority, "of contradicting options the last wins: %d", i)
			require.Equal(t, "etl", h.RequestSource)
			require.Equal(t, "t", string(h.ResourceGroupTag))
		}
		require.True(t, c.headers[0].NotFillCache)

		_, err = db.SnapshotAt(tx.StartTS(), LowPriority()).Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
		require.Equal(t, ports.PriorityLow, c.headers[len(c.headers)-1].Priority)
	})
}
