package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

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
			p := prewrite{prewriteData: prewriteData{common: commonParams{startTS: ms(1000)}}}
			f := p.common.unresolvable(&ports.KeyError{Kind: ports.KeyLocked, Lock: c.lock}, false)
			require.Equal(t, c.want, f.Code)
			if c.want == sm.FailConflict {
				require.Equal(t, ports.KeyWriteConflict, f.KeyError.Kind)
				require.Greater(t, f.KeyError.ConflictTS, ms(1000))
			}
		})
	}
}
