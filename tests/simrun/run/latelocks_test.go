package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A lock is excused only if its prewrite has followed a rollback that the store could not record.
func TestOnlyAnUnrecordedRollbackExcusesAPrewrite(t *testing.T) {
	const committed = 10
	key := []byte("k")
	for _, c := range []struct {
		name               string
		start              ports.Timestamp
		rollsBack, excused bool
	}{
		{"the start_ts is another commit_ts", committed, true, true},
		{"no rollback", committed, false, false},
		{"a recorded rollback", committed + 1, true, false},
	} {
		var engine mvcc.Engine
		late := lateLocks{}
		prewrite := func(start ports.Timestamp) {
			q := &ports.PrewriteRequest{StartTS: start, Primary: key, Mutations: []ports.Mutation{{Key: key, Value: key}}}
			engine.Prewrite(q, new(ports.PrewriteReply))
			late.onExecuted(q, &engine)
		}
		prewrite(5)
		engine.Commit(&ports.CommitRequest{StartTS: 5, CommitTS: committed, Keys: [][]byte{key}}, new(ports.CommitReply))
		if c.rollsBack {
			q := &ports.BatchRollbackRequest{StartTS: c.start, Keys: [][]byte{key}}
			engine.BatchRollback(q, new(ports.BatchRollbackReply))
			late.onExecuted(q, &engine)
		}
		prewrite(c.start)
		require.Equal(t, c.excused, late.isLate(c.start, key), c.name)
		require.Equal(t, c.start == committed, engine.Lock(key) != nil, c.name)
	}
}
