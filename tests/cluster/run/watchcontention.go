package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	// hotAccounts is the number of accounts for which the contending writers compete.
	hotAccounts = 6
	// maxWatchDelay is the stores' default cdc.min-ts-interval, plus the ten seconds that the manual allows.
	maxWatchDelay = 11 * time.Second
)

// staleKey is the key on which [watchTest.loseConflict] leaves a stale lock: the lock is rolled back without a rollback
// record, so the store's change feed keeps tracking it. The key lies in the region of the last account.
var staleKey = []byte("watch/stale")

// contentionTime returns how long the writers contend.
func (w *watchTest) contentionTime() time.Duration {
	switch {
	case w.quick:
		return 2 * time.Second
	case w.servers.Real() && w.keyspace == "":
		return 5 * time.Minute
	}
	return 30 * time.Second
}

// contend runs writers of every kind on a few accounts, while the first mirror measures its delays. Meanwhile the
// watched range has a pessimistic lock, and the stale lock on staleKey. Another client's watch stays registered with
// the region, so that the store keeps tracking the stale lock.
func (w *watchTest) contend(ctx context.Context) error {
	other, err := openIn(ctx, w.cluster.endpoint(), w.keyspace)
	if err != nil {
		return err
	}
	defer other.Close(ctx) //nolint:errcheck // its work is over
	holder, err := other.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	defer holder.Rollback(ctx) //nolint:errcheck // it has written nothing
	if _, err := holder.Lock(ctx, [][]byte{[]byte("watch/locked")}); err != nil {
		return err
	}

	var tasks sync.WaitGroup
	defer tasks.Wait()
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	registered := make(chan struct{})
	tasks.Go(func() {
		signal := sync.OnceFunc(func() { close(registered) })
		defer signal()
		for _, err := range other.Watch(running, tikvx.PrefixRange([]byte("watch/unwritten")), holder.StartTS()) {
			if err != nil {
				stop(fmt.Errorf("the second watcher: %w", err))
			}
			signal()
		}
	})
	<-registered
	w.mirrors[0].measures.Store(true)
	defer w.mirrors[0].measures.Store(false)
	if err := w.loseConflict(ctx); err != nil {
		return err
	}
	for _, writer := range w.writers() {
		tasks.Go(func() { stop(transferAtRandom(running, writer, hotAccounts)) })
	}
	if sleep(running, w.contentionTime()) != nil {
		return context.Cause(running)
	}
	return w.awaitMirrors(ctx)
}

// writers returns a writer for each kind of transaction. The first three suit a cluster with faults.
func (w *watchTest) writers() []watchWriter {
	with := func(o ...tikvx.TxnOption) db { return db{Client: w.client, options: o} }
	locking := with(tikvx.Pessimistic())
	locking.lockReads = true
	return []watchWriter{
		{db: with()}, {db: with(tikvx.TwoPhaseOnly())}, {db: locking}, {db: with(tikvx.Serializable())},
		{db: with(tikvx.Pipelined()), flushes: true},
	}
}

// putZero writes a key that adds nothing to the bank's sum, and returns the commit timestamp.
func (w *watchTest) putZero(ctx context.Context, key []byte) (tikvx.Timestamp, error) {
	var commit tikvx.Commit
	err := w.client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put(key, []byte("0"))
	}, tikvx.ReportCommit(&commit))
	return commit.TS, err
}

// loseConflict leaves the stale lock on staleKey. Its transaction writes staleKey, and fails with a write conflict on
// its primary key in another region. Its start_ts is the commit_ts of staleKey's version, so the rollback of staleKey
// leaves no rollback record.
func (w *watchTest) loseConflict(ctx context.Context) error {
	primary := []byte("a")
	if _, err := w.client.Admin().SplitRegions(ctx, [][]byte{watchedRange.Start}); err != nil {
		return err
	}
	if _, err := w.putZero(ctx, primary); err != nil {
		return err
	}
	tx, err := w.client.Begin(ctx, tikvx.StartAt(w.staleKeyTS))
	if err != nil {
		return err
	}
	if err := errors.Join(tx.Put(primary, primary), tx.Put(staleKey, primary)); err != nil {
		return err
	}
	if _, err := tx.Commit(ctx); !errors.Is(err, tikvx.ErrConflict) {
		return errors.Join(errors.New("the transaction has lost no conflict"), err)
	}
	return nil
}

// describeDelays returns the median and the greatest of the delays between commits and their arrival at a mirror.
func describeDelays(delays []time.Duration) string {
	if len(delays) == 0 {
		return "median_delay=none greatest_delay=none"
	}
	sorted := slices.Sorted(slices.Values(delays))
	return fmt.Sprintf("median_delay=%v greatest_delay=%v", sorted[len(sorted)/2].Round(time.Millisecond),
		sorted[len(sorted)-1].Round(time.Millisecond))
}
