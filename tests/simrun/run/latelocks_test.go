package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A lock is excused only if its prewrite was in flight at a rollback that the store could not record.
func TestOnlyAnUnrecordedRollbackExcusesAPrewrite(t *testing.T) {
	const committed = 10
	key := []byte("k")
	for _, c := range []struct {
		name                         string
		start                        ports.Timestamp
		inFlight, rollsBack, excused bool
	}{
		{"the start_ts is another commit_ts", committed, true, true, true},
		{"submitted after the rollback", committed, false, true, false},
		{"no rollback", committed, true, false, false},
		{"a recorded rollback", committed + 1, true, true, false},
	} {
		var engine mvcc.Engine
		late := lateLocks{}
		submit := func(start ports.Timestamp) (execute func()) {
			q := &ports.PrewriteRequest{StartTS: start, Primary: key, Mutations: []ports.Mutation{{Key: key, Value: key}}}
			late.onPrewriteSubmitted(q)
			return func() {
				engine.Prewrite(q, new(ports.PrewriteReply))
				late.onExecuted(q, &engine)
			}
		}
		submit(5)()
		engine.Commit(&ports.CommitRequest{StartTS: 5, CommitTS: committed, Keys: [][]byte{key}}, new(ports.CommitReply))
		var execute func()
		if c.inFlight {
			execute = submit(c.start)
		}
		if c.rollsBack {
			q := &ports.BatchRollbackRequest{StartTS: c.start, Keys: [][]byte{key}}
			engine.BatchRollback(q, new(ports.BatchRollbackReply))
			late.onExecuted(q, &engine)
		}
		if !c.inFlight {
			execute = submit(c.start)
		}
		execute()
		require.Equal(t, c.excused, late.isLate(c.start, key), c.name)
		require.Equal(t, c.start == committed, engine.Lock(key) != nil, c.name)
	}
}
