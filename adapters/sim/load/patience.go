package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
)

// PatienceLoad reads and writes a key, one call after the other, with deadlines between 20 ms and 40 s, while the
// store that led the region of the key is ill. It needs a world of [IllnessStores] stores, one task, and
// [PatienceLoad.Recovery] as the world's monitor.
type PatienceLoad struct {
	// Recovery holds the calls against what they may cost.
	Recovery check.Recovery
	// Transactions is set before the first call for snapshots and transactions in place of raw keys.
	Transactions bool
	// Deadline, if set before the first call, is that of all calls, as in most programs. Otherwise each call draws one.
	Deadline time.Duration
	// SplitAbove is set before the first call for a split above the key, which then belongs to the new region. The
	// old region keeps its leader on the ill store.
	SplitAbove bool
	// Served is the number of calls that were served since the illness began.
	Served  int
	illness Illness
	patient *patient
	tally   Tally
}

// NewPatience returns the workload with an illness, which begins at the first step.
func NewPatience(i Illness) *PatienceLoad {
	p := &PatienceLoad{illness: i}
	p.Recovery.Splits = p.Splits()
	return p
}

// patientKey is the key of the calls.
const patientKey = "k"

// patienceKeys lie in a region each.
var patienceKeys = []string{"a", "b", "c", patientKey}

// The shortest patience is leastPatience, the longest 2¹¹ times as long, up to mostPatience.
const (
	leastPatience = 20 * time.Millisecond
	mostPatience  = 40 * time.Second
	// acquainted is how long a client needs to find all stores.
	acquainted = 3 * time.Second
)

// Name implements [Workload].
func (p *PatienceLoad) Name() string { return "patience" }

// RawKeys implements [Workload].
func (p *PatienceLoad) RawKeys() bool { return !p.Transactions }

// Splits implements [Workload].
func (p *PatienceLoad) Splits() [][]byte { return [][]byte{[]byte("b"), []byte("c"), []byte("d")} }

// Setup implements [Workload]: the client loads the regions.
func (p *PatienceLoad) Setup(ctx context.Context, db *app.Client) error {
	for _, key := range patienceKeys {
		if err := p.put(ctx, db, key); err != nil {
			return err
		}
	}
	return nil
}

// Step implements [Workload]. That a call fails is no error: [check.Recovery] says how many may.
func (p *PatienceLoad) Step(t *Task) error {
	w := t.World
	if p.patient == nil {
		w.Current().Sleep(acquainted)
		p.patient = &patient{world: w, key: []byte(patientKey)}
		if p.Transactions {
			p.patient.key = mvcc.AppendEncoded(nil, p.patient.key)
		}
		p.patient.split = p.patient.key
		if p.SplitAbove {
			p.patient.split = []byte(patientKey + "z")
			if p.Transactions {
				p.patient.split = mvcc.AppendEncoded(nil, p.patient.split)
			}
		}
		w.Current().Sleep(p.patient.fall(p.illness))
	}
	p.Recovery.Led(p.patient.healthy())
	began := w.Now()
	ctx, cancel := embed.Context(w, cmp.Or(p.Deadline, patience(t)))
	defer cancel()
	err := p.call(ctx, t)
	if p.Recovery.Ended(began, w.Now(), err); err == nil {
		p.Served++
	}
	if t.choose(2) == 1 {
		w.Current().Sleep(time.Duration(t.choose(300)) * time.Millisecond)
	}
	return nil
}

// call reads or writes the key.
func (p *PatienceLoad) call(ctx context.Context, t *Task) error {
	if t.choose(2) == 0 {
		err := p.put(ctx, t.DB, patientKey)
		p.tally.count(app.OutcomeOf(err))
		return err
	}
	value, err := p.get(ctx, t.DB)
	if err == nil && string(value) != "v" {
		return fmt.Errorf("read %q", value)
	}
	return err
}

func (p *PatienceLoad) put(ctx context.Context, db *app.Client, key string) error {
	if !p.Transactions {
		return db.Raw().Put(ctx, []byte(key), []byte("v"))
	}
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte(key), []byte("v")) })
}

func (p *PatienceLoad) get(ctx context.Context, db *app.Client) ([]byte, error) {
	if !p.Transactions {
		return db.Raw().Get(ctx, []byte(patientKey))
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return snap.Get(ctx, []byte(patientKey))
}

// patience draws how long a call may take; each power of two is as likely as the others.
func patience(t *Task) time.Duration {
	d := leastPatience << t.choose(11)
	return min(d+d*time.Duration(t.choose(64))/64, mostPatience)
}

// Settle implements [Workload].
func (p *PatienceLoad) Settle(ctx context.Context, db *app.Client) error {
	_, err := p.get(ctx, db)
	return errors.Join(err, p.Setup(ctx, db))
}

// Check implements [Workload].
func (p *PatienceLoad) Check(check.Store) []string { return p.Recovery.Wrong() }

// Txns implements [Workload].
func (p *PatienceLoad) Txns() []check.Txn { return nil }

// Done implements [Workload].
func (p *PatienceLoad) Done() Tally { return p.tally }
