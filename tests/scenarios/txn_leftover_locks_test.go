package scenarios_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Each key has the lock of another transaction. The TTLs expire together, so the commit waits only once.
func TestCommitResolvesTheLocksOfManyTransactions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	keys, pairs := letters()
	for _, k := range keys {
		c.plantLocks(leftover{primary: k, value: "left", ttl: 3 * time.Second})
	}
	took := c.must(func(ctx context.Context) error { return update(ctx, c.db, pairs...) })
	require.Less(t, took, 5*time.Second)
	require.Equal(t, strings.Join(pairs, " "), c.scan())
}

// A failed Lock call has left an expired lock on "b" that names "a" as its primary. The transaction has since committed
// with the primary "z", and "a" is a secondary that is still locked. Resolving "b" must not roll "a" back.
func TestLockWithAFormerPrimaryDoesNotUndoItsCommittedTransaction(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	start, _ := c.plantLocks(leftover{primary: "z", keys: []string{"a"}, value: "v", ttl: time.Millisecond, commit: true})
	c.w.Engine().PessimisticLock(&ports.PessimisticLockRequest{
		Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: b("b")}}, Primary: b("a"),
		StartTS: start, ForUpdateTS: start, TTL: 1,
	}, &ports.PessimisticLockReply{})
	c.w.Run(c.w.Now().Add(time.Second), nil)
	require.Len(t, c.w.Locks(), 2)
	require.NoError(t, errorOf(c.tryLock(c.db, []string{"b"})))
	require.Equal(t, "a=v z=v", c.get("a", "b", "z"))
}
