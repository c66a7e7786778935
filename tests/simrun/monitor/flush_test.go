package monitor_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// flush simulates a flush of keys with the given generation.
func (d *fakeDB) flush(generation uint64, primary string, keys ...string) {
	q := &ports.FlushRequest{Primary: []byte(primary), StartTS: 10, Generation: generation}
	for _, k := range keys {
		d.locks[k] = &mvcc.Lock{Primary: []byte(primary), StartTS: 10, MinCommitTS: 11}
		q.Mutations = append(q.Mutations, ports.Mutation{Key: []byte(k)})
	}
	d.Submitted(q)
	d.Executed(&ports.Header{}, q, &ports.FlushReply{})
}

func TestInvalidFlushesAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		run   func(*fakeDB)
		wrong string
	}{
		"in order": {run: func(d *fakeDB) {
			d.flush(1, "a", "a")
			d.flush(2, "a", "b", "a")
			d.commit(15, "a")
			d.commit(15, "b")
		}},
		"an older generation": {func(d *fakeDB) { d.flush(2, "a", "a"); d.flush(1, "a", "b") }, "generation 1 after"},
		"another primary":     {func(d *fakeDB) { d.flush(1, "a", "a"); d.flush(2, "b", "b") }, "names"},
		"after the commit": {func(d *fakeDB) {
			d.flush(1, "a", "a")
			d.commit(15, "a")
			d.flush(2, "a", "b")
		}, "and flushes"},
		"a key left behind": {func(d *fakeDB) {
			d.flush(1, "a", "a", "b")
			delete(d.locks, "b")
			d.commit(15, "a")
		}, "not locked"},
		"rolled back too soon": {func(d *fakeDB) { d.flush(1, "a", "a", "b"); d.resolve(0) }, "while its primary is locked"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk()
			c.run(d)
			if c.wrong == "" {
				require.Empty(t, d.Wrong)
				return
			}
			require.NotEmpty(t, d.Wrong)
			require.Contains(t, d.Wrong[0], c.wrong)
		})
	}
}
