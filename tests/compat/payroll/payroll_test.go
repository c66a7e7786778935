// Package payroll pays each wage once, although its clerks are killed, stalled and cut off. It relies on no seed's run
// and on no number of runs. Written against aefdebcb.
package payroll

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

const wage = 10

// once adds the amounts to their accounts, unless the receipt exists. It tries until it knows that this has happened.
func once(ctx context.Context, db *tikvx.Client, receipt string, accounts []string, amounts ...int) error {
	for {
		err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.Get(ctx, []byte(receipt)); !errors.Is(err, tikvx.ErrNotFound) {
				return err
			}
			for i, account := range accounts {
				old, err := tx.Get(ctx, []byte(account))
				if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
				balance, _ := strconv.Atoi(string(old))
				if err := tx.Put([]byte(account), fmt.Append(nil, balance+amounts[i])); err != nil {
					return err
				}
			}
			return tx.Put([]byte(receipt), []byte("0"))
		})
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(time.Second)
	}
}

func pay(ctx context.Context, db *tikvx.Client, name string) error {
	return once(ctx, db, "paid/"+name, []string{"firm", name}, -wage, wage)
}

func balanced(data map[string][]byte) error {
	sum := 0
	for _, value := range data {
		n, _ := strconv.Atoi(string(value))
		sum += n
	}
	if sum != 0 {
		return fmt.Errorf("the books are off by %d", sum)
	}
	return nil
}

// payday lets each clerk pay all the staff. pay also gets the number of the clerk's start.
func payday(clerks int, staff []string, pay func(context.Context, *tikvx.Client, string, int) error) simtest.Test {
	return func(w *simtest.World, db *tikvx.Client) {
		w.Always("the books balance", balanced)
		for i := range clerks {
			starts := 0
			w.Process(fmt.Sprint("clerk-", i), func(ctx context.Context, own *tikvx.Client) error {
				if starts++; own == db {
					return errors.New("a process has the test's client")
				}
				w.Sometimes("a clerk starts again", starts > 1)
				for _, name := range staff {
					if err := pay(ctx, own, name, starts); err != nil {
						return err
					}
				}
				return nil
			})
		}
		w.Wait()
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		for _, name := range staff {
			if got, err := s.Get(w.Context(), []byte(name)); string(got) != strconv.Itoa(wage) {
				w.Errorf("a wrong wage: %s has %s (%v)", name, got, err)
			}
		}
	}
}

func correct(ctx context.Context, db *tikvx.Client, name string, _ int) error {
	return pay(ctx, db, name)
}

var staff = []string{"ada", "bob", "eve"}

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	simtest.Check(t, sim.Config{Splits: [][]byte{[]byte("f")}}, payday(2, staff, correct))
}

func TestEveryKill(t *testing.T) {
	t.Chdir(t.TempDir())
	simtest.Exhaust(t, sim.Config{}, sim.Bounds{AllOrders: true, Reduce: true, Kills: 1}, payday(1, staff[:1], correct))
}

// finds expects that one of 200 seeds fails with the text, and that its transcript does so again.
func finds(t *testing.T, faults sim.FaultSet, text string, test simtest.Test) {
	t.Helper()
	cfg := sim.Config{Faults: faults}
	for seed := range uint64(200) {
		if r := simtest.Try(t, cfg, seed, test); r.Failed() {
			read, err := simtest.ParseTranscript(r.Transcript.String())
			if err != nil {
				t.Fatal(err)
			}
			if again := simtest.Replay(t, cfg, read, test); !strings.Contains(fmt.Sprint(again.Failures), text) {
				t.Errorf("seed %d: %v, and then %v, want %q", seed, r.Failures, again.Failures, text)
			}
			return
		}
	}
	t.Errorf("no seed finds %q", text)
}

func TestMistakesAreFound(t *testing.T) {
	const all = sim.AllFaults | sim.AppFaults
	inTwoSteps := func(ctx context.Context, db *tikvx.Client, name string, _ int) error {
		return errors.Join(once(ctx, db, "out/"+name, []string{"firm"}, -wage),
			once(ctx, db, "in/"+name, []string{name}, wage))
	}
	finds(t, 0, "the books are off by -10", payday(1, staff, inTwoSteps)) // which no reader sees

	forgetful := payday(1, staff, func(ctx context.Context, db *tikvx.Client, name string, start int) error {
		return once(ctx, db, fmt.Sprint("paid/", name, start), []string{"firm", name}, -wage, wage)
	})
	finds(t, all, "a wrong wage", forgetful)
	for seed := range uint64(10) {
		if r := simtest.Try(t, sim.Config{Faults: all &^ sim.FaultsOf(sim.FaultKill)}, seed, forgetful); r.Failed() {
			t.Errorf("seed %d without kills: %v", seed, r.Failures)
		}
	}

	finds(t, all, "the clocks differ", func(w *simtest.World, db *tikvx.Client) {
		office, bank := w.Clock("office"), w.Clock("bank")
		w.Go("clerk", func(ctx context.Context) error {
			if w.NoErr(pay(ctx, db, "ada")); !office().Equal(bank()) {
				w.Errorf("the clocks differ")
			}
			return nil
		})
		w.Wait()
	})
}
