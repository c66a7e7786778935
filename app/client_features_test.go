package app

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// oldCluster is a cluster whose stores lack some features. While PD is down, feature checks block.
type oldCluster struct {
	*cluster
	lacks   ports.Features
	queries int
}

func (o *oldCluster) Lacking(ctx context.Context, f ports.Features) (string, error) {
	o.queries++
	switch {
	case o.closed:
		return "", errors.New("closed")
	case o.pdDown:
		<-ctx.Done()
		return "", ctx.Err()
	case o.lacks&f != 0:
		return "TiKV 5 is too old for it", nil
	}
	return "", nil
}

// rawWrite is a raw write with the store features that it needs.
type rawWrite struct {
	name  string
	needs ports.Features
	call  func(context.Context) error
}

func rawWrites(db *Client) []rawWrite {
	plain, atomic := db.Raw(Unordered()), db.Raw()
	one, withTTL := []KV{{Key: b("a")}}, []KV{{Key: b("a"), TTL: time.Second}}
	const swaps = ports.FeatureRawAtomic
	return []rawWrite{
		{"put", 0, func(ctx context.Context) error { return plain.Put(ctx, b("a"), nil) }},
		{"delete", 0, func(ctx context.Context) error { return plain.Delete(ctx, b("a")) }},
		{"batch", 0, func(ctx context.Context) error { return plain.BatchPut(ctx, one) }},
		{"TTL", ports.FeatureRawLife, func(ctx context.Context) error {
			return plain.Put(ctx, b("a"), nil, TTL(time.Second))
		}},
		{"TTLs", ports.FeatureRawLives, func(ctx context.Context) error { return plain.BatchPut(ctx, withTTL) }},
		{"atomic put", 0, func(ctx context.Context) error { return atomic.Put(ctx, b("a"), nil) }},
		{"atomic delete", 0, func(ctx context.Context) error { return atomic.Delete(ctx, b("a")) }},
		{"atomic batch", 0, func(ctx context.Context) error { return atomic.BatchPut(ctx, one) }},
		{"atomic deletions", 0, func(ctx context.Context) error {
			return atomic.BatchDelete(ctx, keys("a"))
		}},
		{"TTL of a swap", swaps | ports.FeatureRawLife, func(ctx context.Context) error {
			_, err := atomic.PutIfAbsent(ctx, b("a"), nil, TTL(time.Second))
			return err
		}},
		{"compare and delete", swaps | ports.FeatureRawCompareAndDelete, func(ctx context.Context) error {
			_, err := atomic.CompareAndDelete(ctx, b("a"), nil)
			return err
		}},
	}
}

// A raw write is rejected if and only if the stores lack a feature that it needs.
func TestOldStoresGetNoUnsupportedRawWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := &oldCluster{cluster: newCluster(t)}
		p := old.ports()
		p.Placement = old
		db, err := New(p)
		require.NoError(t, err)
		defer db.Close(context.Background())
		for _, w := range rawWrites(db) {
			db.knownFeatures.Store(0)
			old.lacks = ^w.needs
			asked := old.queries
			require.NoError(t, w.call(t.Context()), "%s: nothing else is rejected", w.name)
			require.Equal(t, w.needs != 0, old.queries > asked, "%s: PD is asked only for a needed feature", w.name)
			for f := ports.Features(1); f != 0; f <<= 1 {
				if w.needs&f != 0 {
					old.checkRejected(t, db, w, f)
				}
			}
		}
	})
}

// checkRejected checks that w is not sent while the stores lack f or PD is down, and succeeds after an upgrade.
func (o *oldCluster) checkRejected(t *testing.T, db *Client, w rawWrite, f ports.Features) {
	db.knownFeatures.Store(0)
	o.lacks = f
	sent := o.count()
	err := w.call(t.Context())
	require.ErrorIs(t, err, ErrUnsupported, w.name)
	require.ErrorIs(t, err, ErrRejected, w.name)
	require.ErrorContains(t, err, "TiKV 5 is too old", w.name)
	require.Equal(t, NotApplied, OutcomeOf(err), w.name)

	o.setPDDown(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err = w.call(ctx)
	require.ErrorIs(t, err, ErrUnavailable, w.name)
	require.ErrorIs(t, err, context.DeadlineExceeded, w.name)
	require.True(t, Retryable(err), w.name)
	require.Equal(t, sent, o.count(), w.name)

	o.setPDDown(false)
	o.lacks = 0
	require.NoError(t, w.call(t.Context()), "%s: the stores were upgraded", w.name)
	asked := o.queries
	require.NoError(t, w.call(t.Context()), w.name)
	require.Equal(t, asked, o.queries, "%s: PD is not asked again", w.name)
}

// Commits use two phases if a store is too old for one-phase commit, or if the stores' versions are unknown.
func TestOldStoresGetTwoPhaseCommits(t *testing.T) {
	for _, c := range []struct {
		lacks  ports.Features
		silent bool
		fast   bool
		asked  int
	}{
		{fast: true, asked: 1}, {lacks: ^ports.FeatureFastCommits, fast: true, asked: 1},
		{lacks: ports.FeatureFastCommits, asked: 1}, {silent: true, asked: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			old := &oldCluster{cluster: newCluster(t), lacks: c.lacks}
			p := old.ports()
			p.Placement = old
			db, err := New(p, FastCommits())
			require.NoError(t, err)
			defer db.Close(context.Background())
			fast := 0
			old.behaviorOf = func(r ports.Request) behavior {
				if p, ok := r.(*ports.PrewriteRequest); ok && p.TryOnePC {
					fast++
				}
				return served
			}
			for range 2 {
				tx := begin(t, db)
				require.NoError(t, tx.Put(b("a"), b("1")))
				old.setPDDown(c.silent)
				time.AfterFunc(2*versionTimeout, func() { old.setPDDown(false) })
				_, err = tx.Commit(t.Context())
				require.NoError(t, err)
			}
			require.Equal(t, c.fast, fast > 0)
			require.Equal(t, c.asked, old.queries)
		})
	}
}

