// Package tikv has the store of client-go's API, which begins transactions and administers their keys.
package tikv

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
	"github.com/tikv/client-go/v2/internal/convert"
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
type KVStore struct{ db *tikvx.Client }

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
func Wrap(db *tikvx.Client) *KVStore { return &KVStore{db: db} }

// Unwrap returns the tikvx client behind s. Calls of both can be mixed.
func Unwrap(s *KVStore) *tikvx.Client { return s.db }

// Close rolls back open transactions, waits for the background work of commits, and closes the connections.
func (s *KVStore) Close() error { return s.db.Close(context.Background()) }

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
		return transaction.New(s.db, *o.startTS), nil
	}
	ts, err := s.CurrentTimestamp(oracle.GlobalTxnScope)
	if err != nil {
		return nil, err
	}
	return transaction.New(s.db, ts), nil
}

// GetSnapshot returns the snapshot at ts. At math.MaxUint64 it reads the newest versions.
func (s *KVStore) GetSnapshot(ts uint64) *txnsnapshot.KVSnapshot { return txnsnapshot.New(s.db, ts) }

// CurrentTimestamp returns the current timestamp. PD has only the global scope.
func (s *KVStore) CurrentTimestamp(txnScope string) (uint64, error) {
	ctx := context.Background()
	ts, err := s.db.Timestamp(ctx)
	return uint64(ts), convert.Error(ctx, err)
}

// GetClusterID returns the cluster's ID.
func (s *KVStore) GetClusterID() uint64 { return s.db.Admin().ClusterID() }
