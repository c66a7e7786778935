package main

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

// maxProbes limits the requests that search for transactional keys. Each request covers one region.
const maxProbes = 4

// txnKeyDetector detects transactional keys before a raw write, because the two kinds must not be mixed. A store with
// API version 1 accepts both, and a raw read of the column family "write" returns the transactions' commit records
// (TiKV: src/storage/mod.rs: rawkv_cf). With TTL or API version 2 the store itself rejects one of the two kinds, and
// the search finds nothing.
type txnKeyDetector struct {
	requests atomic.Int32
	stop     atomic.Pointer[context.CancelFunc]
}

// hasTxnKeys reports whether the first regions of the cluster contain transactional keys.
func (m *txnKeyDetector) hasTxnKeys(ctx context.Context, db *tikvx.Client) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.stop.Store(&cancel)
	defer m.stop.Store(nil)
	for _, err := range db.Raw(tikvx.ColumnFamily("write")).Scan(ctx, tikvx.Limit(1), tikvx.KeysOnly()) {
		return err == nil
	}
	return false
}

// OnAttempt implements [tikvx.Observer]. It cancels the search after maxProbes requests.
func (m *txnKeyDetector) OnAttempt(tikvx.Attempt) {
	if stop := m.stop.Load(); stop != nil && m.requests.Add(1) >= maxProbes {
		(*stop)()
	}
}

// OnBackoff implements [tikvx.Observer].
func (*txnKeyDetector) OnBackoff(string, time.Duration) {}

// OnRegionLoad implements [tikvx.Observer].
func (*txnKeyDetector) OnRegionLoad(int, time.Duration) {}

// OnCommit implements [tikvx.Observer].
func (*txnKeyDetector) OnCommit(string, int, time.Duration) {}
