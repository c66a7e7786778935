package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Each case's rows are followed by the resolved timestamp 50. A batch that ends earlier stops below a commit whose
// value is not known, and the range is then registered again from there.
func TestRowsBecomeChanges(t *testing.T) {
	type rows = []ports.FeedRow
	for name, c := range map[string]struct {
		scan, live rows
		want       string
	}{
		"two phases":    {nil, rows{prewritten("b=1", 20), commit("b=", 20, 21)}, "b=1@21 through 50"},
		"delete":        {nil, rows{prewritten("b", 20), commit("b", 20, 21)}, "-b@21 through 50"},
		"rollback":      {nil, rows{prewritten("b=1", 20), rollback("b", 20), rollback("c", 20)}, "through 50"},
		"scanned lock":  {rows{prewritten("b=1", 5)}, rows{commit("b=1", 5, 21)}, "b=1@21 through 50"},
		"out of range":  {rows{committed("z=1", 21)}, rows{{}, row(ports.RowUnknown, "b", 0, 0)}, "through 50"},
		"above through": {nil, rows{committed("b=1", 51), committed("c=1", 50)}, "c=1@50 through 50"},
		"order": {
			rows{committed("b=2", 30), committed("b=1", 21), row(ports.RowCommitted, "c=1", 15, 21)},
			rows{committed("a=1", 21), initialized}, "c=1@21 a=1@21 b=1@21 b=2@30 through 50",
		},
		"commit before its prewrite":   {rows{commit("b=", 20, 21), prewritten("b=1", 20)}, nil, "b=1@21 through 50"},
		"rollback before its prewrite": {rows{rollback("b", 20), prewritten("b=1", 20)}, nil, "through 50"},
		"commit and version":           {rows{commit("b=", 20, 21), committed("b=1", 21)}, nil, "b=1@21 through 50"},
		"all three": {
			rows{prewritten("b=1", 20), commit("b=", 20, 21), committed("b=1", 21)}, nil, "b=1@21 through 50",
		},
		"commit at the start, scanning": {rows{commit("b=", 5, 10), prewritten("b=1", 5)}, nil, "through 50"},
		"commit at the start, live":     {rows{prewritten("b=1", 5)}, rows{commit("b=", 5, 10)}, "through 50"},
		"heartbeat": {
			rows{prewritten("b=1", 20), prewritten("b=1", 20)}, rows{commit("b=", 20, 21)}, "b=1@21 through 50",
		},
		"later flush": {
			rows{prewritten("b=1", 20), prewritten("b=2", 20), prewritten("c=1", 20)},
			rows{prewritten("b=", 20), prewritten("c", 20), commit("b=", 20, 21), commit("c", 20, 21)},
			"b=@21 -c@21 through 50",
		},
		"two flushes while scanning": {
			rows{prewritten("b=2", 20), prewritten("b=1", 20), prewritten("b=1", 20)}, rows{commit("b=", 20, 21)}, "through 20",
		},
		"two flushes and the commit while scanning": {
			rows{prewritten("b=2", 20), commit("b=", 20, 21), prewritten("b=1", 20)}, nil, "through 20",
		},
		"no prewrite, scanning": {rows{commit("b=", 20, 21)}, nil, "through 20"},
		"no prewrite, live": {
			nil, rows{committed("c=1", 15), commit("b=1", 20, 21), committed("c=2", 30)}, "c=1@15 through 20",
		},
		"commit with another value": {nil, rows{prewritten("b=1", 20), commit("b=2", 20, 21)}, "through 20"},
		"commit of another kind":    {nil, rows{prewritten("b=1", 20), commit("b", 20, 21)}, "through 20"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Spec{})
			r.begin()
			r.rows(1, append(c.scan, initialized)...)
			r.rows(1, c.live...)
			require.Zero(t, r.buffer.prewriteBytes)
			r.effects()
			r.resolve(1, 50)
			require.Equal(t, c.want, r.next())
			if r.Through() < 50 {
				require.Equal(t, "cancel; open 1; register 1 [a,q) from 20", r.effects())
			}
		})
	}
}

func TestChangesOwnTheirMemory(t *testing.T) {
	r, put := live(t, Spec{}), committed("b=new", 21)
	put.Previous = []byte("old")
	r.rows(1, put, committed("c=", 21), committed("d", 21))
	clear(put.Key)
	clear(put.Value)
	clear(put.Previous)
	r.resolve(1, 50)
	changes := r.batches[0].Changes
	_ = append(changes[0].Key, 'x')
	require.Equal(t, []Change{
		{Key: []byte("b"), Value: []byte("new"), Previous: []byte("old"), StartTS: 20, CommitTS: 21},
		{Key: []byte("c"), Value: []byte{}, StartTS: 20, CommitTS: 21},
		{Key: []byte("d"), Deleted: true, StartTS: 20, CommitTS: 21},
	}, changes)
}

func TestCommitBelowAYieldedBatchEndsTheWatch(t *testing.T) {
	r := live(t, Spec{})
	r.resolve(1, 50)
	r.rows(1, committed("b=1", 50))
	require.True(t, r.Done())
	require.Equal(t, sm.FailProtocol, r.Failure().Code)
	require.Contains(t, r.Failure().Text, "scan the range again")
	require.Equal(t, "cancel", r.effects())
}

func TestKeyspacePrefixIsRemoved(t *testing.T) {
	r := newRig(t, Spec{Range: keys("", "")})
	r.env.Codec.Keyspace = &key.Keyspace{ID: 0x414243}
	r.begin()
	require.Equal(t, "open 1; register 1 [xABC,xABD) from 10", r.effects())
	r.rows(1, committed("xABCreceipt=1", 21), committed("xABDother=1", 21), initialized)
	r.resolve(1, 50)
	require.Equal(t, "receipt=1@21 through 50", r.next())
}

func TestFirstCommitEndsAWaitWithoutAResolvedTimestamp(t *testing.T) {
	for _, change := range []ports.FeedRow{commit("b=", 20, 21), committed("b=1", 21)} {
		r := newRig(t, Spec{Mode: FirstCommit})
		r.begin()
		r.rows(1, prewritten("b=1", 20), rollback("c", 20), commit("d=", 5, 10), committed("z=1", 30), initialized)
		r.resolve(1, 20)
		require.False(t, r.Done())
		require.Equal(t, changeOverhead+len("b"), r.Buffered(), "a prewrite is kept without its value")
		r.rows(1, change)
		require.True(t, r.Done())
		require.Equal(t, ports.Timestamp(21), r.Found())
		require.Empty(t, r.batches)
	}
}
