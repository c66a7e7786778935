package txn

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// forcedReply builds the reply to a WakeUpModeForceLock request: "forced #1 2" has the value 2, and "-" is an absent
// key. "forced #1 2 T1010" adds the commit_ts of a conflicting version.
func forcedReply(args []string) (ports.Event, error) {
	if len(args) == 0 {
		return ports.Event{}, fmt.Errorf("no value")
	}
	result := ports.LockResult{Existence: args[0] != "-"}
	if result.Existence {
		result.Value = []byte(args[0])
	}
	if len(args) > 1 {
		var at int64
		if _, err := fmt.Sscanf(args[1], "T%d", &at); err != nil {
			return ports.Event{}, err
		}
		result.Kind, result.ConflictTS = ports.LockResultWithConflict, ms(at)
	}
	return reply(&ports.PessimisticLockReply{Results: []ports.LockResult{result}}), nil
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
	p := prewrite{prewriteData: prewriteData{mutations: w.mutations, expectedTS: w.expectedTS}}
	require.Len(t, w.mutations, 5)
	c, d := ms(7), ms(8)
	require.Equal(t, []ports.ForUpdateTSConstraint{{Index: 2, ForUpdateTS: c}, {Index: 3, ForUpdateTS: d}},
		p.constraints(0, 5), "x is not locked any more")
	require.Equal(t, []ports.ForUpdateTSConstraint{{Index: 0, ForUpdateTS: d}}, p.constraints(3, 5))
	require.Empty(t, p.constraints(0, 2))
	require.Empty(t, p.constraints(4, 5))
}
