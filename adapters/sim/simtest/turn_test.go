package simtest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// turnChecker is a client's clock. It records the stack of a reader that is neither the world goroutine nor holds the
// turn. The driver reads the clock whenever it starts, resumes or cancels a state machine.
type turnChecker struct {
	ports.Timers
	sched    *scheduler
	intruder atomic.Pointer[[]byte]
}

// Now implements [ports.Timers].
func (c *turnChecker) Now() ports.Instant {
	if !c.sched.holdsTurn() && goroutineID() != c.sched.goroutine {
		stack := callStack()
		c.intruder.CompareAndSwap(nil, &stack)
	}
	return c.Timers.Now()
}

// blockedCaller is a task that gives up its turn, by calling block, before it returns to the client.
type blockedCaller struct {
	db    *app.Client
	key   []byte
	block func()
}

var errGaveUp = errors.New("the function gives up")

// update writes the key, and then ends Update's function with end.
func (c *blockedCaller) update(ctx context.Context, end func() error, opts ...app.TxnOption) error {
	return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		if err := tx.Put(c.key, []byte("v")); err != nil {
			return err
		}
		return end()
	}, opts...)
}

// locked calls Update with a function that locks the key, blocks, and ends with end.
func (c *blockedCaller) locked(ctx context.Context, end func() error) error {
	return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{c.key}); err != nil {
			return err
		}
		c.block()
		return end()
	}, app.Pessimistic())
}

// begun begins a transaction, locks the key, blocks, and calls end.
func (c *blockedCaller) begun(ctx context.Context, end func(*app.Txn) error) error {
	tx, err := c.db.Begin(ctx, app.Pessimistic())
	if err != nil {
		return err
	}
	if _, err := tx.Lock(ctx, [][]byte{c.key}); err != nil {
		return err
	}
	c.block()
	return end(tx)
}

func succeed() error { return nil }

// transactionReturns lists the ways in which a transaction's code returns to the client.
var transactionReturns = map[string]func(context.Context, *blockedCaller) error{
	"Update commits": func(ctx context.Context, c *blockedCaller) error {
		return c.update(ctx, func() error { c.block(); return nil })
	},
	"Update commits locks": func(ctx context.Context, c *blockedCaller) error { return c.locked(ctx, succeed) },
	"Update rolls back": func(ctx context.Context, c *blockedCaller) error {
		return c.locked(ctx, func() error { return errGaveUp })
	},
	"Update panics": func(ctx context.Context, c *blockedCaller) error {
		defer func() { _ = recover() }()
		return c.locked(ctx, func() error { panic(errGaveUp) })
	},
	"Commit": func(ctx context.Context, c *blockedCaller) error {
		return c.begun(ctx, func(tx *app.Txn) error { _, err := tx.Commit(ctx); return err })
	},
	"Rollback": func(ctx context.Context, c *blockedCaller) error {
		return c.begun(ctx, func(tx *app.Txn) error { return tx.Rollback(ctx) })
	},
	"Statement": func(ctx context.Context, c *blockedCaller) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				defer c.block()
				_, err := tx.Lock(ctx, [][]byte{c.key})
				return errors.Join(err, errGaveUp)
			})
		}, app.Pessimistic())
	},
	"ValidUntil": func(ctx context.Context, c *blockedCaller) error {
		return c.update(ctx, succeed, app.ValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
			c.block()
			return at + ports.ComposeTimestamp(1000, 0), nil
		}))
	},
	"CheckCommitTS": func(ctx context.Context, c *blockedCaller) error {
		return c.update(ctx, succeed, app.CheckCommitTS(func(ports.Timestamp) bool { c.block(); return true }))
	},
	"pipelined writes": func(ctx context.Context, c *blockedCaller) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			for i := range 3 {
				c.block()
				if err := tx.Put(fmt.Append(c.key, i), make([]byte, 100)); err != nil {
					return err
				}
			}
			c.block()
			return errGaveUp
		}, app.Pipelined(), app.BufferSize(100))
	},
}

// otherReturns lists the other ways in which application code returns to the client.
var otherReturns = map[string]func(context.Context, *blockedCaller) error{
	"Scan": func(ctx context.Context, c *blockedCaller) error {
		return c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			for _, err := range s.Scan(ctx) {
				if err != nil {
					return err
				}
				c.block()
			}
			return nil
		})
	},
	"Follow": func(ctx context.Context, c *blockedCaller) error {
		batches := 0
		for _, err := range c.db.Follow(ctx, app.KeyRange{End: []byte("m")}, 0) {
			c.block()
			batches++
			if err != nil || batches == 2 {
				return err
			}
		}
		return nil
	},
	"OnRound": func(ctx context.Context, c *blockedCaller) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_ = c.db.Admin().ServeGC(ctx, time.Hour, app.OnRound(func(app.GCReport, error) { c.block() }),
			app.OnGCProgress(func(app.GCProgress) { c.block() }))
		return nil
	},
	"OnProgress": func(ctx context.Context, c *blockedCaller) error {
		now, err := c.db.Timestamp(ctx)
		if err == nil {
			_, err = c.db.Admin().ResolveLocks(ctx, app.KeyRange{}, now, app.OnProgress(func(app.RangeReport) { c.block() }))
		}
		return err
	},
	"Health": func(_ context.Context, c *blockedCaller) error {
		c.block()
		c.db.Health()
		return nil
	},
	"Close": func(ctx context.Context, c *blockedCaller) error {
		if err := c.begun(ctx, func(*app.Txn) error { return c.db.Close(ctx) }); !errors.Is(err, app.ErrClosed) {
			return err
		}
		return nil
	},
}

// A task that has blocked outside the client waits for its turn before it uses the client's state again.
func TestBlockedTaskWaitsForItsTurn(t *testing.T) {
	for _, returns := range []map[string]func(context.Context, *blockedCaller) error{transactionReturns, otherReturns} {
		for name, call := range returns {
			t.Run(name, func(t *testing.T) {
				_, where, differs := runTwice(func() *Result { return runBlockedCallers(t, call) })
				require.False(t, differs, where)
			})
		}
	}
}

// runBlockedCallers runs three tasks that wake at the same instants, and checks that they take turns.
func runBlockedCallers(t *testing.T, call func(context.Context, *blockedCaller) error) *Result {
	clock := &turnChecker{}
	r := Try(t, sim.Config{Splits: [][]byte{[]byte("g")}}, 1, func(w *World, db *app.Client) {
		w.NoErr(write(w.Context(), db, "first"))
		w.Do(func(world *sim.World) {
			process := world.Client("checked")
			clock.Timers, clock.sched = process, w.sched
			var err error
			db, err = w.open(process, clock, nil, app.New)
			require.NoError(t, err)
		})
		const tick = 100 * time.Millisecond
		block := func() { time.Sleep(time.Until(time.Now().Truncate(tick).Add(tick))) }
		for i := range 3 {
			w.Go("task", func(ctx context.Context) error {
				if err := call(ctx, &blockedCaller{db, fmt.Append(nil, "key", i), block}); !errors.Is(err, errGaveUp) {
					return err
				}
				return nil
			})
		}
	})
	require.Empty(t, r.Failures)
	if stack := clock.intruder.Load(); stack != nil {
		t.Fatalf("a goroutine has used the client without its turn:\n%s", *stack)
	}
	return r
}
