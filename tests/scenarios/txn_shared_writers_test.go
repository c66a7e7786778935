package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// share begins a transaction of a new client that has a shared lock on a key. The client's name is its primary.
func (c *cluster) share(name, key string) (*app.Txn, *sim.Client) {
	c.t.Helper()
	db, process := c.client(name)
	tx := c.beginAndLock(db, name)
	require.NoError(c.t, c.lockIn(tx, []string{key}, app.Shared()))
	return tx, process
}

// One holder has crashed, and two are alive. The writer removes the first, waits for the others, and keeps its mode.
func TestEachCommitModeWaitsForTheLastSharedLock(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		keys   []string
		option app.TxnOption
		mode   app.CommitMode
	}{
		"two phases":   {[]string{"k"}, app.TwoPhaseOnly(), app.TwoPhase},
		"one phase":    {[]string{"k"}, nil, app.OnePhase},
		"async commit": {[]string{"k", "z"}, nil, app.AsyncCommit},
		"pipelined":    {[]string{"k"}, app.Pipelined(), app.TwoPhase},
	} {
		c := newCluster(t, "m")
		dead, process := c.share("dead", "k")
		first, _ := c.share("first", "k")
		second, _ := c.share("second", "k")
		process.Crash()
		c.idle(time.Minute)
		db, _ := c.client("writer", app.FastCommits())
		var commit app.Commit
		var err error
		writer := c.start(func(ctx context.Context) {
			err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				if err := putAll(tx, keyList(k.keys...)); err != nil || name != "pipelined" {
					return err
				}
				return tx.Flush(ctx)
			}, k.option, app.ReportCommit(&commit))
		})
		for _, holder := range []*app.Txn{first, second} {
			c.idle(200 * time.Millisecond)
			require.False(t, writer.Done(), name)
			require.False(t, c.holds(dead, "k"), name)
			require.True(t, c.holds(holder, "k"), name)
			c.must(holder.Rollback)
		}
		c.await(writer)
		require.NoError(t, err, name)
		require.Equal(t, k.mode, commit.Mode, name)
		require.Equal(t, "k=v", c.get("k"), name)
	}
}

// The record that a committed shared lock leaves is no version, for reads, assertions and inserts.
func TestCommittedSharedLockKeepsTheValueOrAbsence(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("present=1", "deleted=1")
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete(b("deleted")) })
	})
	for _, key := range []string{"present", "deleted", "absent"} {
		exists, before := key == "present", c.get(key)
		holder, _ := c.share("holder of "+key, key)
		require.NoError(t, errorOf(c.commit(holder)))
		c.awaitUnlocked(time.Second)
		require.Equal(t, before, c.get(key))

		inserter := c.beginAndLock(c.db)
		require.NoError(t, inserter.Insert(b(key), b("2")))
		require.Equal(t, exists, errors.Is(c.lockIn(inserter, []string{key}), app.ErrKeyExists), key)
		c.must(inserter.Rollback)
		for _, holds := range []bool{false, true} {
			tx := c.begin(c.db, key+"=2")
			assert := tx.AssertAbsent
			if holds == exists {
				assert = tx.AssertExists
			}
			require.NoError(t, assert(b(key)))
			_, err := c.commit(tx)
			require.ErrorIs(t, err, map[bool]error{false: app.ErrAssertion}[holds], key)
		}
	}
}

// The store's response names the key and the holders' primaries. The error's text is the same for other keys.
func TestErrorsOfSharedLocksShowNoKeys(t *testing.T) {
	t.Parallel()
	text := func(secret string) string {
		c := newCluster(t)
		c.share(secret+" 1", secret)
		c.share(secret+" 2", secret)
		_, err := c.tryLock(c.db, []string{secret}, app.NoWait())
		require.ErrorIs(t, err, app.ErrLocked)
		return fmt.Sprintf("%v %+v", err, err)
	}
	require.Equal(t, text("alice"), text("carol"))
}
