package embed_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestOwnLockOfOtherKind: the request of a call that has failed arrives after its release, and locks a key. The
// transaction then locks the key in the other way, shared or not, and does not wait for itself.
func TestOwnLockOfOtherKind(t *testing.T) {
	for left, opts := range map[ports.LockKind][]app.LockOption{
		ports.KindSharedPessimisticLock: nil, ports.KindPessimisticLock: {app.Shared()},
	} {
		holding(t, nil, func(ctx context.Context, h *holdingTest) error {
			tx, err := lockFor(ctx, h.holder, "a")
			require.NoError(t, err)
			var reply ports.PessimisticLockReply
			h.w.Engine().PessimisticLock(&ports.PessimisticLockRequest{
				Mutations: []ports.Mutation{{Kind: left, Key: []byte("z")}}, Primary: []byte("a"), TTL: 3000,
				StartTS: tx.StartTS(), ForUpdateTS: tx.StartTS(), MinCommitTS: tx.StartTS() + 1, WaitTimeout: -1,
			}, &reply)
			require.Empty(t, reply.Errors)
			limited, cancel := embed.Context(h.w, time.Second)
			defer cancel()
			if _, err := tx.Lock(limited, [][]byte{[]byte("z")}, opts...); err != nil {
				return err
			}
			_, err = tx.Commit(ctx)
			return err
		})
	}
}
