package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestPrewriteResolvesOnlyEarlierLocks(t *testing.T) {
	lock := func(start ports.Timestamp) ports.Lock { return ports.Lock{Key: []byte("k"), StartTS: start} }
	for _, c := range []struct {
		name string
		lock ports.Lock
		want sm.FailureCode
	}{
		{"of an earlier transaction", lock(ms(999)), sm.FailNone},
		{"of this transaction", lock(ms(1000)), sm.FailProtocol},
		{"of a later transaction", lock(ms(1000) + 1), sm.FailConflict},
		{"shared by earlier ones", ports.Lock{StartTS: ms(2000), Shared: []ports.Lock{lock(ms(1)), lock(ms(2))}},
			sm.FailNone},
		{"shared, also by a later one", ports.Lock{Shared: []ports.Lock{lock(ms(1)), lock(ms(1001))}}, sm.FailConflict},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := prewrite{common: commonParams{startTS: ms(1000)}}
			f := p.common.unresolvable(&ports.KeyError{Kind: ports.KeyLocked, Lock: c.lock}, false)
			require.Equal(t, c.want, f.Code)
			if c.want == sm.FailConflict {
				require.Equal(t, ports.KeyWriteConflict, f.KeyError.Kind)
				require.Greater(t, f.KeyError.ConflictTS, ms(1000))
			}
		})
	}
}

// The prewrite has a for_update_ts constraint for each forced lock, indexed by the mutation's position in its batch.
func TestForcedLocksGetForUpdateTSConstraints(t *testing.T) {
	var b buffer.Buffer
	for _, k := range []string{"a", "c", "x"} {
		require.Equal(t, buffer.Accepted, b.Put([]byte(k), []byte("1")))
	}
	v := b.View()
	w := collectWrites(&v, &Locks{
		Keys: [][]byte{[]byte("b"), []byte("c"), []byte("d")}, Primary: []byte("b"), ForUpdateTS: ms(9),
		Expected: map[string]ports.Timestamp{"c": ms(7), "d": ms(8), "x": ms(5)},
	})
	p := prewrite{mutations: w.mutations, expectedTS: w.expectedTS}
	require.Len(t, w.mutations, 5)
	c, d := ms(7), ms(8)
	require.Equal(t, []ports.ForUpdateTSConstraint{{Index: 2, ForUpdateTS: c}, {Index: 3, ForUpdateTS: d}},
		p.constraints(0, 5), "x is not locked any more")
	require.Equal(t, []ports.ForUpdateTSConstraint{{Index: 0, ForUpdateTS: d}}, p.constraints(3, 5))
	require.Empty(t, p.constraints(0, 2))
	require.Empty(t, p.constraints(4, 5))
}

// Batches are cut at the size limit, which counts keys and values in a prewrite and only keys in a commit. At most
// Workers requests are in flight, and the primary's batch goes first.
func TestBatchesRespectLimits(t *testing.T) {
	p := newCommitRunner(params(view(t, "put a 12345678", "put b 12345678", "put c 12345678", "put n 1")))
	p.Env.Knobs.CommitBatchBytes, p.Env.Knobs.Workers = 12, 2
	p.Script(t, "start")
	require.Equal(t, []int{2, 1}, mutationsSent(p.Effects))
	p.Script(t, "prewritten #1")
	require.Equal(t, []int{1}, mutationsSent(p.Effects))
	p.Script(t, "prewritten #2\nprewritten #3")
	transcript := p.Script(t, "present #5 T1010")
	require.Contains(t, transcript, `CommitRequest{Keys:["a" "b" "c"]`)
}

func mutationsSent(effects []sm.Effect) []int {
	var n []int
	for i := range effects {
		if r, ok := effects[i].Request.(*ports.PrewriteRequest); ok {
			n = append(n, len(r.Mutations))
		}
	}
	return n
}
