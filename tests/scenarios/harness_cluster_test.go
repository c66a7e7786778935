package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// cluster is a simulated cluster in virtual time, driven from the test's goroutine. Each blocking call runs as a task
// of the world, and the test checks its results after the task has finished.
type cluster struct {
	t  *testing.T
	w  *sim.World
	db *app.Client
	// process is the process of db. seen holds the finished requests of all clients.
	process *sim.Client
	seen    attempts
}

// newCluster returns a cluster without faults whose regions are split at the given keys.
func newCluster(t *testing.T, bounds ...string) *cluster {
	return newClusterWith(t, sim.Config{}, bounds...)
}

// newRawCluster is like [newCluster] for raw keys.
func newRawCluster(t *testing.T, bounds ...string) *cluster {
	return newClusterWith(t, sim.Config{RawKeys: true}, bounds...)
}

func newClusterWith(t *testing.T, config sim.Config, bounds ...string) *cluster {
	config.Splits = keyList(bounds...)
	if config.Chooser == nil {
		config.Chooser = sim.Boring{}
	}
	w, err := sim.New(config)
	require.NoError(t, err)
	t.Cleanup(w.Close)
	c := &cluster{t: t, w: w}
	c.db, c.process = c.client("client")
	return c
}

// client opens another client. All clients record their requests in c.seen.
func (c *cluster) client(name string, opts ...app.ClientOption) (*app.Client, *sim.Client) {
	own := []app.ClientOption{app.WithKnobs(smallKnobs()), app.WithObserver(&c.seen)}
	db, process, err := embed.Tasks(c.w, name, 1, append(own, opts...)...)
	require.NoError(c.t, err)
	return db, process
}

// smallKnobs returns page and batch sizes so small that a few keys need several requests.
func smallKnobs() sm.Knobs {
	k := sm.DefaultKnobs()
	k.ScanPage, k.CommitBatchBytes = 10, 100
	return k
}

// taskTimeout is the timeout of each task's context.
const taskTimeout = 60 * time.Second

// start starts f as a task with its own context.
func (c *cluster) start(f func(ctx context.Context)) *sim.Task {
	return c.w.Go("test", func(*sim.Task) {
		ctx, cancel := embed.Context(c.w, taskTimeout)
		defer cancel()
		f(ctx)
	})
}

// await runs the world until the tasks have finished.
func (c *cluster) await(tasks ...*sim.Task) {
	c.t.Helper()
	for _, task := range tasks {
		require.True(c.t, c.w.Run(c.w.Now().Add(2*taskTimeout), task.Done), "a task hangs")
	}
}

// do runs f as a task and returns how long that took.
func (c *cluster) do(f func(ctx context.Context)) time.Duration {
	c.t.Helper()
	began := c.w.Now()
	c.await(c.start(f))
	return c.w.Now().Sub(began)
}

// must runs f as a task that must succeed.
func (c *cluster) must(f func(ctx context.Context) error) time.Duration {
	c.t.Helper()
	var err error
	took := c.do(func(ctx context.Context) { err = f(ctx) })
	require.NoError(c.t, err)
	return took
}

// awaitCondition runs the world until the condition holds. The test fails if that takes longer than d.
func (c *cluster) awaitCondition(d time.Duration, holds func() bool, why string) {
	c.t.Helper()
	require.True(c.t, c.w.Run(c.w.Now().Add(d), holds), why)
}

// awaitUnlocked waits up to d until the cluster has no locks.
func (c *cluster) awaitUnlocked(d time.Duration) {
	c.t.Helper()
	c.awaitCondition(d, func() bool { return len(c.w.Locks()) == 0 }, "locks are left")
}

// put commits pairs, given as "key=value", and waits until their locks are gone.
func (c *cluster) put(pairs ...string) {
	c.t.Helper()
	c.must(func(ctx context.Context) error { return update(ctx, c.db, pairs...) })
	c.awaitUnlocked(time.Second)
}

// update commits pairs, given as "key=value".
func update(ctx context.Context, db *app.Client, pairs ...string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, pairs...) })
}

// putPairs writes pairs, given as "key=value", to a transaction.
func putPairs(tx *app.Txn, pairs ...string) error {
	for _, p := range pairs {
		k, v, _ := strings.Cut(p, "=")
		if err := tx.Put([]byte(k), []byte(v)); err != nil {
			return err
		}
	}
	return nil
}

// begin starts a transaction with the given writes.
func (c *cluster) begin(db *app.Client, pairs ...string) *app.Txn {
	c.t.Helper()
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		if tx, err = db.Begin(ctx); err == nil {
			err = putPairs(tx, pairs...)
		}
		return err
	})
	return tx
}

