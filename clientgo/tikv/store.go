// Package tikv has the store of client-go's API, which begins transactions and administers their keys.
package tikv

import (
	"context"
	"errors"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

// Types of the packages below txnkv.
type (
	KVTxn    = transaction.KVTxn
	Iterator = txnsnapshot.Iterator
)

// KVStore is a connection to a cluster with transactional keys. Safe for concurrent use.
type KVStore struct {
	client *connect.Client
	// mock is nil unless the store is from [NewTestTiKVStore].
	mock TestCluster
}

// NewTxnClient connects to the cluster with these PD endpoints, with the settings of package config.
func NewTxnClient(pdAddrs []string) (*KVStore, error) {
	db, err := connect.OpenTxn(pdAddrs, kvrpcpb.APIVersion_V1, "")
	if err != nil {
		return nil, err
	}
	return Wrap(db), nil
}

// Wrap returns a store that uses db, with its options and its limits. Closing the store closes db. If db's
// transactions are [tikvx.Serializable] by default, the store's transactions can read, but neither write nor lock.
// If they are [tikvx.Pessimistic] by default, a transaction's priority, resource group and tag apply only to its reads.
func Wrap(db *tikvx.Client) *KVStore { return &KVStore{client: connect.Wrap(db)} }

// Unwrap returns the tikvx client behind s. A program may use the store and that client side by side.
func Unwrap(s *KVStore) *tikvx.Client { return s.client.DB }

// Close ends reads and lock waits at once, rolls back open transactions, and closes the connections. It waits up to 3 s
// for commits and for the release of locks.
func (s *KVStore) Close() error { return s.client.Close() }

// TxnOption is an option of [KVStore.Begin].
type TxnOption func(*txnOptions)

type txnOptions struct{ startTS *uint64 }

// WithStartTS sets the start timestamp. Any number of transactions can read at one timestamp, but only one can write.
// At math.MaxUint64 a transaction reads the newest versions, and cannot commit writes.
func WithStartTS(ts uint64) TxnOption { return func(o *txnOptions) { o.startTS = &ts } }

// Begin begins an optimistic transaction, by default at the current timestamp.
func (s *KVStore) Begin(opts ...TxnOption) (*KVTxn, error) {
	var o txnOptions
	for _, apply := range opts {
		apply(&o)
	}
	if o.startTS != nil {
		return transaction.Begin(s.client, *o.startTS), nil
	}
	defer s.client.HideTimestamps(0)()
	ts, err := s.CurrentTimestamp(oracle.GlobalTxnScope)
	if err != nil {
		return nil, err
	}
	return transaction.Begin(s.client, ts), nil
}

// GetSnapshot returns the snapshot at ts. At math.MaxUint64 it reads the newest versions.
func (s *KVStore) GetSnapshot(ts uint64) *txnsnapshot.KVSnapshot { return txnsnapshot.At(s.client, ts) }

// CurrentTimestamp returns the current timestamp. PD has only the global scope.
func (s *KVStore) CurrentTimestamp(txnScope string) (uint64, error) {
	ts, err := s.client.Timestamp(context.Background())
	if err != nil && s.mock != nil && (s.client.Context().Err() != nil || errors.Is(err, tikvx.ErrClosed)) {
		// client-go's mock gives out timestamps after Close, and the goroutines that outlive a test rely on it.
		return uint64(s.client.DB.Health().Timestamp), nil
	}
	return ts, err
}

// GetClusterID returns the cluster's ID.
func (s *KVStore) GetClusterID() uint64 { return s.client.DB.Admin().ClusterID() }
