package app

import (
	"context"
	"sync/atomic"

	"github.com/tikvx/tikvx/ports"
)

// StartAt sets a transaction's start timestamp; the default is the current timestamp. ts must come from
// [Client.Timestamp], and must be used for this transaction only: TiKV identifies transactions by start timestamp, so
// two transactions that share one destroy each other's writes. In particular, ts must not come from [Txn.StartTS] or
// [Snapshot.TS]. The client rejects a timestamp that it has used recently with [ErrMisuse].
//
// The commit conflicts with any write to its keys since ts. A [Pessimistic] transaction advances its read timestamp
// with its first lock, as usual. A transaction that is more than a few minutes old uses two-phase commit.
// [Client.Update] uses ts for the first attempt, and the current timestamp for retries.
func StartAt(ts ports.Timestamp) TxnOption { return startAt(ts) }

type startAt ports.Timestamp

func (o startAt) applyTxn(t *Txn) { t.startTS, t.explicitStart = ports.Timestamp(o), true }

// assignStartTS requests the transaction's start_ts from PD, or validates the timestamp given to [StartAt].
func (t *Txn) assignStartTS(ctx context.Context, op string, deadline ports.Instant) error {
	c := t.snapshot.client
	if !t.explicitStart {
		ts, err := c.timestamp(ctx, op, deadline)
		t.startTS, t.began = ts, c.driver.Now()
		c.starts.add(ts)
		return err
	}
	if err := c.checkNotFuture(ctx, op, t.startTS, deadline); err != nil {
		return err
	}
	// The current instant is an upper bound of the real start. It keeps the locks' TTL long enough even if PD's clock has
	// jumped.
	t.began = c.driver.Now()
	if !c.starts.add(t.startTS) {
		return misuse(op, "StartAt", "another transaction has begun at this timestamp")
	}
	return nil
}

// recentStartTS is a fixed-size hash table of a client's recent start timestamps, which detects their reuse. A new
// timestamp overwrites the previous timestamp in its slot. Safe for concurrent use.
type recentStartTS struct {
	slots [1 << startSlotBits]atomic.Uint64
}

const startSlotBits = 12

// add inserts a timestamp. It returns false if the timestamp was already present.
func (s *recentStartTS) add(ts ports.Timestamp) bool {
	return s.slots[uint64(ts)*0x9E3779B97F4A7C15>>(64-startSlotBits)].Swap(uint64(ts)) != uint64(ts)
}
