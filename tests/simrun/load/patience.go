package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/check"
	"github.com/tikvx/tikvx/tests/simrun/monitor"
)

// PatienceLoad reads and writes one key sequentially, with timeouts between 20 ms and 40 s, while the store that led
// the key's region has a lasting fault. It needs a world of [IllnessStores] stores, one task, and
// [PatienceLoad.Recovery] as the world's monitor.
type PatienceLoad struct {
	// Recovery checks how quickly the calls recover.
	Recovery monitor.Recovery
	// Transactions selects snapshots and transactions instead of raw keys. Set it before the first call.
	Transactions bool
	// Deadline, if set before the first call, is the timeout of all calls, as in most programs. Otherwise each call draws
	// a random timeout.
	Deadline time.Duration
	// SplitAbove splits the region above the key, so that the key belongs to the new region. The old region's leader stays
	// on the faulty store. Set it before the first call.
	SplitAbove bool
	// Served is the number of successful calls since the fault began.
	Served  int
	illness Illness
	target  *faultTarget
	tally   Tally
}

// NewPatience returns the workload with the given fault, which is injected at the first step.
func NewPatience(i Illness) *PatienceLoad {
	p := &PatienceLoad{illness: i}
	p.Recovery.Splits = p.Splits()
	return p
}

// targetKey is the key that all calls use.
const targetKey = "k"

// warmUpKeys has one key per region.
var warmUpKeys = []string{"a", "b", "c", targetKey}

// Random timeouts range from minTimeout to 2¹¹ times that, capped at maxTimeout.
const (
	minTimeout = 20 * time.Millisecond
	maxTimeout = 40 * time.Second
	// warmUpTime is how long a client needs to discover all stores.
	warmUpTime = 3 * time.Second
)

// Name implements [Workload].
func (p *PatienceLoad) Name() string { return "patience" }

// RawKeys implements [Workload].
func (p *PatienceLoad) RawKeys() bool { return !p.Transactions }

// Splits implements [Workload].
func (p *PatienceLoad) Splits() [][]byte { return [][]byte{[]byte("b"), []byte("c"), []byte("d")} }

// Setup implements [Workload]. It loads all regions into the client's region cache.
func (p *PatienceLoad) Setup(ctx context.Context, db *app.Client) error {
	for _, key := range warmUpKeys {
		if err := p.put(ctx, db, key); err != nil {
			return err
		}
	}
	return nil
}

// Step implements [Workload]. ErrUnavailable is not an error: [monitor.Recovery] counts the calls that fail.
func (p *PatienceLoad) Step(t *Task) error {
	w := t.World
	if p.target == nil {
		w.Current().Sleep(warmUpTime)
		p.target = &faultTarget{world: w, key: []byte(targetKey)}
		if p.Transactions {
			p.target.key = mvcc.AppendEncoded(nil, p.target.key)
		}
		p.target.split = p.target.key
		if p.SplitAbove {
			p.target.split = []byte(targetKey + "z")
			if p.Transactions {
				p.target.split = mvcc.AppendEncoded(nil, p.target.split)
			}
		}
		w.Current().Sleep(p.target.inject(p.illness))
	}
	p.Recovery.Led(p.target.healthy())
	began := w.Now()
	ctx, cancel := embed.Context(w, cmp.Or(p.Deadline, drawTimeout(t)))
	defer cancel()
	err := p.call(ctx, t)
	if p.Recovery.Ended(began, w.Now(), err); err == nil {
		p.Served++
	}
	if t.choose(2) == 1 {
		w.Current().Sleep(time.Duration(t.choose(300)) * time.Millisecond)
	}
	if errors.Is(err, app.ErrUnavailable) {
		return nil
	}
	return err
}

// call reads or writes the key.
func (p *PatienceLoad) call(ctx context.Context, t *Task) error {
	if t.choose(2) == 0 {
		err := p.put(ctx, t.DB, targetKey)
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
		return db.Raw().Get(ctx, []byte(targetKey))
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return snap.Get(ctx, []byte(targetKey))
}

// drawTimeout draws a call's timeout. Each power of two is equally likely.
func drawTimeout(t *Task) time.Duration {
	d := minTimeout << t.choose(11)
	return min(d+d*time.Duration(t.choose(64))/64, maxTimeout)
}

// Settle implements [Workload].
func (p *PatienceLoad) Settle(ctx context.Context, db *app.Client) error {
	_, err := p.get(ctx, db)
	return errors.Join(err, p.Setup(ctx, db))
}

// Check implements [Workload].
func (p *PatienceLoad) Check(check.Store) []string { return nil }

// Txns implements [Workload].
func (p *PatienceLoad) Txns() []check.Txn { return nil }

// Done implements [Workload].
func (p *PatienceLoad) Done() Tally { return p.tally }
