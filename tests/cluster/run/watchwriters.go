package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// The watched bank has busyAccounts accounts for its steady writers, and then two for each of two dying writers.
const (
	busyAccounts    = 24
	watchedAccounts = busyAccounts + 4
	watchedBalance  = 10
)

var watchedRange = tikvx.PrefixRange([]byte("watch/"))

func accountKey(i int) []byte { return fmt.Appendf(nil, "watch/%02d", i) }

func openIn(ctx context.Context, pd, keyspace string, options ...tikvx.ClientOption) (*tikvx.Client, error) {
	if keyspace != "" {
		options = append(options, tikvx.WithKeyspace(keyspace))
	}
	return tikvx.Open(ctx, []string{pd}, options...)
}

func openAccounts(ctx context.Context, client *tikvx.Client) error {
	return client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := range watchedAccounts {
			err = errors.Join(err, putBalance(tx, i, watchedBalance))
		}
		return err
	})
}

// balanceTxn is a [tikvx.Txn] or a [lockingTxn].
type balanceTxn interface {
	bank.Txn
	Delete(key []byte) error
}

// putBalance writes an account's balance, or deletes the account if the balance is 0. It pads multiples of 3 to 300
// bytes, so that TiKV stores the value in the default CF and not in the lock.
func putBalance(tx balanceTxn, account, balance int) error {
	switch {
	case balance == 0:
		return tx.Delete(accountKey(account))
	case balance%3 == 0:
		return tx.Put(accountKey(account), fmt.Appendf(nil, "%300d", balance))
	}
	return tx.Put(accountKey(account), fmt.Append(nil, balance))
}

// balanceOf returns 0 for an absent account and for a damaged value, which the sum of the accounts then reveals.
func balanceOf(value string) int {
	balance, _ := strconv.Atoi(strings.TrimSpace(value))
	return balance
}

// watchWriter runs the transactions of transfers. If flushes is set, they are pipelined and flush before they commit.
type watchWriter struct {
	db
	flushes bool
}

// transfer moves an amount between two accounts. A balance may become negative.
func transfer(ctx context.Context, writer watchWriter, from, to, amount int) error {
	return writer.Update(ctx, func(ctx context.Context, tx bank.Txn) error {
		for _, change := range [][2]int{{from, -amount}, {to, amount}} {
			value, err := tx.Get(ctx, accountKey(change[0]))
			if err == nil || errors.Is(err, tikvx.ErrNotFound) {
				err = putBalance(tx.(balanceTxn), change[0], balanceOf(string(value))+change[1])
			}
			if err != nil {
				return err
			}
		}
		if writer.flushes {
			return tx.(*tikvx.Txn).Flush(ctx)
		}
		return nil
	})
}

// transferAtRandom runs transfers among the accounts numbered below accounts, until ctx ends. It ignores conflicts and
// outages: the mirrors are compared with the stored versions, so it does not matter which transfers commit.
func transferAtRandom(ctx context.Context, writer watchWriter, accounts int) error {
	for sleep(ctx, 20*time.Millisecond) == nil {
		pair := rand.Perm(accounts)
		err := transfer(ctx, writer, pair[0], pair[1], 1+rand.IntN(watchedBalance))
		if err != nil && ctx.Err() == nil && !errors.Is(err, tikvx.ErrUnavailable) && !tikvx.Retryable(err) {
			return fmt.Errorf("transfer: %w", err)
		}
	}
	return nil
}

// dyingWriterVariable is the environment variable that makes this program a [dyingWriter].
const dyingWriterVariable = "TIKVX_DYING_WRITER"

// dyingWriter is a process that is killed during a two-phase commit of the account From and the next one.
type dyingWriter struct {
	PD, Keyspace string
	From         int
	// Commits is the number of commit requests that succeed before the process dies.
	Commits int
}

// start runs the process, and waits for its death.
func (d dyingWriter) start(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	settings, err := json.Marshal(d)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = append(os.Environ(), dyingWriterVariable+"="+string(settings))
	output, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || cmd.ProcessState.Exited() {
		return errors.Join(fmt.Errorf("the writer was not killed: %s", output), err)
	}
	return ctx.Err()
}

// becomeDyingWriter runs a [dyingWriter] and never returns, if this process was started as one. Otherwise it does
// nothing.
func becomeDyingWriter() {
	settings := os.Getenv(dyingWriterVariable)
	if settings == "" {
		return
	}
	var d dyingWriter
	err := json.Unmarshal([]byte(settings), &d)
	if err == nil {
		err = d.write(context.Background())
	}
	fmt.Fprintln(os.Stderr, "the transfer has ended:", err)
	os.Exit(1)
}

func (d dyingWriter) write(ctx context.Context) error {
	killer := new(commitKiller)
	killer.left.Store(int64(d.Commits))
	client, err := openIn(ctx, d.PD, d.Keyspace, tikvx.WithHooks(killer))
	if err != nil {
		return err
	}
	writer := watchWriter{db: db{Client: client, options: []tikvx.TxnOption{tikvx.TwoPhaseOnly()}}}
	return errors.Join(transfer(ctx, writer, d.From, d.From+1, 1), client.Close(ctx))
}

// commitKiller is a hook that kills its process before a commit request. left is the number of commit requests that may
// still succeed.
type commitKiller struct{ left atomic.Int64 }

// OnRequestStart implements [ports.RequestHook].
func (k *commitKiller) OnRequestStart(_ context.Context, r ports.RequestStart) context.Context {
	if r.Verb == ports.VerbCommit && k.left.Load() == 0 {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // a process may always signal itself
		select {}
	}
	return nil
}

// OnRequestEnd implements [ports.RequestHook].
func (k *commitKiller) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	if r.Attempt.Verb == ports.VerbCommit && r.Attempt.Failure() == "" {
		k.left.Add(-1)
	}
}
