package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/check"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/load"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Parameters of the batch scenario, in which the tasks of two clients call Batch at the same moments, to read lists and
// append to them. A third client reads all lists meanwhile. Each call must have snapshot isolation and a true outcome.
const (
	batchLists   = 6
	batchCallers = 16
	// The tasks make their calls in batchWaves waves, which are spread over the period of faults.
	batchWaves = 8
)

var errRefused = errors.New("the function refuses")

// batchScenario is one run of the scenario.
type batchScenario struct {
	*trial
	clients [3]*app.Client
	txns    []check.AppendTxn
	// unknown lists the calls with an unknown outcome.
	unknown []unknownCall
	// calls counts the calls. Each appends its number.
	calls int64
}

// unknownCall is the index of a call in txns, with the ID from its error.
type unknownCall struct {
	index int
	id    app.TxnID
}

func runBatches(t *trial) {
	s, faults := &batchScenario{trial: t}, sim.AllFaults
	if t.has("no faults", 3) { // the scenario's own delays remain, and the batches are larger
		faults = 0
	}
	w := t.start(setup{Config: t.steadily(faults)})
	if t.has("serializable", 3) {
		t.options = append(t.options, app.WithTxnDefaults(app.Serializable()))
	}
	for i := range s.clients {
		s.clients[i], _ = t.open(fmt.Sprint("c", i))
	}
	w.Intercept(ports.VerbPrewrite, s.delay)
	w.Intercept(ports.VerbCommit, s.delay)
	t.runPhases(s.setUp, s.audit)
}

// delay holds some requests for longer than their calls wait.
func (s *batchScenario) delay(x *sim.Exchange) {
	if w := s.world; !w.Healed() && w.Choose(sim.SiteWorkload, 32) == 1 {
		x.Delay(draw(w, 20*time.Millisecond, 400*time.Millisecond))
	}
}

func (s *batchScenario) setUp(*sim.Task) {
	w, began := s.world, s.world.Now()
	if draw(w, false, true) {
		w.Split(hotKey(batchLists / 2))
	}
	for i := range batchCallers + 1 {
		s.spawn(fmt.Sprint("caller", i), func(task *sim.Task) {
			for wave := range time.Duration(batchWaves) {
				task.Sleep(max(began.Add(wave*faultPeriod/batchWaves).Sub(w.Now()), 0))
				if i < batchCallers {
					s.call(task, s.clients[i/(batchCallers-2)])
					s.call(task, s.clients[i/(batchCallers-2)])
					continue
				}
				for range 6 {
					s.readAll()
				}
			}
		})
	}
}

// call reads up to three lists, and appends to some of them. Some calls are slow, refuse, or are cancelled.
func (s *batchScenario) call(task *sim.Task, db *app.Client) {
	w := s.world
	s.calls++
	t := check.AppendTxn{Name: fmt.Sprint("call ", s.calls), Began: w.Now()}
	var reads, appends []check.AppendOp
	first, count, kind := w.Choose(sim.SiteWorkload, batchLists), draw(w, 1, 2, 3), w.Choose(sim.SiteWorkload, 16)
	for i := range count {
		key := string(hotKey((first + 5*i) % batchLists))
		if reads = append(reads, check.AppendOp{Key: key}); i == 0 || draw(w, false, false, true) {
			appends = append(appends, check.AppendOp{Key: key, Element: s.calls})
		}
	}
	ctx, cancel := embed.Context(w, draw(w, 20*time.Second, 20*time.Second, 5*time.Second, 300*time.Millisecond))
	defer cancel()
	if kind == 1 {
		w.After(w.Now().Add(time.Duration(w.Choose(sim.SiteWorkload, 32))*500*time.Microsecond), cancel)
	}
	err := db.Batch(ctx, func(ctx context.Context, tx *app.Txn) error {
		if kind == 2 {
			task.Sleep(15 * time.Millisecond)
		}
		return appendToLists(ctx, tx, reads, appends, kind)
	})
	t.Ops, t.Ended, t.Outcome = slices.Concat(reads, appends), w.Now(), check.Committed
	switch id, isUnknown := app.TxnIDOf(err); {
	case errors.Is(err, errRefused):
		t.Ops = reads
	case isUnknown:
		s.unknown = append(s.unknown, unknownCall{len(s.txns), id})
	case err != nil:
		s.explains(err)
		t.Ops, t.Outcome = appends, check.Aborted
	}
	s.txns = append(s.txns, t)
}

