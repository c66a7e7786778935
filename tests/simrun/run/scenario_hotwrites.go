package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/load"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Parameters of the hot write scenario, in which so many tasks put and delete a few raw keys that their writes are
// merged. Another client swaps those keys, and the region splits. The calls of each key must be linearizable.
const (
	hotCells    = 24
	hotPutters  = 40
	hotSwappers = 3
)

// hotWriteScenario is one run of the scenario.
type hotWriteScenario struct {
	*trial
	writer, swapper *app.Client
	ops             []load.RegisterOp
	// values counts the written values, which are all different.
	values int
	// lostDelete marks the cells with an unknown delete. They get no further one, since each slows the check down.
	lostDelete [hotCells]bool
	// returned has the values whose puts have returned.
	returned map[string]bool
}

func runHotWrites(t *trial) {
	s, config := &hotWriteScenario{trial: t, returned: map[string]bool{}}, t.steadily(sim.AllFaults)
	config.RawKeys, config.Writes = true, sim.Capacity{PerSecond: 500}
	w := t.start(setup{Config: config})
	s.swapper, _ = t.open("swapper")
	t.knobs.MergeWritesAfter = t.pick(t.knobs.MergeWritesAfter, 2, 1)
	s.writer, _ = t.open("writer")
	w.Intercept(ports.VerbNone, s.onRequest)
	t.runPhases(s.setUp, s.audit)
}

// setUp makes a few writes that meet no queue, and starts the other tasks.
func (s *hotWriteScenario) setUp(task *sim.Task) {
	w := s.world
	for cell := range 4 {
		s.write(0, cell)
	}
	end := w.Now().Add(hotPeriod)
	for i := range hotPutters + hotSwappers {
		s.spawn(fmt.Sprint("writer", i), func(task *sim.Task) {
			for w.Now() < end {
				if cell := w.Choose(sim.SiteWorkload, hotCells); i >= hotPutters {
					s.swap(i, cell)
				} else if s.write(i, cell); draw(w, false, true) {
					s.read(i, cell, s.writer)
				}
				task.Sleep(100 * time.Microsecond)
			}
		})
	}
	task.Sleep(hotPeriod / 2)
	w.Split(hotKey(1 + w.Choose(sim.SiteWorkload, hotCells-1)))
}

func (s *hotWriteScenario) newValue() string {
	s.values++
	return fmt.Sprint(s.values)
}

// record adds a write that has ended with err to the history.
func (s *hotWriteScenario) record(op load.RegisterOp, err error) {
	outcome := app.OutcomeOf(err)
	op.Ended, op.Unknown, op.NotApplied = s.world.Now(), outcome == app.Unknown, outcome == app.NotApplied
	s.ops = append(s.ops, op)
}

// write puts or deletes a cell. Some calls have a short deadline, and some are cancelled.
func (s *hotWriteScenario) write(client, cell int) {
	w := s.world
	op := load.RegisterOp{Kind: load.RegisterWrite, Register: cell, Client: client, Began: w.Now()}
	timeout, cancels := time.Second, false
	if s.lostDelete[cell] || draw(w, true, true, false) {
		op.New = s.newValue()
		timeout = draw(w, time.Second, time.Second, 2*time.Second, 10*time.Millisecond)
		cancels = w.Choose(sim.SiteWorkload, 8) == 1
	}
	ctx, cancel := embed.Context(w, timeout)
	defer cancel()
	if op.New == "" {
		s.record(op, s.writer.Raw().Delete(ctx, hotKey(cell)))
		s.lostDelete[cell] = s.lostDelete[cell] || s.ops[len(s.ops)-1].Unknown
		return
	}
	if cancels {
		w.After(w.Now().Add(draw(w, 100*time.Microsecond, 2*time.Millisecond)), cancel)
	}
	err := s.writer.Raw().Put(ctx, hotKey(cell), []byte(op.New))
	s.returned[op.New] = true
	s.record(op, err)
	if errors.Is(err, context.Canceled) && app.OutcomeOf(err) == app.NotApplied {
		s.Marks[MarkMergedWriteWithdrawn]++
	}
}

// read returns the value of a cell, which is empty if it is absent, and whether the get has succeeded.
func (s *hotWriteScenario) read(client, cell int, db *app.Client) (value string, ok bool) {
	ctx, cancel := embed.Context(s.world, time.Second)
	defer cancel()
	op := load.RegisterOp{Kind: load.RegisterRead, Register: cell, Client: client, Began: s.world.Now()}
	found, err := db.Raw().Get(ctx, hotKey(cell))
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		s.explains(err)
		return "", false
	}
	op.Found = string(found)
	s.record(op, nil)
	return op.Found, true
}

// swap replaces the value that it has read.
func (s *hotWriteScenario) swap(client, cell int) {
	old, ok := s.read(client, cell, s.swapper)
	if !ok {
		return
	}
	ctx, cancel := embed.Context(s.world, time.Second)
	defer cancel()
	op := load.RegisterOp{
		Kind: load.RegisterSwap, Register: cell, Client: client, Began: s.world.Now(), Old: old, New: s.newValue(),
	}
	var result app.Swap
	var err error
	if old == "" {
		result, err = s.swapper.Raw().PutIfAbsent(ctx, hotKey(cell), []byte(op.New))
	} else {
		result, err = s.swapper.Raw().CompareAndSwap(ctx, hotKey(cell), []byte(old), []byte(op.New))
	}
	op.Found, op.Swapped = string(result.Previous), result.Swapped
	s.record(op, err)
}

// onRequest checks that no put is sent after its call. The tasks write single keys, so each batch is a merged one.
func (s *hotWriteScenario) onRequest(x *sim.Exchange) {
	var pairs []ports.KV
	switch q := x.Request.(type) {
	case *ports.RawPutRequest:
		pairs = []ports.KV{{Key: q.Key, Value: q.Value}}
	case *ports.RawBatchPutRequest:
		pairs = q.Pairs
		s.disturbBatch(x, MarkMergedPuts)
	case *ports.RawBatchDeleteRequest:
		s.disturbBatch(x, MarkMergedDeletes)
	}
	for _, p := range pairs {
		if s.returned[string(p.Value)] {
			s.failf(verdict.RawOrder, "the put of %s to %s was sent after its call had returned", p.Value, p.Key)
		}
	}
}

// disturbBatch makes some batches fail, and counts the ways in which they end.
func (s *hotWriteScenario) disturbBatch(x *sim.Exchange, applied Mark) {
	w, marks := s.world, &s.Marks
	switch choice := w.Choose(sim.SiteWorkload, 256); {
	case choice == 1 && !w.Healed():
		marks[MarkMergedWritesLost]++
		x.Fail(ports.CauseConnection)
	case choice == 2 && !w.Healed():
		marks[MarkMergedWritesResent]++
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge})
	default:
		x.OnReply(func(reply ports.Reply) {
			if ports.FaultOf(reply) == nil {
				marks[applied]++
			} else {
				marks[MarkMergedWritesRegionError]++
			}
		})
	}
}

// audit reads each cell once more, and checks the history.
func (s *hotWriteScenario) audit(*sim.Task) {
	for cell := range hotCells {
		for ok := false; !ok; {
			_, ok = s.read(0, cell, s.swapper)
		}
	}
	s.FailAll(verdict.RawKeys, checkLinearizable(s.ops))
}
