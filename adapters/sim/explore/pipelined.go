package explore

import (
	"fmt"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// A pipelined transaction runs one state machine (core/txn.Load) from its first Flush until its commit. Each generation
// writes different values, so a late request of an earlier generation is visible in the committed data.

func (t *transition) startLoad() {
	m := &txn.Load{}
	m.Init(txn.LoadParams{StartTS: t.c.start, Workers: t.x.knobs.Workers})
	t.start(m)
	t.flush()
}

// flush begins the generation of the current operation.
func (t *transition) flush() {
	c := t.c
	op := &c.program.Ops[c.op]
	c.generation++
	value := fmt.Sprintf("%s/%d", c.value(), c.generation)
	c.history.write(op.Keys, value, true)
	var b buffer.Buffer
	for _, k := range op.Keys {
		b.Put([]byte(k), []byte(value))
	}
	if op.Kind == Write {
		t.notifyLoad(&txn.Closing{})
	}
	t.notifyLoad(&txn.Generation{View: b.View(), Deadline: deadline})
}

func (t *transition) notifyLoad(fact any) {
	t.post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactValue, Value: fact}})
}

// advanceLoad continues the program once a generation is flushed.
func (t *transition) advanceLoad(m *txn.Load) {
	c := t.c
	if m.Failure().Failed() || c.generation == 0 || m.Flushed() < c.generation {
		return
	}
	committing := c.program.Ops[c.op].Kind == Write
	if !committing || c.canceled {
		t.complete(false)
	}
	switch {
	case c.op == len(c.program.Ops):
		c.generation = 0
		t.notifyLoad(&txn.Abandon{})
	case committing:
		c.generation = 0
		t.notifyLoad(&txn.Handover{})
	default:
		t.flush()
	}
}

// finishLoad commits the flushed keys, unless the Load has rolled them back.
func (t *transition) finishLoad(m *txn.Load) {
	c := t.c
	if m.Failure().Failed() {
		if c.op < len(c.program.Ops) {
			t.checkFailure("a flush", m.Failure())
		}
		c.op, c.generation, c.answered, c.outcome = len(c.program.Ops), 0, true, txn.Aborted
		return
	}
	flushed := m.Extent()
	c.history.seal()
	t.commit(txn.Params{Flushed: &flushed})
}
