package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// resolvedWithin is the time in which a killed process's locks must be resolved. client-go's pessimistic locks have a
// TTL of 20 s.
const resolvedWithin = 30 * time.Second

// lockKind is the kind of transaction that a leftover lock belongs to.
type lockKind string

const (
	asyncCommitLock lockKind = "async"
	twoPhaseLock    lockKind = "two-phase"
	pessimisticLock lockKind = "pessimistic"
)

func lockKindOf(lock *tikvx.Lock) lockKind {
	switch {
	case lock.Pessimistic():
		return pessimisticLock
	case lock.UseAsyncCommit:
		return asyncCommitLock
	}
	return twoPhaseLock
}

// killPeer kills client-go processes during transfers until they have left locks of every kind. It returns a check that
// can run concurrently with other steps: tikvx reads and writes every account, and the total balance is unchanged.
func killPeer(ctx context.Context, client *tikvx.Client, pd string) (survive func(*result) error, _ error) {
	peer, err := buildPeer(ctx, "bank")
	if err != nil {
		return nil, err
	}
	config := bank.Config{Prefix: "killed", Name: "tikvx", Accounts: accounts, Initial: initial}
	b, err := bank.Open(ctx, db{Client: client}, config)
	if err != nil {
		return nil, err
	}
	for range 10 {
		left, err := killOnce(ctx, client, peer, pd)
		if err != nil {
			return nil, err
		}
		if len(left) == 3 {
			killed := time.Now()
			return func(sum *result) error { return surviveLocks(ctx, client, b, killed, left, sum) }, nil
		}
	}
	return nil, errors.New("killed processes leave no locks of some kinds")
}

// killOnce starts a client-go process and kills it once it holds locks of every kind. It returns the number of leftover
// locks per kind.
func killOnce(ctx context.Context, client *tikvx.Client, binary, pd string) (left map[lockKind]int, _ error) {
	p, err := rig.StartProgram(ctx, binary, "-pd", pd, "-prefix", "killed", "-accounts", strconv.Itoa(accounts),
		"-initial", strconv.Itoa(initial), "-workers", "24", "-mixed", "-for", "1m")
	if err != nil {
		return nil, err
	}
	for len(left) < 3 && err == nil {
		left, err = countLocks(ctx, client)
	}
	p.Kill()
	if err := errors.Join(err, sleep(ctx, 200*time.Millisecond)); err != nil {
		return nil, err
	}
	// By now the store has executed the process's last requests.
	return countLocks(ctx, client)
}

func countLocks(ctx context.Context, client *tikvx.Client) (map[lockKind]int, error) {
	counts := map[lockKind]int{}
	for lock, err := range client.Admin().Locks(ctx, tikvx.PrefixRange([]byte("killed/account/")), tikvx.MaxTimestamp) {
		if err != nil {
			return nil, err
		}
		counts[lockKindOf(&lock)]++
	}
	return counts, nil
}

// surviveLocks reads and writes all accounts, which requires resolving the killed process's locks.
func surviveLocks(
	ctx context.Context, client *tikvx.Client, b *bank.Bank, killed time.Time, left map[lockKind]int, sum *result,
) error {
	if err := touchAccounts(ctx, client, b); err != nil {
		return err
	}
	sum.resolveTime = time.Since(killed)
	for _, n := range left {
		sum.orphanLocks += n
	}
	logf("  killed client-go: its locks %v, all accounts written after %v", left, sum.resolveTime.Round(time.Millisecond))
	if sum.resolveTime > resolvedWithin {
		sum.violations = append(sum.violations,
			fmt.Sprintf("the locks of a killed client-go blocked transactions for %v", sum.resolveTime))
	}
	return nil
}

// touchAccounts reads all accounts and writes them with the same values.
func touchAccounts(ctx context.Context, client *tikvx.Client, b *bank.Bank) error {
	before, err := b.Total(ctx)
	if err != nil {
		return err
	}
	err = client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		for kv, err := range tx.Scan(ctx, tikvx.Prefix([]byte("killed/account/"))) {
			if err == nil {
				err = tx.Put(kv.Key, kv.Value)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("write all accounts: %w", err)
	}
	after, err := b.Total(ctx)
	if err == nil && (before != b.Expected() || after != b.Expected()) {
		err = fmt.Errorf("%d, then %d instead of %d are left by a killed client-go", before, after, b.Expected())
	}
	return err
}
