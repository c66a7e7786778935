package app

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// callsByName returns the calls of a client and a transaction that take a context.
func callsByName(db *Client, tx *Txn) map[string]func(context.Context) error {
	raw := db.Raw(Atomic())
	snap := db.SnapshotAt(1)
	return map[string]func(context.Context) error{
		"begin":     func(ctx context.Context) error { _, err := db.Begin(ctx); return err },
		"timestamp": func(ctx context.Context) error { _, err := db.Timestamp(ctx); return err },
		"update": func(ctx context.Context) error {
			return db.Update(ctx, func(context.Context, *Txn) error { return nil })
		},
		"view": func(ctx context.Context) error {
			return db.View(ctx, func(context.Context, *Snapshot) error { return nil })
		},
		"snapshot":           func(ctx context.Context) error { _, err := db.Snapshot(ctx); return err },
		"txn get":            func(ctx context.Context) error { _, err := tx.Get(ctx, b("a")); return err },
		"txn batch get":      func(ctx context.Context) error { _, err := tx.BatchGet(ctx, keys("a")); return err },
		"txn scan":           func(ctx context.Context) error { return lastError(tx.Scan(ctx)) },
		"commit":             func(ctx context.Context) error { _, err := tx.Commit(ctx); return err },
		"snapshot get":       func(ctx context.Context) error { _, err := snap.Get(ctx, b("a")); return err },
		"snapshot batch get": func(ctx context.Context) error { _, err := snap.BatchGet(ctx, keys("a")); return err },
		"snapshot scan":      func(ctx context.Context) error { return lastError(snap.Scan(ctx)) },
		"raw get":            func(ctx context.Context) error { _, err := raw.Get(ctx, b("a")); return err },
		"raw ttl":            func(ctx context.Context) error { _, err := raw.TTL(ctx, b("a")); return err },
		"raw put":            func(ctx context.Context) error { return raw.Put(ctx, b("a"), nil) },
		"raw delete":         func(ctx context.Context) error { return raw.Delete(ctx, b("a")) },
		"raw batch get":      func(ctx context.Context) error { _, err := raw.BatchGet(ctx, keys("a")); return err },
		"raw batch put":      func(ctx context.Context) error { return raw.BatchPut(ctx, []KV{{Key: b("a")}}) },
		"raw batch delete":   func(ctx context.Context) error { return raw.BatchDelete(ctx, keys("a")) },
		"raw delete range":   func(ctx context.Context) error { return db.Raw().DeleteRange(ctx, b("a"), b("b")) },
		"raw scan":           func(ctx context.Context) error { return lastError(raw.Scan(ctx)) },
		"raw swap":           func(ctx context.Context) error { _, err := raw.PutIfAbsent(ctx, b("a"), nil); return err },
	}
}

func lastError(seq func(func(KV, error) bool)) error {
	var last error
	for _, err := range seq {
		last = err
	}
	return last
}

// callsOfKind selects the raw calls from all if raw is set, and the other calls otherwise.
func callsOfKind(
	t *testing.T, all map[string]func(context.Context) error, raw bool,
) map[string]func(context.Context) error {
	some := map[string]func(context.Context) error{}
	for name, call := range all {
		if bytes.HasPrefix([]byte(name), []byte("raw")) == raw {
			some[name] = call
		}
	}
	require.NotEmpty(t, some)
	return some
}

// txnWithWrite returns a transaction with one buffered write.
func txnWithWrite(t *testing.T, db *Client) *Txn {
	tx := begin(t, db)
	require.NoError(t, tx.Put(b("x"), b("1")))
	return tx
}

func TestNilContextIsMisuse(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx := txnWithWrite(t, db)
		var none context.Context
		for name, call := range callsByName(db, tx) {
			err := call(none)
			require.ErrorIs(t, err, ErrMisuse, name)
			var e *Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, "context", e.Argument, name)
		}
		require.ErrorIs(t, tx.Rollback(none), ErrMisuse)
		require.ErrorIs(t, db.Close(none), ErrMisuse)
		require.Zero(t, c.count())
	})
}

func TestCallsAfterCloseFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		db := c.open(t)
		tx := txnWithWrite(t, db)
		all := callsByName(db, tx)
		done := func() bool {
			select {
			case <-db.Done():
				return true
			default:
				return false
			}
		}
		require.False(t, c.closed || done())
		require.NoError(t, db.Close(t.Context()))
		require.True(t, done())
		require.True(t, c.closed, "the ports are closed last")
		require.NoError(t, db.Close(t.Context()), "a second time is harmless")
		for name, call := range all {
			err := call(t.Context())
			require.ErrorIs(t, err, ErrClosed, name)
			require.Equal(t, Aborted, OutcomeOf(err), name)
		}
		require.ErrorIs(t, tx.Put(b("a"), b("1")), ErrClosed)
		require.ErrorIs(t, tx.Savepoint().Rollback(), ErrClosed)
		require.NoError(t, tx.Rollback(t.Context()))
		require.Zero(t, c.count())
	})
}

// A client serves only the kind of keys that it was first used for.
func TestFirstUseFixesKeyKind(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		other := c.open(t)
		tx := txnWithWrite(t, db)
		for name, call := range callsOfKind(t, callsByName(db, tx), true) {
			err := call(t.Context())
			require.ErrorIs(t, err, ErrMisuse, name)
			require.ErrorContains(t, err, "serves transactional keys", name)
		}
		require.Zero(t, c.count())

		_, err := other.Timestamp(t.Context())
		require.NoError(t, err, "Timestamp does not fix the kind of keys")
		require.NoError(t, other.Raw().Put(t.Context(), b("a"), b("1")))
		sent := c.count()
		for name, call := range callsOfKind(t, callsByName(other, &Txn{snapshot: Snapshot{client: other, ts: 1}}), false) {
			if name == "commit" || name == "timestamp" {
				continue // neither needs a kind of keys: the transaction has no writes
			}
			err := call(t.Context())
			require.ErrorIs(t, err, ErrMisuse, name)
			require.ErrorContains(t, err, "serves raw keys", name)
		}
		require.Equal(t, sent, c.count())
	})
}

// Raw and transactional calls race to be the client's first use. Exactly one kind succeeds.
func TestConcurrentFirstUsesAgreeOnKeyKind(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		errs := make(chan error)
		for range 4 {
			go func() { errs <- db.Raw().Put(t.Context(), b("a"), b("1")) }()
			go func() { _, err := db.Snapshot(t.Context()); errs <- err }()
		}
		refused := 0
		for range 8 {
			if err := <-errs; err != nil {
				require.ErrorIs(t, err, ErrMisuse)
				refused++
			}
		}
		require.Equal(t, 4, refused)
	})
}

// Every blocking call returns at its deadline if PD and the store are unresponsive.
func TestCallsReturnAtTheirDeadline(t *testing.T) {
	for _, raw := range []bool{false, true} {
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			for name := range callsOfKind(t, callsByName(db, nil), raw) {
				var tx *Txn
				if !raw {
					tx = txnWithWrite(t, db)
				}
				call := callsByName(db, tx)[name]
				c.setPDDown(true)
				c.setBehaviorForAll(hung)
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
				err := call(ctx)
				cancel()
				require.ErrorIs(t, err, ErrUnavailable, name)
				require.ErrorIs(t, err, context.DeadlineExceeded, name)
				require.Equal(t, 700*time.Millisecond, time.Since(began), name)
				require.Equal(t, OutcomeOf(err) == NotApplied, Retryable(err), name)
				c.setPDDown(false)
				c.setBehaviorForAll(served)
			}
		})
	}
}

func TestDefaultTimeoutAppliesWithoutDeadline(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.setPDDown(true)
		began := time.Now()
		_, err := db.Timestamp(context.Background())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, DefaultTimeout, time.Since(began))
	})
}

// The client retries a busy store until the default timeout. The error lists the failed attempts.
func TestTimeoutErrorListsAttempts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbGet, busy)
		_, err := db.SnapshotAt(1).Get(context.Background(), b("a"))
		var e *Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, ErrUnavailable, e.Code)
		require.Greater(t, e.Attempts, 1)
		require.Equal(t, FailedAttempt{Store: 1, Fault: ports.FaultServerIsBusy}, e.Last[0])
		require.ErrorContains(t, err, "store 1 server is busy")
	}, WithDefaultTimeout(3*time.Second))
}

