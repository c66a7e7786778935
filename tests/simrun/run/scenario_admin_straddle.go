package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// outsideWrite is a transaction of the [lockScenario] that writes keys outside the job's range. Whatever the job does
// to its range, these writes must stay atomic, and an acknowledged commit must keep them.
type outsideWrite struct {
	// keys lists the written keys that lie outside the range.
	keys         [][]byte
	acknowledged bool
	// open is set for a transaction that has no key in the range, and runs during the job. It must be able to commit.
	open *app.Txn
}

// outsideKey returns a key of the latest client. It lies before all jobs' ranges or after them, depending on name.
func (r *lockScenario) outsideKey(name string) []byte { return fmt.Append([]byte(name), r.clients) }

// writeOutside starts transactions that straddle the range and crash, and one that is unrelated to the range.
func (r *lockScenario) writeOutside(ctx context.Context) error {
	for range 1 + r.choose(4) {
		if err := r.straddle(ctx); err != nil {
			return err
		}
	}
	db, _ := r.openNext()
	keys := [][]byte{r.outsideKey("child"), r.outsideKey("user")}
	tx, err := r.beginWrites(ctx, db, keys)
	r.outside = append(r.outside, &outsideWrite{keys: keys, open: tx})
	return err
}

// beginWrites begins a transaction of any kind, and writes the keys. The first becomes the primary key.
func (r *lockScenario) beginWrites(ctx context.Context, db *app.Client, keys [][]byte) (*app.Txn, error) {
	kind := holderKind(r.choose(int(holderKinds)))
	tx, err := db.Begin(ctx, [holderKinds]app.TxnOption{
		holdShared: app.Pessimistic(), holdExclusive: app.Pessimistic(), holdFlushed: app.Pipelined(),
	}[kind])
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		if kind == holdShared || kind == holdExclusive {
			err = errors.Join(err, errorOf(tx.Lock(ctx, [][]byte{k})))
		}
		err = errors.Join(err, tx.Put(k, []byte("v")))
	}
	if err == nil && kind == holdShared {
		err = errorOf(tx.Lock(ctx, [][]byte{[]byte("shared/" + r.prefix)}, app.Shared()))
	}
	if err == nil && kind == holdFlushed {
		err = tx.Flush(ctx)
	}
	return tx, err
}

// straddle lets a new client commit keys inside and outside the range. Some requests are lost, and the client crashes.
func (r *lockScenario) straddle(ctx context.Context) error {
	db, process := r.openNext([]app.ClientOption{app.FastCommits()}[:r.choose(2)]...)
	keys := [][]byte{
		r.outsideKey("child"), fmt.Append(r.key("c"), r.clients), r.outsideKey("user"), r.outsideKey("zone"),
	}[r.choose(2):]
	tx, err := r.beginWrites(ctx, db, keys)
	if err != nil {
		return err
	}
	write := &outsideWrite{keys: slices.DeleteFunc(slices.Clone(keys), r.keys().Contains)}
	r.outside = append(r.outside, write)
	defer r.world.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		oneIn := 2
		if x.Request.Verb() == ports.VerbPrewrite {
			oneIn = 12
		}
		if x.Client == process.Name() && r.choose(oneIn) == 1 {
			x.Drop()
		}
	})()
	r.crashDuring(process, 50*time.Millisecond, func() { write.acknowledged = errorOf(tx.Commit(ctx)) == nil })
	return nil
}

// crashDuring runs f in a client's process, and crashes the process after d.
func (r *lockScenario) crashDuring(process *sim.Client, d time.Duration, f func()) {
	task := r.world.Go(process.Name(), func(*sim.Task) { f() })
	r.task.Sleep(d)
	process.Crash()
	if !task.Done() {
		task.Abandon()
	}
}

// checkOutside commits the unrelated transactions, and checks all writes outside the range.
func (r *lockScenario) checkOutside(ctx context.Context) {
	for _, write := range r.outside {
		if write.open != nil {
			_, err := write.open.Commit(ctx)
			if err != nil {
				r.failf(verdict.OutsideRange, "a transaction without a key in the range could not commit: %v", err)
			}
			write.acknowledged = err == nil
		}
		found := 0
		for _, k := range write.keys {
			if _, err := r.db.Get(ctx, k); err == nil {
				found++
			} else if !errors.Is(err, app.ErrNotFound) {
				r.failf(verdict.Liveness, "%v", err)
			}
		}
		if found < len(write.keys) && (write.acknowledged || found > 0) {
			r.failf(verdict.OutsideRange, "a committed transaction has kept %d of its writes %q outside the range", found,
				write.keys)
		}
	}
	r.outside = nil
}
