package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
)

const accounts, balance = 8, 100

func account(i int) []byte { return fmt.Appendf(nil, "%c/account", 'a'+i) }

// runBank prints "ready" once the accounts exist, and "exercised" after the first commit and the first unknown outcome.
// Each transfer leaves a receipt, by which the audit checks its outcome.
func runBank(pd []string) {
	c := must(txnkv.NewClient(pd))
	txn := write(c)
	for i := range accounts {
		ok(txn.Set(account(i), fmt.Append(nil, balance)))
	}
	ok(txn.Commit(ctx))
	fmt.Println("ready")
	var stop, committed, unknown atomic.Bool
	exercised := sync.OnceFunc(func() { fmt.Println("exercised") })
	var workers sync.WaitGroup
	var outcomes sync.Map
	for worker := range 6 {
		workers.Go(func() {
			for d, n := newDraws(worker), 0; !stop.Load(); n++ {
				receipt := fmt.Sprintf("receipt/%d/%d", worker, n)
				err := transfer(c, d, worker, receipt)
				outcomes.Store(receipt, err)
				committed.CompareAndSwap(false, err == nil)
				unknown.CompareAndSwap(false, tikverr.IsErrorUndetermined(err))
				if committed.Load() && unknown.Load() {
					exercised()
				}
			}
		})
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // EOF or an error ends the transfers
	stop.Store(true)
	workers.Wait()
	audit(c, &outcomes)
}

// transfer moves money, and retries the errors that JuiceFS retries. If it retries a transfer that has taken effect,
// transferOnce finds the receipt and panics.
func transfer(c *txnkv.Client, d draws, worker int, receipt string) (err error) {
	from, to := d.IntN(accounts), d.IntN(accounts)
	for range 5 {
		err = transferOnce(c, worker, account(from), account(to), []byte(receipt))
		if text := fmt.Sprint(err); !strings.Contains(text, "write conflict") && !strings.Contains(text, "TxnLockNotFound") {
			break
		}
	}
	return err
}

func transferOnce(c *txnkv.Client, worker int, from, to, receipt []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	txn, err := c.Begin()
	if err != nil {
		return err
	}
	defer txn.Rollback() //nolint:errcheck // fails after a commit
	txn.SetPessimistic(worker%3 == 1)
	if err := txn.LockKeys(ctx, kv.NewLockCtx(txn.StartTS(), 100, time.Now()), from, to); err != nil {
		return err
	}
	if _, err := get(txn, receipt); err == nil {
		panic("a transfer was retried after it had taken effect")
	}
	for i, key := range [][]byte{from, to} {
		value, err := get(txn, key)
		if err != nil {
			return err
		}
		ok(txn.Set(key, fmt.Append(nil, must(strconv.Atoi(string(value)))+2*i-1)))
	}
	ok(txn.Set(receipt, receipt))
	txn.SetEnableAsyncCommit(worker%3 == 2)
	return txn.Commit(ctx)
}

// audit prints how many transfers have committed, failed or an unknown outcome. wrong counts the outcomes that disagree
// with the stored receipts, plus one if the total of the accounts is wrong.
func audit(c *txnkv.Client, outcomes *sync.Map) {
	it, err := c.GetSnapshot(now(c)).Iter(nil, nil)
	pairs := must(drain(it, err, 1<<30))
	stored := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		stored[string(pairs[i])] = string(pairs[i+1])
	}
	var committed, failed, unknown, wrong, total int
	for receipt, outcome := range outcomes.Range {
		_, applied := stored[receipt.(string)]
		switch err, _ := outcome.(error); {
		case tikverr.IsErrorUndetermined(err):
			unknown++
		case applied != (err == nil):
			wrong++
		case applied:
			committed++
		default:
			failed++
		}
	}
	for i := range accounts {
		total += must(strconv.Atoi(stored[string(account(i))]))
	}
	if total != accounts*balance {
		wrong++
	}
	fmt.Printf("committed=%d failed=%d unknown=%d wrong=%d\n", committed, failed, unknown, wrong)
}
