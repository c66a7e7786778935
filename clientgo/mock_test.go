//lint:file-ignore SA1019 the module keeps KVStore.GC for the programs that call it

package clientgo_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestMockStoreServesConcurrentCallsOfOneTransaction(t *testing.T) {
	client, cluster, pdClient, err := testutils.NewMockTiKV("", nil)
	require.NoError(t, err)
	_, err = tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0)
	require.ErrorContains(t, err, "not bootstrapped")
	_, regions, _ := testutils.BootstrapWithMultiRegions(cluster, []byte("2"), []byte("1"))
	require.Len(t, regions, 3)
	defer client.Close()
	store, err := tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0)
	require.NoError(t, err)
	defer store.Close()
	txn := write(t, &txnkv.Client{KVStore: store})
	errs := make([]error, 4)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			if errs[i] = txn.Set(fmt.Append(nil, i), []byte("v")); errs[i] == nil {
				_, errs[i] = txn.Iter(nil, nil)
			}
		})
	}
	callers.Wait()
	require.Equal(t, make([]error, 4), errs)
	require.NoError(t, txn.Commit(t.Context()))
	value, err := get(t.Context(), store.GetSnapshot(txn.CommitTS()), "3")
	require.NoError(t, err)
	require.Equal(t, "v", value)
}

func openMock(t *testing.T, splits ...[]byte) *tikv.KVStore {
	client, cluster, pdClient, err := testutils.NewMockTiKV("", nil)
	require.NoError(t, err)
	testutils.BootstrapWithMultiRegions(cluster, splits...)
	store := must(tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0))
	t.Cleanup(func() { require.NoError(t, errors.Join(store.Close(), client.Close())) })
	return store
}

func TestClosedMockStoreBeginsTransactionsThatFail(t *testing.T) {
	store := openMock(t)
	require.NoError(t, store.Close())
	txn, err := store.Begin()
	require.NoError(t, err)
	require.NotZero(t, txn.StartTS())
	require.ErrorIs(t, errOf(get(t.Context(), txn, "a")), tikvx.ErrClosed)
	require.ErrorIs(t, txn.Set([]byte("a"), []byte("a")), tikvx.ErrClosed)
	require.ErrorIs(t, txn.Commit(t.Context()), tikvx.ErrClosed)
}

func TestScanRegionsReturnsUserKeys(t *testing.T) {
	pd := openMock(t, []byte("c"), []byte("f"), []byte("k")).GetPDClient()
	bounds := func(start, end string, limit int) (found []string) {
		for _, r := range must(pd.ScanRegions(t.Context(), []byte(start), []byte(end), limit)) {
			require.Contains(t, r.Meta.Peers, r.Leader)
			found = append(found, fmt.Sprintf("%s-%s", r.Meta.StartKey, r.Meta.EndKey))
		}
		return found
	}
	require.Equal(t, []string{"-c", "c-f", "f-k", "k-"}, bounds("", "", -1))
	require.Equal(t, []string{"c-f", "f-k"}, bounds("d", "k", 0))
	require.Equal(t, []string{"c-f"}, bounds("c", "", 1))
	require.Empty(t, bounds("k", "c", 0))
}

// newMock returns a mock cluster with two regions, and a function that opens a store on it.
func newMock(t *testing.T) (*testutils.MockClient, func() *txnkv.Client) {
	client, cluster, pdClient, err := testutils.NewMockTiKV("", nil)
	require.NoError(t, err)
	testutils.BootstrapWithMultiRegions(cluster, []byte("m"))
	return client, func() *txnkv.Client {
		return &txnkv.Client{KVStore: must(tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0))}
	}
}

func TestEmptyPrefixEmptiesTheMockStore(t *testing.T) {
	c := &txnkv.Client{KVStore: openMock(t, []byte("m"))}
	require.NoError(t, write(t, c, "a", "z").Commit(t.Context()))
	require.Equal(t, 2, must(c.DeleteRange(t.Context(), []byte(""), kv.PrefixNextKey([]byte("")), 1)))
	require.False(t, must(write(t, c).Iter(nil, nil)).Valid())
}

// synctest fails a test that leaves a goroutine behind.
func TestMockClusterRunsOnlyWhileAStoreIsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newMock(t) // no store is ever opened
		_, open := newMock(t)
		first, second := open(), open()
		require.NoError(t, first.Close())
		require.NoError(t, first.Close())
		require.NoError(t, write(t, second, "a", "z").Commit(t.Context()))
		require.NoError(t, second.Close())
		<-time.After(time.Hour)

		later := open()
		txn := write(t, later)
		require.WithinDuration(t, time.Now(), oracle.GetTimeFromTS(txn.StartTS()), time.Second)
		require.Equal(t, "z", must(get(t.Context(), txn, "z")))
		require.NoError(t, later.Close())
		require.NoError(t, errOf(later.Begin()))
	})
}

func TestMockStoreDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, open := newMock(t)
		c, other, began, ctx := open(), open(), time.Now(), t.Context()
		require.NoError(t, write(t, c, "a", "z").Commit(ctx))
		old, deleter := write(t, c), write(t, c)
		require.NoError(t, errors.Join(deleter.Delete([]byte("a")), deleter.Commit(ctx)))
		safePoint := must(c.GetTimestamp(ctx))
		require.Equal(t, safePoint, must(c.GC(ctx, safePoint)))
		require.Equal(t, safePoint, must(other.GC(ctx, 1)))
		require.Equal(t, "a", must(get(ctx, old, "a")))
		require.Equal(t, tikverr.ErrNotExist, errOf(get(ctx, write(t, c), "a")))

		holder := write(t, c)
		holder.SetPessimistic(true)
		require.NoError(t, holder.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("held")))
		require.NoError(t, client.Close())
		require.ErrorIs(t, errOf(get(ctx, write(t, other), "z")), tikvx.ErrClosed)
		require.ErrorIs(t, errOf(c.GC(ctx, safePoint)), tikvx.ErrClosed)
		require.NoError(t, errors.Join(c.Close(), other.Close()))
		require.Less(t, time.Since(began), 10*time.Millisecond)
	})
}

func TestClosingTheMockClusterEndsALockWaitAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, open := newMock(t)
		c, waited := open(), make(chan error)
		holder, waiter := write(t, c), write(t, c)
		holder.SetPessimistic(true)
		waiter.SetPessimistic(true)
		require.NoError(t, holder.LockKeysWithWaitTime(t.Context(), kv.LockNoWait, []byte("held")))
		go func() { waited <- waiter.LockKeysWithWaitTime(t.Context(), kv.LockAlwaysWait, []byte("held")) }()
		<-time.After(time.Millisecond)
		began := time.Now()
		require.NoError(t, client.Close())
		require.Zero(t, time.Since(began))
		require.ErrorIs(t, <-waited, tikvx.ErrClosed)
	})
}
