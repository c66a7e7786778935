package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/workload/bank"
)

// resolvedWithin is how long after a process was killed its locks may be in the way. Those of pessimistic transactions
// of client-go live for 20 s.
const resolvedWithin = 30 * time.Second

// deadKind is a kind of the locks that client-go leaves.
type deadKind string

const (
	deadAsync       deadKind = "async"
	deadTwoPhase    deadKind = "two-phase"
	deadPessimistic deadKind = "pessimistic"
)

func deadKindOf(lock *tikvx.Lock) deadKind {
	switch {
	case lock.Pessimistic():
		return deadPessimistic
	case lock.UseAsyncCommit:
		return deadAsync
	}
	return deadTwoPhase
}

// killPeer kills client-go while it moves money, until killed processes have left locks of every kind. It returns what
// is then to be shown beside other steps: this library reads and writes every account, and no money is lost or made.
func killPeer(ctx context.Context, client *tikvx.Client, pd string) (survive func(*result) error, _ error) {
	peer, err := buildPeer(ctx)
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

// killOnce kills a client-go that has locked accounts, and returns the number of locks that are left.
func killOnce(ctx context.Context, client *tikvx.Client, binary, pd string) (left map[deadKind]int, _ error) {
	p, err := rig.StartProgram(ctx, binary, "-pd", pd, "-prefix", "killed", "-accounts", strconv.Itoa(accounts),
		"-initial", strconv.Itoa(initial), "-workers", "24", "-mixed", "-for", "1m")
	if err != nil {
		return nil, err
	}
	for len(left) < 3 && err == nil {
		left, err = countLocks(ctx, client)
	}
	p.Kill()
	if err := errors.Join(err, pause(ctx, 200*time.Millisecond)); err != nil {
		return nil, err
	}
	// What the process has sent last has been executed.
	return countLocks(ctx, client)
}

func countLocks(ctx context.Context, client *tikvx.Client) (map[deadKind]int, error) {
	counts := map[deadKind]int{}
	for lock, err := range client.Admin().Locks(ctx, tikvx.PrefixRange([]byte("killed/account/")), tikvx.MaxTimestamp) {
		if err != nil {
			return nil, err
		}
		counts[deadKindOf(&lock)]++
	}
	return counts, nil
}

// surviveLocks reads and writes all accounts in spite of the locks of a killed process.
func surviveLocks(
	ctx context.Context, client *tikvx.Client, b *bank.Bank, killed time.Time, left map[deadKind]int, sum *result,
) error {
	if err := touchAccounts(ctx, client, b); err != nil {
		return err
	}
	sum.resolved = time.Since(killed)
	for _, n := range left {
		sum.deadLocks += n
	}
	say("  killed client-go: its locks %v, all accounts written after %v", left, sum.resolved.Round(time.Millisecond))
	if sum.resolved > resolvedWithin {
		sum.wrong = append(sum.wrong, fmt.Sprintf("the locks of a killed client-go were in the way for %v", sum.resolved))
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
