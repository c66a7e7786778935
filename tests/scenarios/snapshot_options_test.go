package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The lock's transaction has committed, so a read that resolved the lock would see the new value.
func TestReadCommittedBatchGetAndScanResolveNoLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("b=old", "z=old")
	c.plantLocks(leftover{primary: "a", keys: []string{"b"}, value: "new", ttl: time.Minute, commit: true})
	s := c.db.SnapshotAt(c.now(), app.ReadCommitted())
	c.must(func(ctx context.Context) error {
		batch, batchErr := s.BatchGet(ctx, keyList("a", "b", "z"))
		scanned, scanErr := collect(s.Scan(ctx))
		require.Equal(t, "a=new b=old z=old", formatPairs(batch))
		require.Equal(t, batch, scanned)
		return errors.Join(batchErr, scanErr)
	})
	require.Zero(t, c.seen.count(ports.VerbCheckTxnStatus))
}

func TestCachingSnapshotAllowsConcurrentReads(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{}, func(t *testing.T, _ *sim.Wall, db *app.Client) {
		require.NoError(t, update(t.Context(), db, "k=v"))
		s, err := db.Snapshot(t.Context(), app.CacheReads())
		require.NoError(t, err)
		var readers sync.WaitGroup
		for range 5 {
			readers.Go(func() {
				for i := range 30 {
					pairs, err := s.BatchGet(t.Context(), keyList("k", fmt.Sprint("absent", i)))
					if value := valueText(t.Context(), s, "k"); err != nil || formatPairs(pairs) != "k=v" || value != "v" {
						t.Errorf("got %q, %q, %v", formatPairs(pairs), value, err)
					}
				}
			})
		}
		readers.Wait()
	})
}

func TestPriorityAndTagReachEveryKindOfRequest(t *testing.T) {
	t.Parallel()
	tagger := app.Hooks(admitFunc(func(context.Context, app.RequestStart, []byte) ([]byte, error) {
		return b("computed"), nil
	}))
	for _, tt := range []struct {
		opts     []app.TxnOption
		priority ports.Priority
		tag      string
	}{
		{nil, ports.PriorityNormal, ""},
		{[]app.TxnOption{app.HighPriority(), app.ResourceTag(b("fixed"))}, ports.PriorityHigh, "fixed"},
		{[]app.TxnOption{app.LowPriority(), tagger}, ports.PriorityLow, "computed"},
		{[]app.TxnOption{app.ResourceTag(b("fixed")), tagger}, ports.PriorityNormal, "computed"},
	} {
		c := newCluster(t)
		headers := map[ports.Verb]ports.Header{}
		c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) { headers[x.Request.Verb()] = x.Header })
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.ErrorIs(t, errorOf(tx.Get(ctx, b("a"))), app.ErrNotFound)
			require.Empty(t, readText(t, ctx, tx, "b", "c"))
			require.NoError(t, errors.Join(loopError(tx.Scan(ctx)), putPairs(tx, "a=1"), errorOf(tx.Commit(ctx))))
		}, tt.opts...)
		for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbBatchGet, ports.VerbScan, ports.VerbPrewrite} {
			require.Contains(t, headers, verb)
			require.Equal(t, tt.priority, headers[verb].Priority, verb)
			require.Equal(t, tt.tag, string(headers[verb].ResourceGroupTag), verb)
		}
		require.Equal(t, tt.priority, headers[ports.VerbCommit].Priority)
	}
}

// A store reports 0 until its replicas have a safe timestamp.
func TestStaleTimestampIsTheLowestSafeTSAboveZero(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	now := c.now()
	for _, tt := range []struct {
		reported []ports.Timestamp
		want     ports.Timestamp
	}{
		{[]ports.Timestamp{0, now - 1, 0}, now - 1},
		{[]ports.Timestamp{now, now - 2, now - 1}, now - 2},
		{[]ports.Timestamp{0, now, now - 1}, now - 1},
	} {
		remove := c.w.Intercept(ports.VerbStoreSafeTS, func(x *sim.Exchange) {
			x.Answer(&ports.StoreSafeTSReply{SafeTS: tt.reported[x.To.Store-1]})
		})
		c.must(func(ctx context.Context) error {
			ts, err := c.db.StaleTimestamp(ctx)
			require.Equal(t, tt.want, ts)
			return err
		})
		remove()
	}
}

// Get caches a value and an absent key. The cached value has no commit_ts, so GetVersion requests it once more.
func TestGetFillsTheCacheOfASnapshot(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=v")
	s, committed := c.db.SnapshotAt(c.now(), app.CacheReads()), c.committedAt("k")
	c.seen = nil
	c.do(func(ctx context.Context) {
		for range 2 {
			require.Equal(t, "v", valueText(ctx, s, "k"))
			require.ErrorIs(t, errorOf(s.Get(ctx, b("absent"))), app.ErrNotFound)
		}
		require.Len(t, c.seen, 2)
		for range 2 {
			version, err := s.GetVersion(ctx, b("k"))
			require.NoError(t, err)
			require.Equal(t, app.Version{Key: b("k"), Value: b("v"), TS: committed}, version)
		}
		require.Len(t, c.seen, 3)
	})
}
