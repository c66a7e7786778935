package explore

import (
	"fmt"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// A pipelined transaction has one machine (core/txn.Load) from its first Flush until its commit takes over. Every
// generation writes other values, so that a late request of an earlier one shows in what is committed.

func (t *turn) startLoad() {
	m := &txn.Load{}
	m.Init(txn.LoadParams{StartTS: t.c.start, Workers: t.x.knobs.Workers})
	t.start(m)
	t.flush()
}

// flush begins the generation of the current operation.
func (t *turn) flush() {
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
		t.tellLoad(&txn.Closing{})
	}
	t.tellLoad(&txn.Generation{View: b.View(), Deadline: deadline})
}

func (t *turn) tellLoad(fact any) {
	t.post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactValue, Value: fact}})
}

// followLoad goes on with the program when a generation is flushed.
func (t *turn) followLoad(m *txn.Load) {
	c := t.c
	if m.Failure().Failed() || c.generation == 0 || m.Flushed() < c.generation {
		return
	}
	committing := c.program.Ops[c.op].Kind == Write
	if !committing || c.left {
		t.complete(false)
	}
	switch {
	case c.op == len(c.program.Ops):
		c.generation = 0
		t.tellLoad(&txn.Abandon{})
	case committing:
		c.generation = 0
		t.tellLoad(&txn.Handover{})
	default:
		t.flush()
	}
}

// loaded commits what a Load has flushed, unless the Load has rolled it back.
func (t *turn) loaded(m *txn.Load) {
	c := t.c
	if m.Failure().Failed() {
		if c.op < len(c.program.Ops) {
			t.judge("a flush", m.Failure())
		}
		c.op, c.generation, c.answered, c.outcome = len(c.program.Ops), 0, true, txn.Aborted
		return
	}
	flushed := m.Extent()
	c.history.seal()
	t.commit(txn.Params{Flushed: &flushed})
}
