package watch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Only a put or a delete holds back a resolved timestamp. The put's key directly follows the page's last key.
func TestSearchPassesAFullPageOfLocksWithoutData(t *testing.T) {
	store := &lockStore{}
	kinds := []ports.LockKind{ports.KindPessimisticLock, ports.KindLock, ports.KindSharedLock}
	for i := range lockPage {
		store.locks = append(store.locks, lockOf(kinds[i%len(kinds)], fmt.Sprintf("b%04d", i), 15))
	}
	store.locks = append(store.locks, lockOf(ports.KindPut, "b1023\x00", 20))
	r, repeat := stalled(t, Spec{}, store)
	checked := map[ports.Timestamp]bool{}
	r.reply = func(req ports.Request) ports.Reply {
		if check, ok := req.(*ports.CheckTxnStatusRequest); ok {
			checked[check.LockTS] = true
		}
		return store.reply(req)
	}
	r.ticks(1, repeat)
	require.Equal(t, []string{"[a,f)", "[b1023\x00,f)"}, store.scanned[:2])
	require.Equal(t, map[ports.Timestamp]bool{20: true}, checked)
}