// appendToLists fills in the reads, and then appends. kind selects the way to read, and whether the function refuses
// a first list of odd length, so that a second run can fail where the first did not.
func appendToLists(ctx context.Context, tx *app.Txn, reads, appends []check.AppendOp, kind int) error {
	values := map[string][]byte{}
	for i := range reads {
		var value []byte
		var err error
		switch key := []byte(reads[i].Key); kind {
		case 3, 4:
			for kv, scanErr := range tx.Scan(ctx, app.Prefix(key)) {
				if value = kv.Value; scanErr != nil {
					return scanErr
				}
			}
		case 5:
			value, err = tx.GetForUpdate(ctx, key)
		default:
			value, err = tx.Get(ctx, key)
		}
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		values[reads[i].Key], reads[i].List = value, load.ParseList(string(value))
	}
	if kind >= 13 && len(reads[0].List)%2 == 1 {
		return errRefused
	}
	for _, op := range appends {
		if err := tx.Put([]byte(op.Key), fmt.Append(values[op.Key], " ", op.Element)); err != nil {
			return err
		}
	}
	return nil
}

// readAll reads all lists in one snapshot. It returns nil if that fails.
func (s *batchScenario) readAll() map[string][]int64 {
	ctx, cancel := embed.Context(s.world, time.Second)
	defer cancel()
	t := check.AppendTxn{Name: fmt.Sprint("read ", len(s.txns)), Began: s.world.Now(), Outcome: check.Committed}
	var keys [][]byte
	for i := range batchLists {
		keys = append(keys, hotKey(i))
	}
	var pairs app.Pairs
	if s.clients[2].View(ctx, func(ctx context.Context, snap *app.Snapshot) (err error) {
		pairs, err = snap.BatchGet(ctx, keys)
		return err
	}) != nil {
		return nil
	}
	lists := map[string][]int64{}
	for _, key := range keys {
		value, _ := pairs.Get(key) // an absent list is empty
		lists[string(key)] = load.ParseList(string(value))
		t.Ops = append(t.Ops, check.AppendOp{Key: string(key), List: lists[string(key)]})
	}
	t.Ended = s.world.Now()
	s.txns = append(s.txns, t)
	return lists
}

// resolveOutcomes replaces each unknown outcome by the one that its ID leads to.
func (s *batchScenario) resolveOutcomes() {
	ctx, cancel := embed.Context(s.world, s.bound(usualTime).Sub(s.world.Now()))
	defer cancel()
	seen := map[ports.Timestamp]bool{}
	for _, u := range s.unknown {
		if seen[u.id.StartTS] {
			s.Marks[MarkSharedUnknown]++
		}
		seen[u.id.StartTS] = true
		_, err := s.clients[2].ResolveOutcome(ctx, u.id)
		t := &s.txns[u.index]
		if t.Ended = s.world.Now(); app.OutcomeOf(err) == app.Unknown {
			s.failf(verdict.ResolveOutcome, "the outcome of %s stays unknown: %v", t.Name, err)
		} else if err != nil {
			t.Ops = slices.DeleteFunc(t.Ops, func(op check.AppendOp) bool { return op.Element == 0 })
			t.Outcome = check.Aborted
		}
	}
}

// audit checks the history. A list with more elements than versions shows that calls have shared a commit.
func (s *batchScenario) audit(*sim.Task) {
	s.resolveOutcomes()
	var lists map[string][]int64
	for lists == nil {
		lists = s.readAll()
	}
	for key, list := range lists {
		s.Marks[MarkSharedCommit] += uint64(max(len(list)-len(s.world.Versions([]byte(key))), 0))
	}
	for _, t := range s.txns {
		for _, op := range t.Ops {
			if op.Element != 0 && t.Outcome == check.Committed && !slices.Contains(lists[op.Key], op.Element) {
				s.failf(verdict.TrueOutcomes, "%s has committed, but %s lacks its element", t.Name, op.Key)
			}
		}
	}
	s.FailAll(verdict.Batches, check.ListAppend(s.txns))
}
