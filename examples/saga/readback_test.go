package saga

import (
	"context"
	"errors"
	"math"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// stored returns the value of a key, or "0" if the key is missing.
func stored(w *simtest.World, db *tikvx.Client, key string) string {
	s, err := db.Snapshot(w.Context())
	w.NoErr(err)
	value, err := s.Get(w.Context(), []byte(key))
	if errors.Is(err, tikvx.ErrNotFound) {
		return "0"
	}
	w.NoErr(err)
	return string(value)
}

func TestResultsMatchTheBalances(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		transfers := []Transfer{
			{ID: "", From: "ada", To: "\xff", Amount: math.MaxInt},
			{ID: "\xff", From: "bob", To: "eve", Amount: 5},
		}
		var runs [2]error
		var recovered [2]bool
		for i, transfer := range transfers {
			w.Go("teller-"+strconv.Itoa(i), func(ctx context.Context) error {
				runs[i] = transfer.Run(ctx, db)
				return nil
			})
		}
		w.Go("recovery", func(ctx context.Context) error {
			recovered[1] = transfers[1].Recover(ctx, db) == nil
			return nil
		})
		w.Wait()
		for i, transfer := range transfers {
			if tikvx.OutcomeOf(runs[i]) == tikvx.Unknown && !recovered[i] {
				w.NoErr(transfer.Recover(w.Context(), db))
			}
			got := [2]string{stored(w, db, transfer.From), stored(w, db, transfer.To)}
			moved, unmoved := [2]string{strconv.Itoa(-transfer.Amount), strconv.Itoa(transfer.Amount)}, [2]string{"0", "0"}
			require.Contains(w, map[tikvx.Outcome][][2]string{
				tikvx.Committed: {moved}, tikvx.Aborted: {unmoved}, tikvx.Unknown: {moved, unmoved},
			}[tikvx.OutcomeOf(runs[i])], got, "%v", runs[i])
		}
	})
}

func simulate(t *testing.T, test simtest.Test) {
	t.Helper()
	result := simtest.Try(t, sim.Config{}, 1, test)
	require.False(t, result.Failed(), "%v", result.Failures)
}

func TestRunAfterRecoveryMovesNothing(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		transfer := Transfer{ID: "1", From: "ada", To: "bob", Amount: 5}
		w.NoErr(transfer.Recover(w.Context(), db))
		require.ErrorIs(w, transfer.Run(w.Context(), db), ErrRefused)
		require.Equal(w, []string{"0", "0"}, []string{stored(w, db, "ada"), stored(w, db, "bob")})
		require.Equal(w, strconv.Itoa(refused), stored(w, db, "out/1"), "there was no debit, so a kill loses nothing")
	})
}

func TestRunReportsADebitAfterHalfARecovery(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		_, err := step(w.Context(), db, "in/1", "", transitions{absent: {refused, 0}})
		w.NoErr(err)
		transfer := Transfer{ID: "1", From: "ada", To: "bob", Amount: 5}
		err = transfer.Run(w.Context(), db)
		require.ErrorIs(w, err, ErrRefused)
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err))
		w.NoErr(transfer.Recover(w.Context(), db))
		require.Equal(w, []string{"0", "0"}, []string{stored(w, db, "ada"), stored(w, db, "bob")})
	})
}

func TestImpossibleTransferChangesNoBalance(t *testing.T) {
	for name, c := range map[string]struct {
		ada, bob, to string
		amount       int
		want         tikvx.Outcome
	}{
		"unreadable payer": {"100\n", "100", "bob", 5, tikvx.Aborted},
		"unreadable payee": {"100", "100\n", "bob", 5, tikvx.Unknown},
		"invalid payee":    {"100", "100", "", 5, tikvx.Unknown},
		"negative amount":  {"100", "100", "bob", -5, tikvx.Aborted},
		"payer overflows":  {"-2", "0", "bob", math.MaxInt, tikvx.Aborted},
		"payee overflows":  {"0", "1", "bob", math.MaxInt, tikvx.Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *simtest.World, db *tikvx.Client) {
				w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
					return errors.Join(tx.Put([]byte("ada"), []byte(c.ada)), tx.Put([]byte("bob"), []byte(c.bob)))
				}))
				transfer := Transfer{ID: "1", From: "ada", To: c.to, Amount: c.amount}
				require.Equal(w, c.want, tikvx.OutcomeOf(transfer.Run(w.Context(), db)))
				if c.want == tikvx.Unknown {
					w.NoErr(transfer.Recover(w.Context(), db))
				}
				require.Equal(w, []string{c.ada, c.bob}, []string{stored(w, db, "ada"), stored(w, db, "bob")})
			})
		})
	}
}
