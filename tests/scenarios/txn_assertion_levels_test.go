package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestAssertionLevelsSelectTheChecks(t *testing.T) {
	t.Parallel()
	for name, way := range map[string]struct {
		// lock has the options of a call that locks the key; nil makes no call.
		lock []app.LockOption
		// lowest is the lowest level that detects the false assertion.
		lowest ports.AssertionLevel
	}{
		"unlocked":              {nil, ports.AssertionsFast},
		"locked":                {[]app.LockOption{}, ports.AssertionsStrict},
		"locked with existence": {[]app.LockOption{app.CheckExistence()}, ports.AssertionsFast},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.db, _ = c.client("fast", app.FastCommits())
			for level := range ports.AssertionsStrict + 1 {
				c.put("a=1")
				c.inTxn(func(ctx context.Context, tx *app.Txn) {
					if way.lock != nil {
						require.NoError(t, errorOf(tx.Lock(ctx, keyList("a"), way.lock...)))
					}
					require.NoError(t, errors.Join(tx.Put(b("a"), b("2")), tx.AssertAbsent(b("a"))))
					commit, err := tx.Commit(ctx)
					if level >= way.lowest {
						require.ErrorIs(t, err, app.ErrAssertion)
						return
					}
					require.NoError(t, err)
					require.Equal(t, app.OnePhase, commit.Mode)
				}, app.Pessimistic(), app.Assertions(level))
			}
		})
	}
}

// The prewrite of a key that was locked before its Insert checks the key with an assertion.
func TestNoAssertionLevelWeakensAnInsert(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	for level := range ports.AssertionsStrict + 1 {
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, errors.Join(lock(ctx, tx, "a"), tx.Insert(b("a"), b("2")), tx.AssertAbsent(b("a"))))
			require.ErrorIs(t, errorOf(tx.Commit(ctx)), app.ErrKeyExists)
		}, app.Pessimistic(), app.Assertions(level))
	}
}

// Every write fills the buffer, so each key is flushed in its own generation.
func TestPipelinedAssertionsAreFlushedWithTheirKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "z=1")
	for _, way := range []struct{ exists, absent, fails string }{{"b", "y", "b"}, {"a", "z", "z"}, {"a", "y", ""}} {
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, errors.Join(putPairs(tx, "first=2", way.exists+"=2"), tx.AssertExists(b(way.exists))))
			err := putPairs(tx, way.absent+"=2")
			if err == nil {
				require.NoError(t, tx.AssertAbsent(b(way.absent)))
				_, err = tx.Commit(ctx)
			}
			if way.fails == "" {
				require.NoError(t, err)
				return
			}
			var e *app.Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, app.ErrAssertion, e.Code)
			require.Equal(t, way.fails, string(e.Key))
		}, app.Pipelined(), app.BufferSize(2), app.Assertions(ports.AssertionsFast))
		c.awaitUnlocked(time.Second)
	}
	require.Equal(t, "a=2 first=2 y=2 z=1", c.scan())
}