// The error also lists the failed attempts if the context's deadline ends the call.
func TestDeadlineErrorListsAttempts(t *testing.T) {
	for _, raw := range []bool{false, true} {
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			c.setBehaviorForAll(busy)
			var tx *Txn
			if !raw {
				tx = txnWithWrite(t, db)
			}
			for name, call := range callsOfKind(t, callsByName(db, tx), raw) {
				switch name {
				case "begin", "timestamp", "update", "view", "snapshot": // these use only PD
					continue
				case "commit": // a commit finishes its transaction, so use a new one
					call = callsByName(db, txnWithWrite(t, db))[name]
				}
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				err := call(ctx)
				cancel()
				var e *Error
				require.ErrorAs(t, err, &e, name)
				require.ErrorIs(t, err, context.DeadlineExceeded, name)
				require.Greater(t, e.Attempts, 1, name)
				require.Equal(t, ports.FaultServerIsBusy, e.Last[0].Fault, name)
				require.True(t, Retryable(err), "%s: nothing was applied", name)
			}
			c.setBehaviorForAll(served)
		})
	}
}

func TestTimestampsIncrease(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		first, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		second, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		require.Greater(t, second, first)
	})
}

func TestClientsOfTwoClustersShareNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := newCluster(t), newCluster(t)
		first := one.open(t, WithLimits(Limits{Key: 1}), WithDefaultTimeout(time.Second))
		second := two.open(t)
		put(t, first, "a=1")
		_, err := second.SnapshotAt(ports.MaxTimestamp).Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
		require.ErrorIs(t, txnWithWrite(t, first).Put(b("long"), b("1")), ErrTooLarge)
		require.NoError(t, txnWithWrite(t, second).Put(b("long"), b("1")))
		require.NoError(t, first.Close(t.Context()))
		put(t, second, "a=2")
		v, err := second.SnapshotAt(ports.MaxTimestamp).Get(t.Context(), b("a"))
		require.NoError(t, err)
		require.Equal(t, "2", string(v))
	})
}

// Close waits for a commit whose Commit request hangs, and abandons the commit when the context ends.
func TestCloseDuringCommitIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		db, err := New(c.ports())
		require.NoError(t, err)
		tx := txnWithWrite(t, db)
		c.on(ports.VerbCommit, hung)
		done := make(chan error)
		go func() {
			_, err := tx.Commit(context.Background())
			done <- err
		}()
		advanceTime(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = db.Close(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		err = <-done
		require.ErrorIs(t, err, ErrClosed)
		require.Equal(t, Unknown, OutcomeOf(err), "the primary's Commit request was sent")
		require.True(t, c.closed)
	})
}

// Close abandons a commit that is still in prewrite, so the transaction is aborted.
func TestCloseDuringPrewriteAborts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		db, err := New(c.ports())
		require.NoError(t, err)
		tx := txnWithWrite(t, db)
		c.on(ports.VerbPrewrite, hung)
		done := make(chan error)
		go func() {
			_, err := tx.Commit(context.Background())
			done <- err
		}()
		advanceTime(time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, db.Close(ctx), context.Canceled)
		err = <-done
		require.ErrorIs(t, err, ErrClosed)
		require.Equal(t, Aborted, OutcomeOf(err))
	})
}

func TestCloseDuringRawWriteIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		db, err := New(c.ports())
		require.NoError(t, err)
		raw := db.Raw()
		c.setBehaviorForAll(hung)
		writes := map[string]func() error{
			"put":          func() error { return raw.Put(t.Context(), b("a"), b("1")) },
			"batch put":    func() error { return raw.BatchPut(t.Context(), []KV{{Key: b("a")}}) },
			"delete range": func() error { return raw.DeleteRange(t.Context(), b("a"), b("b")) },
		}
		errs := make(chan error)
		for _, write := range writes {
			go func() { errs <- write() }()
		}
		advanceTime(time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, db.Close(ctx), ErrCancelled)
		for range writes {
			err := <-errs
			require.ErrorIs(t, err, ErrClosed)
			require.Equal(t, Unknown, OutcomeOf(err))
		}
	})
}
