package app

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// A store panics on a timestamp that PD has not reached, so the client must not send a read at such a timestamp. Once
// PD has reached the timestamp, the read succeeds, even if this client did not allocate the timestamp.
func TestReadAtFutureTimestampIsNotSent(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		reads := map[string]func(ctx context.Context, at ports.Timestamp) error{
			"get": func(ctx context.Context, at ports.Timestamp) error {
				_, err := db.SnapshotAt(at).Get(ctx, b("k"))
				return err
			},
			"batch get": func(ctx context.Context, at ports.Timestamp) error {
				_, err := db.SnapshotAt(at).BatchGet(ctx, [][]byte{b("k")})
				return err
			},
			"scan": func(ctx context.Context, at ports.Timestamp) (err error) {
				for _, err = range db.SnapshotAt(at).Scan(ctx) {
				}
				return err
			},
		}
		allocate := func() (ts ports.Timestamp) {
			c.wall.Do(func(w *sim.World) { ts = w.Reserve(1) })
			return ts
		}
		for name, read := range reads {
			ahead := allocate() + ports.ComposeTimestamp(5000, 0)
			sent := c.count()
			err := read(t.Context(), ahead)
			require.ErrorIs(t, err, ErrMisuse, name)
			require.ErrorContains(t, err, "not reached")
			require.Equal(t, sent, c.count(), name)

			c.setPDDown(true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.ErrorIs(t, read(ctx, ahead), ErrUnavailable, name)
			cancel()
			require.Equal(t, sent, c.count(), name)
			c.setPDDown(false)

			time.Sleep(6 * time.Second)
			if err := read(t.Context(), ahead); !errors.Is(err, ErrNotFound) {
				require.NoError(t, err, name)
			}
			require.Greater(t, c.count(), sent, name)
			before := allocate()
			for range 3 { // a validated timestamp needs no further request to PD
				_ = read(t.Context(), ahead)
			}
			require.Equal(t, before.Logical()+1, allocate().Logical(), name)
		}
	})
}

func TestInvalidSnapshotReadsAreRejected(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		for _, ts := range []ports.Timestamp{0, 1 << 63, ports.MaxTimestamp - 1} {
			_, err := db.SnapshotAt(ts).Get(t.Context(), b("a"))
			require.ErrorIs(t, err, ErrMisuse)
		}
		_, err := db.SnapshotAt(1).Get(t.Context(), nil)
		require.ErrorIs(t, err, ErrMisuse)
		_, err = db.SnapshotAt(1).BatchGet(t.Context(), keys(""))
		require.ErrorIs(t, err, ErrMisuse)
		newest := db.SnapshotAt(ports.MaxTimestamp)
		_, err = newest.BatchGet(t.Context(), keys("a"))
		require.ErrorIs(t, err, ErrMisuse, "several keys cannot be read consistently at MaxTimestamp")
		require.ErrorContains(t, err, "db.Snapshot", "the error names the alternative")
		require.Equal(t, "misuse (timestamp)", formatScan(newest.Scan(t.Context())))
		require.Zero(t, c.count())
	})
}

func TestViewReadsOneSnapshotAndReturnsError(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "a=1")
		fnErr := errors.New("own")
		err := db.View(t.Context(), func(ctx context.Context, s *Snapshot) error {
			put(t, db, "a=2")
			v, err := s.Get(ctx, b("a"))
			require.NoError(t, err)
			require.Equal(t, "1", string(v), "a snapshot does not move")
			return fnErr
		}, LowPriority())
		require.True(t, err == fnErr)
		require.ErrorIs(t, db.View(t.Context(), nil), ErrMisuse)
		require.ErrorIs(t, db.Update(t.Context(), nil), ErrMisuse)
	})
}