// A store that does not support shared locks would fail on the request, so none is sent.
func TestOldStoresGetNoSharedLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := &oldCluster{cluster: newCluster(t), lacks: ports.FeatureSharedLocks}
		p := old.ports()
		p.Placement = old
		db, err := New(p)
		require.NoError(t, err)
		defer db.Close(context.Background())
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		require.NoError(t, tx.Put(b("a"), b("1")))
		sent := old.count()
		_, err = tx.Lock(t.Context(), keys("b"), Shared())
		require.ErrorIs(t, err, ErrUnsupported)
		require.Equal(t, sent, old.count())
		require.NoError(t, tx.Rollback(t.Context()))
	})
}

// If a store would ignore pessimistic locks or assertions, the transaction fails before it sends a request.
func TestOldStoresGetNoChecksTheyWouldSkip(t *testing.T) {
	lock := func(ctx context.Context, tx *Txn) error {
		_, err := tx.Lock(ctx, keys("a"))
		return err
	}
	for name, c := range map[string]struct {
		needs ports.Features
		opts  []TxnOption
		fn    func(context.Context, *Txn) error
	}{
		"lock": {ports.FeaturePessimisticLocks, []TxnOption{Pessimistic()}, lock},
		"statement": {ports.FeaturePessimisticLocks, []TxnOption{Pessimistic()}, func(ctx context.Context, tx *Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx) })
		}},
		"assertion": {ports.FeatureAssertions, nil, func(_ context.Context, tx *Txn) error {
			return errors.Join(tx.Put(b("a"), b("1")), tx.AssertAbsent(b("a")))
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			old := &oldCluster{cluster: newCluster(t), lacks: c.needs}
			p := old.ports()
			p.Placement = old
			db, err := New(p)
			require.NoError(t, err)
			defer db.Close(context.Background())
			sent := old.count()
			require.ErrorIs(t, db.Update(t.Context(), c.fn, c.opts...), ErrUnsupported, name)
			require.Equal(t, sent, old.count(), name)
			old.lacks = ^c.needs
			require.NoError(t, db.Update(t.Context(), c.fn, c.opts...), "%s: nothing else is rejected", name)
		})
	}
}

// If a store is too old for WakeUpModeForceLock, or its version is unknown, a statement locks without that mode.
func TestOldStoresGetNoForceLock(t *testing.T) {
	for _, c := range []struct {
		lacks  ports.Features
		silent bool
		forced bool
		asked  int
	}{
		{forced: true, asked: 1}, {lacks: ^ports.FeatureForcedLocks, forced: true, asked: 1},
		{lacks: ports.FeatureForcedLocks, asked: 1}, {silent: true, asked: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			old := &oldCluster{cluster: newCluster(t), lacks: c.lacks}
			p := old.ports()
			p.Placement = old
			db, err := New(p)
			require.NoError(t, err)
			defer db.Close(context.Background())
			db.knownFeatures.Store(uint32(ports.FeaturePessimisticLocks))
			var forced []bool
			old.behaviorOf = func(r ports.Request) behavior {
				if p, ok := r.(*ports.PessimisticLockRequest); ok {
					forced = append(forced, p.ForceLock)
				}
				return served
			}
			for range 2 {
				tx, err := db.Begin(t.Context(), Pessimistic())
				require.NoError(t, err)
				old.setPDDown(c.silent)
				time.AfterFunc(2*versionTimeout, func() { old.setPDDown(false) })
				require.NoError(t, tx.Statement(t.Context(), func(ctx context.Context) error {
					_, err := tx.Lock(ctx, [][]byte{b("a")})
					return err
				}))
				require.NoError(t, tx.Rollback(t.Context()))
			}
			require.Equal(t, []bool{c.forced, c.forced}, forced)
			require.Equal(t, c.asked, old.queries)
		})
	}
}

// A store can lose shared locks, so PD's report of them expires. Other features are final.
func TestReportOfSharedLocksExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := &oldCluster{cluster: newCluster(t)}
		p := old.ports()
		p.Placement = old
		db, err := New(p)
		require.NoError(t, err)
		defer db.Close(context.Background())
		check := func(f ports.Features) error { return db.checkFeatures(t.Context(), "lock", f) }
		const both = ports.FeaturePessimisticLocks | ports.FeatureSharedLocks
		synctest.Wait()
		require.NoError(t, errors.Join(check(both), check(both)))
		require.Equal(t, 1, old.queries)

		old.lacks = ports.FeatureSharedLocks
		time.Sleep(versionTTL)
		require.NoError(t, check(ports.FeaturePessimisticLocks))
		require.Equal(t, 1, old.queries)
		require.ErrorIs(t, check(both), ErrUnsupported)

		old.lacks = 0
		require.NoError(t, check(both))
		old.lacks = ports.FeatureSharedLocks
		require.NoError(t, db.Raw().Put(t.Context(), b("a"), nil)) // adds a store to the store cache
		synctest.Wait()
		require.ErrorIs(t, check(both), ErrUnsupported)
	})
}
