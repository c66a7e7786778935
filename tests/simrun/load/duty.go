package load

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/check"
	"github.com/tikvx/tikvx/ports"
)

// DutyLoad stores pairs of doctors, at least one of whom must always be on call. A doctor goes off call only if the
// other is on call, and locks the other's key. An optimistic transaction detects a change of that key at commit, and a
// pessimistic transaction prevents the change. Some pessimistic transactions sleep for seconds between their two locks,
// but only while faults are injected.
type DutyLoad struct {
	resultLog
	pairs int
}

// NewDuty returns the workload on the given number of pairs.
func NewDuty(pairs int) *DutyLoad { return &DutyLoad{pairs: pairs} }

// Name implements [Workload].
func (d *DutyLoad) Name() string { return "duty" }

// Splits implements [Workload].
func (d *DutyLoad) Splits() [][]byte { return [][]byte{[]byte("doctor/b"), []byte("receipt/")} }

// Setup implements [Workload].
func (d *DutyLoad) Setup(ctx context.Context, db *app.Client) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		for _, k := range d.keys() {
			if err := tx.Put([]byte(k), []byte(onCall)); err != nil {
				return err
			}
		}
		return nil
	})
}

// maxSleepSeconds is the longest sleep between two locks. It exceeds a lock's TTL.
const maxSleepSeconds = 6

// Step implements [Workload].
func (d *DutyLoad) Step(t *Task) error {
	ctx, cancel := t.context()
	defer cancel()
	pair, side := t.choose(d.pairs), t.choose(2)
	own, other := doctor(pair, side), doctor(pair, 1-side)
	var opts []app.TxnOption
	sleep := time.Duration(0)
	if t.choose(3) > 0 {
		opts = append(opts, app.Pessimistic())
		if t.choose(2) == 0 && !t.Patient {
			sleep = time.Duration(1+t.choose(maxSleepSeconds)) * time.Second
		}
	}
	// Update cannot interrupt its function, whose context does not show the default timeout.
	latest := ports.Never
	if _, ends := ctx.Deadline(); !ends {
		latest = t.World.Now().Add(app.DefaultTimeout)
	}
	_, err := d.update(ctx, t, func(ctx context.Context, e recordedTxn) error {
		if len(opts) > 0 {
			if _, err := e.tx.Lock(ctx, [][]byte{[]byte(own)}); err != nil {
				return err
			}
		}
		now, err := d.read(ctx, e, own)
		if err != nil {
			return err
		}
		for end := min(t.World.Now().Add(sleep), latest); t.World.Now() < end && ctx.Err() == nil; {
			t.World.Current().Sleep(min(end.Sub(t.World.Now()), 20*time.Millisecond))
		}
		sleep = 0 // do not sleep again in a retry
		if now != onCall {
			return e.put(own, onCall)
		}
		if _, err := e.tx.Lock(ctx, [][]byte{[]byte(other)}); err != nil {
			return err
		}
		if now, err = d.read(ctx, e, other); err != nil {
			return err
		}
		if now != onCall {
			return errNoWrites
		}
		return e.put(own, offCall)
	}, opts...)
	return err
}

// read returns a doctor's state as the transaction sees it. For a locked key the version may be newer than start_ts.
func (d *DutyLoad) read(ctx context.Context, e recordedTxn, doctor string) (string, error) {
	value, err := e.tx.Get(ctx, []byte(doctor))
	return string(value), err
}

// Settle implements [Workload].
func (d *DutyLoad) Settle(ctx context.Context, db *app.Client) error {
	return d.settle(ctx, db, d.keys())
}

// Check implements [Workload].
func (d *DutyLoad) Check(store check.Store) []string {
	wrong := slices.Concat(d.violations, check.Outcomes(d.history.Txns, store), check.External(d.history.Txns, store))
	for pair := range d.pairs {
		wrong = append(wrong, checkOnCall(doctor(pair, 0), doctor(pair, 1), store)...)
	}
	return wrong
}

// checkOnCall reports a commit after which neither of two doctors was on call.
func checkOnCall(one, other string, store check.Store) []string {
	type change struct {
		check.Version
		who int
	}
	var changes []change
	for who, k := range []string{one, other} {
		for _, v := range store.Versions(k) {
			changes = append(changes, change{v, who})
		}
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.Commit, b.Commit) })
	away := [2]bool{}
	for _, c := range changes {
		if away[c.who] = string(c.Value) != onCall; away[0] && away[1] {
			return []string{fmt.Sprintf("neither %s nor %s is on call since %d", one, other, c.Commit)}
		}
	}
	return nil
}

func (d *DutyLoad) keys() []string {
	var keys []string
	for side := range 2 {
		for i := range d.pairs {
			keys = append(keys, doctor(i, side))
		}
	}
	return keys
}