// commit commits a transaction and returns the result.
func (c *cluster) commit(tx *app.Txn) (commit app.Commit, err error) {
	c.t.Helper()
	c.do(func(ctx context.Context) { commit, err = tx.Commit(ctx) })
	return commit, err
}

// now returns the current timestamp from PD.
func (c *cluster) now() ports.Timestamp {
	c.t.Helper()
	var ts ports.Timestamp
	c.must(func(ctx context.Context) (err error) {
		ts, err = c.db.Timestamp(ctx)
		return err
	})
	return ts
}

// get reads keys one by one in a new snapshot, and formats the pairs that exist with [formatPairs].
func (c *cluster) get(keys ...string) string {
	c.t.Helper()
	return c.getAt(c.now(), keys...)
}

// getAt is like get at a given read timestamp.
func (c *cluster) getAt(ts ports.Timestamp, keys ...string) string {
	c.t.Helper()
	var found app.Pairs
	c.must(func(ctx context.Context) error {
		for _, k := range keys {
			v, err := c.db.SnapshotAt(ts).Get(ctx, []byte(k))
			switch {
			case err == nil:
				found = append(found, app.KV{Key: []byte(k), Value: v})
			case err != app.ErrNotFound:
				return fmt.Errorf("%s: %w", k, err)
			}
		}
		return nil
	})
	return formatPairs(found)
}

// scan reads a range in a new snapshot.
func (c *cluster) scan(opts ...app.ScanOption) string {
	c.t.Helper()
	var found app.Pairs
	c.must(func(ctx context.Context) error {
		return c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) (err error) {
			found, err = collect(s.Scan(ctx, opts...))
			return err
		})
	})
	return formatPairs(found)
}

func collect(seq func(func(app.KV, error) bool)) (found app.Pairs, err error) {
	for kv, e := range seq {
		if e != nil {
			return found, e
		}
		found = append(found, kv)
	}
	return found, nil
}

// formatPairs formats each pair as "key=value", or as "key" if it has no value.
func formatPairs(pairs app.Pairs) string {
	var texts []string
	for _, kv := range pairs {
		if kv.Value == nil {
			texts = append(texts, string(kv.Key))
			continue
		}
		texts = append(texts, string(kv.Key)+"="+string(kv.Value))
	}
	return strings.Join(texts, " ")
}

// leftover describes the locks that a crashed client has left behind.
type leftover struct {
	primary string
	keys    []string
	value   string
	ttl     time.Duration
	// size is the txn_size in the locks. 0 means 1.
	size uint64
	// commit is true if the primary key was committed.
	commit bool
}

// plantLocks prewrites a leftover directly in the storage engine, and returns its start_ts and commit_ts.
func (c *cluster) plantLocks(l leftover) (start, commit ports.Timestamp) {
	c.t.Helper()
	start = c.now()
	req := &ports.PrewriteRequest{
		Primary: []byte(l.primary), StartTS: start, TTL: uint64(l.ttl.Milliseconds()), TxnSize: max(l.size, 1),
		MinCommitTS: start + 1,
	}
	for _, k := range append([]string{l.primary}, l.keys...) {
		req.Mutations = append(req.Mutations, ports.Mutation{Key: []byte(k), Value: []byte(l.value)})
	}
	var reply ports.PrewriteReply
	c.w.Engine().Prewrite(req, &reply)
	require.Empty(c.t, reply.Errors)
	if l.commit {
		commit = c.now()
		var reply ports.CommitReply
		c.w.Engine().Commit(&ports.CommitRequest{
			Keys: keyList(l.primary), Primary: req.Primary, StartTS: start, CommitTS: commit, IsPrimary: true,
		}, &reply)
		require.Nil(c.t, reply.Err)
	}
	return start, commit
}

// leader returns the store that leads a region, given by its index in key order.
func (c *cluster) leader(region int) ports.StoreID {
	r := c.w.Regions()[region]
	p, ok := r.Peer(r.Leader)
	require.True(c.t, ok)
	return p.Store
}

// attempts records the requests of clients.
type attempts []ports.Attempt

// count returns the number of requests of a command type.
func (a attempts) count(verb ports.Verb) int {
	return len(a) - len(slices.DeleteFunc(slices.Clone(a), func(x ports.Attempt) bool { return x.Verb == verb }))
}

// OnAttempt implements [ports.Observer].
func (a *attempts) OnAttempt(x ports.Attempt) { *a = append(*a, x) }

// OnBackoff implements [ports.Observer].
func (a *attempts) OnBackoff(string, time.Duration) {}

// OnRegionLoad implements [ports.Observer].
func (a *attempts) OnRegionLoad(int, time.Duration) {}

// OnCommit implements [ports.Observer].
func (a *attempts) OnCommit(string, int, time.Duration) {}
