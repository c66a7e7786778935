package embed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// TestLocksOfUnknownOutcome: a client removes the locks of a fast commit whose caller left in doubt, as soon as they
// have expired, though nothing else meets them.
func TestLocksOfUnknownOutcome(t *testing.T) {
	for _, fault := range []string{"lose-reply", "lose-request", "lose-reply times=1000"} {
		leaveInDoubt(t, fault+" verb=Prewrite client=holder", app.FastCommits())
	}
}

// TestLostCommitIsRepeated: a client that commits in two phases sends a lost commit again when its caller has left, so
// that the transaction leaves no locks.
func TestLostCommitIsRepeated(t *testing.T) {
	for _, fault := range []string{"lose-reply", "lose-request"} {
		leaveInDoubt(t, fault+" verb=Commit client=holder")
	}
}

// leaveInDoubt leaves a commit under a fault, so that its outcome is unknown, and waits until no lock is left.
func leaveInDoubt(t *testing.T, script string, opts ...app.ClientOption) {
	t.Helper()
	holding(t, opts, func(_ context.Context, h *holdingTest) error {
		if err := h.w.Script(script); err != nil {
			return err
		}
		limited, cancel := embed.Context(h.w, 300*time.Millisecond)
		defer cancel()
		err := h.holder.Update(limited, func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("z"), []byte("1")))
		})
		if app.OutcomeOf(err) != app.Unknown || len(h.w.Locks()) == 0 {
			return fmt.Errorf("%s: the update has returned %w, with %d locks", script, err, len(h.w.Locks()))
		}
		if h.task.Sleep(3 * time.Second); len(h.w.Locks()) > 0 {
			return fmt.Errorf("%s: %d locks are left", script, len(h.w.Locks()))
		}
		return nil
	})
}

// TestLocksBesideCheckedKey: a key that was inserted and deleted is only checked. That it has no lock does not keep the
// locks of the other keys from being removed after an unknown outcome.
func TestLocksBesideCheckedKey(t *testing.T) {
	holding(t, []app.ClientOption{app.FastCommits()}, func(_ context.Context, h *holdingTest) error {
		if err := h.w.Script("lose-reply verb=Commit client=holder times=1000"); err != nil {
			return err
		}
		limited, cancel := embed.Context(h.w, 300*time.Millisecond)
		defer cancel()
		err := h.holder.Update(limited, func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("z"), []byte("1")),
				tx.Insert([]byte("y"), []byte("1")), tx.Delete([]byte("y")))
		})
		if h.task.Sleep(3 * time.Second); app.OutcomeOf(err) != app.Unknown || len(h.w.Locks()) > 0 {
			return fmt.Errorf("the update has returned %w, and %d locks are left", err, len(h.w.Locks()))
		}
		return nil
	})
}
