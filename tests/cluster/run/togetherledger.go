package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/lease"
)

// compareEvery is the time between two comparisons of the ledger's copy with a scan.
const compareEvery = 5 * time.Second

// ledger checks the tellers' bank through a [mirror] that Follow keeps current. It also checks that no joint balance is
// negative and that each transfer has committed while its teller held the lease, and it collects the receipts. It
// checks during the run, because GC removes the versions that the checks read.
type ledger struct {
	client *tikvx.Client
	mirror *mirror
	// entries passes the batches from follow to audit, whose reads must not delay the watch.
	entries chan ledgerEntry
	// audited is the Through of the last audited batch.
	audited atomic.Uint64

	// Only audit uses the other fields while it runs. receipts is the set of the committed receipts, and copies counts the
	// copies of the mirror that were compared with a scan.
	receipts map[string]bool
	copies   int
	wrong    []string
}

// ledgerEntry holds the changes of a batch, a copy of the mirror after the batch, and the violations that the mirror
// has found in the batch.
type ledgerEntry struct {
	changes []tikvx.Change
	copy    sourceSnapshot
	wrong   []string
}

// newLedger returns a ledger that will see all later commits.
func newLedger(ctx context.Context, client *tikvx.Client) (*ledger, error) {
	m, err := newMirror(ctx, client, false)
	return &ledger{client: client, mirror: m, entries: make(chan ledgerEntry, 1024), receipts: map[string]bool{}}, err
}

// followBank keeps a mirror current with Follow, and calls visit after each batch, until ctx ends or Follow fails.
func followBank(ctx context.Context, m *mirror, visit func(tikvx.WatchBatch)) error {
	m.afterTxn = func(at tikvx.Timestamp) {
		for i := 0; i < busyAccounts; i += 2 {
			if joint := balanceOf(m.pairs[string(accountKey(i))]) + balanceOf(m.pairs[string(accountKey(i+1))]); joint < 0 {
				m.failf("write skew: at %d the accounts %d and %d together have %d", at, i, i+1, joint)
			}
		}
	}
	inSnapshot := false
	for batch, err := range m.client.Follow(ctx, watchedRange, m.position()) {
		if err != nil {
			return fmt.Errorf("follow: %w", err)
		}
		if batch.Reset || inSnapshot {
			m.applySnapshot(batch)
			inSnapshot = batch.Through == 0
		} else {
			m.apply(batch)
		}
		visit(batch)
		m.forget()
	}
	return nil
}

func (l *ledger) follow(ctx context.Context) error {
	m := l.mirror
	return followBank(ctx, m, func(batch tikvx.WatchBatch) {
		if batch.Reset {
			m.failf("Follow has started over after %d, so receipts may be missing", m.position())
		}
		select {
		case l.entries <- ledgerEntry{batch.Changes, sourceSnapshot{m.position(), maps.Clone(m.pairs)}, m.wrong}:
		case <-ctx.Done():
		}
	})
}

// audit checks the batches until ctx ends or a read fails.
func (l *ledger) audit(ctx context.Context) error {
	var compared time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-l.entries:
			compares := time.Since(compared) > compareEvery
			if compares {
				compared = time.Now()
			}
			if err := l.auditEntry(ctx, e, compares); err != nil {
				return fmt.Errorf("audit the batch through %d: %w", e.copy.ts, err)
			}
			l.audited.Store(uint64(e.copy.ts))
		}
	}
}

func (l *ledger) auditEntry(ctx context.Context, e ledgerEntry, compares bool) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	if len(e.wrong) > 0 {
		return errors.New(strings.Join(e.wrong, "; "))
	}
	for _, c := range e.changes {
		if !strings.HasPrefix(string(c.Key), receiptPrefix) {
			continue
		}
		receipt := string(c.Value)
		if l.receipts[receipt] {
			l.wrong = append(l.wrong, fmt.Sprintf("the transfer %s has committed twice", receipt))
		}
		l.receipts[receipt] = true
		holder, err := lease.Get(ctx, l.client.SnapshotAt(c.CommitTS), []byte(leaseKey))
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		if !strings.HasPrefix(receipt, tenureName(holder.Token)) {
			l.wrong = append(l.wrong, fmt.Sprintf("the transfer %s is stale: at %d the live token is %d", receipt,
				c.CommitTS, holder.Token))
		}
	}
	if !compares {
		return nil
	}
	want, err := readSnapshot(ctx, l.client, string(watchedRange.Start), e.copy.ts)
	if text := want.difference(e.copy.pairs); err == nil && text != "" {
		l.wrong = append(l.wrong, "the copy of Follow differs from a scan: "+text)
	}
	l.copies++
	return err
}

// awaitPresent waits until Follow has passed the current timestamp.
func (l *ledger) awaitPresent(ctx context.Context) error { return l.awaitNow(ctx, &l.mirror.through) }

// awaitAudited waits until all commits up to the current timestamp are audited.
func (l *ledger) awaitAudited(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	return l.awaitNow(ctx, &l.audited)
}

func (l *ledger) awaitNow(ctx context.Context, position *atomic.Uint64) error {
	now, err := l.client.Timestamp(ctx)
	for err == nil && position.Load() < uint64(now) {
		if err = sleep(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("the ledger stays at %d, below %d: %w", position.Load(), now, err)
		}
	}
	return err
}
