package slowcluster

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A step is a part of an operation.
type step = func(context.Context, *cluster) error

func get(ctx context.Context, c *cluster) error { return errOf(c.db.Get(ctx, keys[0])) }

var scan = view(func(ctx context.Context, s *app.Snapshot) error { return drain(s.Scan(ctx, app.Within(all))) })

func view(read func(context.Context, *app.Snapshot) error) step {
	return func(ctx context.Context, c *cluster) error { return c.db.View(ctx, read) }
}

func commit(keys [][]byte, opts ...app.TxnOption) step {
	return func(ctx context.Context, c *cluster) error { return transact(ctx, c.db, keys, nil, opts...) }
}

func pipelined(ctx context.Context, c *cluster) error {
	return transact(ctx, c.db, one, flush(ctx), app.Pipelined())
}

func flush(ctx context.Context) func(*app.Txn) error {
	return func(tx *app.Txn) error { return errors.Join(putAll(tx, keys), tx.Flush(ctx)) }
}

func resolveOutcome(ctx context.Context, c *cluster) error {
	return errOf(c.db.ResolveOutcome(ctx, c.id))
}

func compareAndSwap(ctx context.Context, c *cluster) error {
	return errOf(c.db.Raw(app.Atomic()).CompareAndSwap(ctx, keys[0], v, []byte("w")))
}

func collectGarbage(ctx context.Context, c *cluster) error {
	time.Sleep(11 * time.Minute)
	return errOf(c.db.Admin().GC(ctx, 10*time.Minute))
}

// hold locks the keys, works for d, and writes them.
func hold(d time.Duration) step {
	return func(ctx context.Context, c *cluster) error {
		return transact(ctx, c.db, keys, func(tx *app.Txn) error {
			defer time.Sleep(d)
			return errOf(tx.Lock(ctx, keys))
		}, app.Pessimistic())
	}
}

func watch(ctx context.Context, c *cluster) error {
	now, err := c.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	return through(c.db.Watch(ctx, all, c.before), now)
}

func through(batches iter.Seq2[app.WatchBatch, error], ts ports.Timestamp) error {
	for b, err := range batches {
		if err != nil || b.Through >= ts {
			return err
		}
	}
	return errors.New("the watch ended")
}

// beside lets another client call neighbour ten times a second while the first key is locked.
func beside(neighbour func(context.Context, *app.Client), run step) step {
	return func(ctx context.Context, c *cluster) error {
		running, stop := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for ; running.Err() == nil; time.Sleep(100 * ms) {
				var locked bool
				if c.wall.Do(func(w *sim.World) { locked = w.Lock(keys[0]) != nil }); locked {
					neighbour(ctx, c.other)
				}
			}
		}()
		defer func() { stop(); <-done }()
		return run(ctx, c)
	}
}

func reader(ctx context.Context, db *app.Client) {
	_ = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error { return errOf(s.Get(ctx, keys[0])) })
}

func rival(ctx context.Context, db *app.Client) {
	_ = transact(ctx, db, one, func(tx *app.Txn) error { return errOf(tx.Lock(ctx, one)) }, app.Pessimistic())
}

// crash leaves the expired prewrites of a dead client on all keys.
func crash(opts ...app.TxnOption) step {
	return func(ctx context.Context, c *cluster) error {
		c.wall.Do(func(w *sim.World) {
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
				if x.Client == "dead" && x.Request.Verb() != ports.VerbPrewrite {
					x.FailUnsent(ports.CauseClosed)
				}
			})
		})
		db, err := embed.Client(c.wall, "dead", app.FastCommits())
		if err != nil {
			return err
		}
		_ = transact(ctx, db, keys, func(tx *app.Txn) error {
			_ = putAll(tx, keys)
			c.id, err = tx.ID()
			return err
		}, opts...)
		_ = db.Close(ctx)
		time.Sleep(time.Minute)
		return err
	}
}

// transact calls work, writes keys and commits, without retries.
func transact(
	ctx context.Context, db *app.Client, keys [][]byte, work func(*app.Txn) error, opts ...app.TxnOption,
) error {
	tx, err := db.Begin(ctx, opts...)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	if work != nil {
		if err := work(tx); err != nil {
			return err
		}
	}
	if err := putAll(tx, keys); err != nil {
		return err
	}
	return errOf(tx.Commit(ctx))
}

func abandon(ctx context.Context, db *app.Client, work func(*app.Txn) error, opts ...app.TxnOption) error {
	tx, err := db.Begin(ctx, opts...)
	if err != nil {
		return err
	}
	return errors.Join(work(tx), tx.Rollback(ctx))
}

func putAll(tx *app.Txn, keys [][]byte) error {
	for _, k := range keys {
		if err := tx.Put(k, v); err != nil {
			return err
		}
	}
	return nil
}

// manyKeys returns keys of which four fill a request.
func manyKeys(n int) (keys [][]byte) {
	for i := range n {
		keys = append(keys, fmt.Appendf(nil, "%c%04000d", 'b'+i%16, i))
	}
	return keys
}

func errOf[T any](_ T, err error) error { return err }

func drain[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		if err != nil {
			return err
		}
	}
	return nil
}
