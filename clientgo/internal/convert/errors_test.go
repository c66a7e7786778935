package convert

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
)

func TestTimeoutMatchesOnlyItsOwnRegionError(t *testing.T) {
	timeout := func(fault ports.FaultKind) error {
		return Error(t.Context(), &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.NotApplied, Fault: fault})
	}
	err := timeout(ports.FaultDataIsNotReady)
	require.ErrorIs(t, err, tikverr.ErrRegionDataNotReady)
	require.ErrorIs(t, err, tikverr.ErrRegionUnavailable)
	require.NotErrorIs(t, err, tikverr.ErrIsWitness)
	require.NotErrorIs(t, timeout(ports.FaultNotLeader), tikverr.ErrRegionDataNotReady)

	unknown := &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown, Fault: ports.FaultStaleCommand}
	require.NotErrorIs(t, Error(t.Context(), unknown), tikverr.ErrTiKVStaleCommand, "a program would retry")
}

func TestConflictsAndDeadlocksShowNoKeys(t *testing.T) {
	encode := func(key string) (all []string) {
		e := tikvx.Error{
			Code: tikvx.ErrConflict, Outcome: tikvx.Aborted, StartTS: 7, Key: []byte(key),
			WaitChain: []tikvx.Wait{{Waiter: 7, Holder: 8, Key: []byte(key), Tag: []byte(key)}},
		}
		conflict := Error(t.Context(), &e).(*tikverr.ErrWriteConflict)
		e.Code = tikvx.ErrDeadlock
		deadlock := Error(t.Context(), &e).(*tikverr.ErrDeadlock)
		require.Equal(t, []string{key, key}, []string{string(conflict.Key), string(deadlock.LockKey)})
		require.ErrorContains(t, conflict, "write conflict { start_ts:7")
		require.ErrorContains(t, deadlock, "wait_for_txn:8")
		for _, v := range []any{conflict, *conflict, deadlock, *deadlock} {
			encoded, err := json.Marshal(v)
			require.NoError(t, err)
			goSyntax := regexp.MustCompile(`\(0x\w+\)`).ReplaceAllString(fmt.Sprintf("%#v", v), "(address)")
			all = append(all, string(encoded), fmt.Sprintf("%+v", v), goSyntax)
		}
		return all
	}
	require.Equal(t, encode("alice"), encode("bob"))
}
