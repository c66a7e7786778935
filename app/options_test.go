package app

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNilOptionsAreIgnoredEverywhere(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *Txn) error {
			return tx.Put(b("k"), b("v"))
		}, nil))
		tx, err := db.Begin(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, "k=v", formatScan(tx.Scan(t.Context(), nil, Limit(1), nil)))
		snap, err := db.Snapshot(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, "k=v", formatScan(snap.Scan(t.Context(), nil)))
		require.NoError(t, db.View(t.Context(), func(ctx context.Context, s *Snapshot) error {
			v, err := s.Get(ctx, b("k"))
			require.Equal(t, "v", string(v))
			return err
		}, nil))
		it := db.SnapshotAt(snap.TS(), nil).Iterator(t.Context(), nil)
		require.True(t, it.Next())
		it.Close()
		_, err = db.DeleteRange(t.Context(), KeyRange{}, nil, OnProgress(nil))
		require.NoError(t, err)
	}, nil, WithLogger(nil), WithObserver(nil))
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw(nil).With(nil, Atomic())
		require.NoError(t, raw.Put(t.Context(), b("k"), b("v"), nil, TTL(time.Hour), nil))
		_, err := raw.CompareAndSwap(t.Context(), b("k"), b("v"), b("w"), nil)
		require.NoError(t, err)
		_, err = raw.PutIfAbsent(t.Context(), b("l"), b("v"), nil)
		require.NoError(t, err)
		require.Equal(t, "k=w l=v", formatScan(raw.Scan(t.Context(), nil)))
	}, nil)
}
