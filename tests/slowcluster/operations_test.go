package slowcluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// cluster is what an operation works with. The requests of db, and of the clients named "client", are counted.
type cluster struct {
	t         *testing.T
	wall      *sim.Wall
	db, other *app.Client
	before    ports.Timestamp
	id        app.TxnID
	tx        *app.Txn
	file      bytes.Buffer
}

// An operation is a call, or a few calls that belong together.
type operation struct {
	name string
	// own is the command that only the slowness "own" delays.
	own ports.Verb
	raw bool
	// idle is the time for which run sleeps, if that exceeds a minute.
	idle time.Duration
	// prepare runs while the cluster is still fast.
	prepare, run step
}

var (
	all  = app.KeyRange{Start: []byte("a"), End: []byte("r")}
	keys = [][]byte{[]byte("a1"), []byte("h1"), []byte("q1")} // one in each region
	one  = keys[:1]
	v    = []byte("v")
)

var operations = []operation{
	{name: "Get", own: ports.VerbGet, run: get},
	{name: "GetFromFollower", own: ports.VerbGet, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Get(ctx, keys[0], app.ReplicaRead(ports.ReplicaFollower)))
	}},
	{name: "StaleRead", own: ports.VerbStoreSafeTS, prepare: func(context.Context, *cluster) error {
		time.Sleep(time.Minute)
		return nil
	}, run: func(ctx context.Context, c *cluster) error {
		ts, err := c.db.StaleTimestamp(ctx)
		if err != nil {
			return err
		}
		return errOf(c.db.SnapshotAt(ts, app.StaleRead()).Get(ctx, keys[0]))
	}},
	{name: "BatchGet", own: ports.VerbBatchGet, run: view(func(ctx context.Context, s *app.Snapshot) error {
		return errOf(s.BatchGet(ctx, append([][]byte{[]byte("a2")}, keys...)))
	})},
	{name: "Scan", own: ports.VerbScan, run: scan},
	{name: "Query", own: ports.VerbCoprocessor, run: view(func(ctx context.Context, s *app.Snapshot) error {
		plan := query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)}
		return drain(query.Coprocess(ctx, s, plan, []app.KeyRange{all}))
	})},
	{name: "OnePhase", own: ports.VerbPrewrite, run: commit(one)},
	{name: "Async", own: ports.VerbCommit, run: commit(keys)},
	{name: "TwoPhase", own: ports.VerbCommit, run: commit(keys, app.TwoPhaseOnly())},
	{name: "AsyncBesideReader", own: ports.VerbPrewrite, run: beside(reader, commit(keys))},
	{name: "TwoPhaseBesideReader", own: ports.VerbCommit, run: beside(reader, commit(keys, app.TwoPhaseOnly()))},
	{name: "Large", own: ports.VerbCommit, run: commit(manyKeys(400))},
	{name: "LargeBesideReader", run: beside(reader, commit(append(manyKeys(400), keys[0])))},
	{name: "Serializable", own: ports.VerbScan, run: func(ctx context.Context, c *cluster) error {
		read := func(tx *app.Txn) error { return drain(tx.Scan(ctx, app.Within(all))) }
		return transact(ctx, c.db, one, read, app.Serializable())
	}},
	{name: "Pipelined", own: ports.VerbResolveLock, run: pipelined},
	{name: "PipelinedBesideReader", own: ports.VerbFlush, run: beside(reader, pipelined)},
	{name: "PipelinedRollback", own: ports.VerbBatchRollback, run: func(ctx context.Context, c *cluster) error {
		return abandon(ctx, c.db, flush(ctx), app.Pipelined())
	}},
	{name: "Pessimistic", own: ports.VerbPessimisticLock, run: hold(0)},
	{name: "PessimisticBesideRival", own: ports.VerbPrewrite, run: beside(rival, hold(0))},
	{name: "HeldLock", own: ports.VerbTxnHeartBeat, run: beside(rival, hold(time.Minute))},
	{name: "OldLock", own: ports.VerbTxnHeartBeat, prepare: func(ctx context.Context, c *cluster) (err error) {
		defer time.Sleep(time.Minute) // the TTL grows to its maximum
		if c.tx, err = c.db.Begin(ctx, app.Pessimistic()); err != nil {
			return err
		}
		return errors.Join(errOf(c.tx.Lock(ctx, keys)), putAll(c.tx, keys))
	}, run: beside(rival, func(ctx context.Context, c *cluster) error {
		time.Sleep(time.Minute)
		return errOf(c.tx.Commit(ctx))
	})},
	{name: "SharedLock", own: ports.VerbPessimisticLock, run: func(ctx context.Context, c *cluster) error {
		return transact(ctx, c.db, keys[1:], func(tx *app.Txn) error {
			return errors.Join(errOf(tx.Lock(ctx, keys[1:2])), errOf(tx.Lock(ctx, one, app.Shared())))
		}, app.Pessimistic())
	}},
	{name: "Rollback", own: ports.VerbPessimisticRollback, run: func(ctx context.Context, c *cluster) error {
		return abandon(ctx, c.db, func(tx *app.Txn) error { return errOf(tx.Lock(ctx, keys)) }, app.Pessimistic())
	}},
	{name: "FailedCommit", own: ports.VerbBatchRollback, run: func(ctx context.Context, c *cluster) error {
		err := transact(ctx, c.db, keys[:2], func(tx *app.Txn) error { return tx.Insert(keys[2], v) })
		if errors.Is(err, app.ErrKeyExists) {
			return nil
		}
		return cmp.Or(err, errors.New("the commit succeeded"))
	}},
	{name: "GetAfterCrash", own: ports.VerbResolveLock, prepare: crash(app.TwoPhaseOnly()), run: get},
	{name: "ScanAfterCrash", own: ports.VerbResolveLock, prepare: crash(app.TwoPhaseOnly()), run: scan},
	{name: "ScanAfterAsyncCrash", own: ports.VerbCheckSecondaryLocks, prepare: crash(), run: scan},
	{name: "CommitAfterCrash", own: ports.VerbCheckTxnStatus, prepare: crash(app.TwoPhaseOnly()), run: commit(keys)},
	{name: "LockAfterCrash", own: ports.VerbCheckTxnStatus, prepare: crash(app.TwoPhaseOnly()), run: hold(0)},
	{name: "ResolveOutcome", own: ports.VerbCheckSecondaryLocks, prepare: crash(), run: resolveOutcome},
	{name: "RawGet", own: ports.VerbRawGet, raw: true, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Raw().Get(ctx, keys[0]))
	}},
	{name: "RawBatchGet", own: ports.VerbRawBatchGet, raw: true, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Raw().BatchGet(ctx, keys))
	}},
	{name: "RawScan", own: ports.VerbRawScan, raw: true, run: func(ctx context.Context, c *cluster) error {
		return drain(c.db.Raw().Scan(ctx))
	}},
	{name: "RawPut", own: ports.VerbRawPut, raw: true, run: func(ctx context.Context, c *cluster) error {
		return c.db.Raw().Put(ctx, keys[0], v)
	}},
	{name: "RawCompareAndSwap", own: ports.VerbRawCompareAndSwap, raw: true, run: compareAndSwap},
	{name: "RawDeleteRange", own: ports.VerbRawDeleteRange, raw: true, run: func(ctx context.Context, c *cluster) error {
		return c.db.Raw().DeleteRange(ctx, all.Start, all.End)
	}},
	{name: "UnorderedPut", own: ports.VerbRawPut, raw: true, run: func(ctx context.Context, c *cluster) error {
		return c.db.Raw(app.Unordered()).Put(ctx, keys[0], v)
	}},
	{name: "UnorderedDelete", own: ports.VerbRawDeleteRange, raw: true, run: func(ctx context.Context, c *cluster) error {
		return c.db.Raw(app.Unordered()).DeleteRange(ctx, all.Start, all.End)
	}},
	{name: "RawChecksum", own: ports.VerbRawChecksum, raw: true, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Raw().Checksum(ctx, all))
	}},
	{name: "RawPlugin", own: ports.VerbRawCoprocessor, raw: true, run: func(ctx context.Context, c *cluster) error {
		c.wall.Do(func(w *sim.World) {
			w.InstallPlugin("p", func([]ports.Pair, []byte) ([]byte, error) { return nil, nil })
		})
		return drain(c.db.Raw().Coprocessor(ctx, "p", "*", all, nil))
	}},
	{name: "DeleteRange", own: ports.VerbScan, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.DeleteRange(ctx, all))
	}},
	{name: "AdminDeleteRange", own: ports.VerbDeleteRange, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Admin().DeleteRange(ctx, all))
	}},
	{name: "GC", own: ports.VerbScanLock, idle: 15 * time.Minute, prepare: crash(app.TwoPhaseOnly()), run: collectGarbage},
	{name: "Flashback", own: ports.VerbFlashbackToVersion, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Admin().Flashback(ctx, all, c.before, func(app.FlashbackJob) error { return nil }))
	}},
	{name: "Split", own: ports.VerbSplitRegion, run: func(ctx context.Context, c *cluster) error {
		return errOf(c.db.Admin().SplitRegions(ctx, keys, app.Scatter()))
	}},
	{name: "Watch", run: watch},
	{name: "WatchAfterCrash", own: ports.VerbScanLock, prepare: crash(app.TwoPhaseOnly()), run: watch},
	{name: "Follow", own: ports.VerbScan, run: func(ctx context.Context, c *cluster) error {
		return through(c.db.Follow(ctx, all, 0), c.before)
	}},
	{name: "Lease", own: ports.VerbPrewrite, idle: 2 * time.Minute, run: func(ctx context.Context, c *cluster) error {
		l, err := lease.Acquire(ctx, c.db, []byte("lease"))
		if err != nil {
			return err
		}
		time.Sleep(2 * time.Minute)
		return errors.Join(context.Cause(l.Context()), l.Release(ctx))
	}},
	{name: "Dump", own: ports.VerbScan, run: func(ctx context.Context, c *cluster) error {
		return errOf(dump.Write(ctx, c.db, io.Discard, dump.WriteOptions{Range: all}))
	}},
	{name: "Load", own: ports.VerbPrewrite, prepare: func(ctx context.Context, c *cluster) error {
		return errOf(dump.Write(ctx, c.db, &c.file, dump.WriteOptions{Range: all}))
	}, run: func(ctx context.Context, c *cluster) error {
		return errOf(dump.Load(ctx, c.db, &c.file, dump.LoadOptions{Overwrite: true}))
	}},
	{name: "Backup", own: ports.VerbScan, run: func(ctx context.Context, c *cluster) error {
		running, stop := context.WithCancel(ctx)
		defer stop()
		err := backup.Run(running, c.db, c.t.TempDir(), backup.Options{Range: all, OnProgress: func(p backup.Progress) {
			if p.Segments > 0 && p.Position != 0 {
				stop()
			}
		}})
		if errors.Is(err, context.Canceled) {
			err = nil
		}
		return cmp.Or(err, ctx.Err())
	}},
	{name: "FirstCall", run: func(ctx context.Context, c *cluster) error {
		db, err := embed.Client(c.wall, "client", app.FastCommits())
		if err != nil {
			return err
		}
		return errors.Join(db.Ping(ctx), transact(ctx, db, one, nil), db.Close(ctx))
	}},
	{name: "Close", own: ports.VerbCommit, run: func(ctx context.Context, c *cluster) error {
		return errors.Join(transact(ctx, c.db, keys, nil), c.db.Close(ctx))
	}},
}
