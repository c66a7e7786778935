package ports

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEnumerationsPrintTheirNames(t *testing.T) {
	values := []any{VerbPrewrite, FaultNotLeader, CauseTimeout, KindPessimisticLock, RoleLearner, StoreOffline}
	require.Equal(t, "[Prewrite not leader timeout pessimistic lock learner offline]", fmt.Sprint(values))
	require.Equal(t, "[Verb(200) LockKind(42) AdminKind(100)]", fmt.Sprint([]any{Verb(200), LockKind(42), AdminKind(100)}))

	text, err := json.Marshal(values)
	require.NoError(t, err)
	require.Equal(t, "[4,2,1,5,1,1]", string(text), "JSON has the numbers")
}

func TestEveryRegionErrorHasItsOwnName(t *testing.T) {
	names := map[string]bool{"": true}
	for f := range faultKinds {
		require.NotContains(t, names, f.String(), "region error %d", f)
		names[f.String()] = true
	}
}
