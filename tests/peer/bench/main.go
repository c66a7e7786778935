// Command bench measures client-go for tests/cluster/bench. It speaks the protocol of tests/support/workload/measure.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"sync"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"go.uber.org/zap"
	"google.golang.org/grpc/grpclog"

	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	simulated := flag.Bool("simulated", false, "the stores are those of tikvx serve, which run only toy plans")
	raw := flag.Bool("raw", false, "the cluster has raw keys")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	if err := serve(context.Background(), []string{*pd}, measure.Plan(*simulated), *raw); err != nil {
		fmt.Fprintln(os.Stderr, "client-go:", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, pd []string, plan []byte, raw bool) error {
	dials := new(measure.Dials)
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(dials, io.Discard, os.Stderr))
	if raw {
		client, err := rawkv.NewClientWithOpts(ctx, pd)
		if err != nil {
			return err
		}
		defer client.Close() //nolint:errcheck // the process ends
		return measure.Serve(ctx, rawProgram(client, dials), os.Stdin, os.Stdout)
	}
	client, err := txnkv.NewClient(pd)
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // the process ends
	return measure.Serve(ctx, measure.Program{
		Prepare: func(_ context.Context, name string) (measure.Operation, error) { return prepare(client, name, plan) },
		Large:   func(ctx context.Context, name string, keys int) error { return writeLarge(ctx, client, name, keys) },
		Dials:   dials,
	}, os.Stdin, os.Stdout)
}

func prepare(client *txnkv.Client, name string, plan []byte) (measure.Operation, error) {
	ts, err := client.CurrentTimestamp("global")
	if err != nil {
		return nil, err
	}
	name, spread := strings.CutSuffix(name, measure.SpreadSuffix)
	keys := measure.LoadedKeys()
	if spread {
		keys = measure.SpreadKeys()
	}
	switch name {
	case "snapshot-get", "newest-get":
		if name == "newest-get" {
			ts = math.MaxUint64
		}
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := client.GetSnapshot(ts).Get(ctx, keys.One(random))
			return err
		}, nil
	case "txn-get", "view":
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			tx, err := client.Begin()
			if err != nil {
				return err
			}
			_, err = tx.Get(ctx, keys.One(random))
			return err
		}, nil
	case "update":
		return updateOperation(client, measure.OwnPair), nil
	case "update-existing":
		return updateOperation(client, keys.Pairs()), nil
	case "update-pessimistic":
		return lockPairOperation(client, keys.Pairs()), nil
	case "batch-counter":
		return counterOperation(client), nil
	case "txn-put":
		return putOperation(client, func(*transaction.KVTxn, []byte) error { return nil }), nil
	case "txn-put-fast":
		return putOperation(client, func(tx *transaction.KVTxn, _ []byte) error {
			enableFastCommit(tx)
			return nil
		}), nil
	case "lock":
		return putOperation(client, func(tx *transaction.KVTxn, key []byte) error {
			enableFastCommit(tx)
			tx.SetPessimistic(true)
			return tx.LockKeysWithWaitTime(context.Background(), kv.LockAlwaysWait, key)
		}), nil
	case "batchget-100":
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := client.GetSnapshot(ts).BatchGet(ctx, keys.Batch(random))
			return err
		}, nil
	case "coprocess-100":
		return coprocessOperation(client, ts, plan), nil
	case "scan-10000":
		return func(context.Context, *rand.Rand, int) error { return scan(client, ts) }, nil
	}
	return nil, fmt.Errorf("unknown operation %q", name)
}

// writeLarge commits a pipelined transaction. client-go flushes its buffer once that holds at least 16 MiB.
func writeLarge(ctx context.Context, client *txnkv.Client, name string, keys int) error {
	tx, err := client.Begin(tikv.WithPipelinedMemDB())
	if err != nil {
		return err
	}
	for i := range keys {
		if err := tx.Set(measure.LargeKey(name, i), measure.Value()); err != nil {
			return err
		}
		if _, err := tx.GetMemBuffer().Flush(false); err != nil { // flushes only if the buffer is full
			return err
		}
	}
	return tx.Commit(ctx)
}

// scan reads all loaded keys.
func scan(client *txnkv.Client, ts uint64) error {
	rows, err := client.GetSnapshot(ts).Iter(measure.Key(0), measure.Key(measure.Keys))
	if err != nil {
		return err
	}
	defer rows.Close()
	n := 0
	for ; rows.Valid(); n++ {
		if err := rows.Next(); err != nil {
			return err
		}
	}
	if n != measure.Keys {
		return fmt.Errorf("%d rows", n)
	}
	return nil
}

// enableFastCommit enables one-phase commit and async commit.
func enableFastCommit(tx *transaction.KVTxn) {
	tx.SetEnable1PC(true)
	tx.SetEnableAsyncCommit(true)
}

// updateOperation returns an operation that reads and writes two keys per transaction.
func updateOperation(client *txnkv.Client, pairs measure.PairSource) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		tx, err := client.Begin()
		if err != nil {
			return err
		}
		enableFastCommit(tx)
		for _, key := range pairs(random, worker) {
			if _, err := tx.Get(ctx, key); err != nil && !tikverr.IsErrNotFound(err) {
				return err
			}
			if err := tx.Set(key, value); err != nil {
				return err
			}
		}
		return tx.Commit(ctx)
	}
}

// lockPairOperation returns an operation that locks and writes two keys, one after the other, per transaction.
func lockPairOperation(client *txnkv.Client, pairs measure.PairSource) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		tx, err := client.Begin()
		if err != nil {
			return err
		}
		enableFastCommit(tx)
		tx.SetPessimistic(true)
		for _, key := range pairs(random, worker) {
			if err := tx.LockKeysWithWaitTime(ctx, kv.LockAlwaysWait, key); err != nil {
				return err
			}
			if err := tx.Set(key, value); err != nil {
				return err
			}
		}
		return tx.Commit(ctx)
	}
}

// counterOperation returns an operation that increments one counter. The callers take turns by a mutex, which is faster
// than conflicts or locks.
func counterOperation(client *txnkv.Client) measure.Operation {
	key := measure.HotKey()
	var turn sync.Mutex
	return func(ctx context.Context, _ *rand.Rand, _ int) error {
		turn.Lock()
		defer turn.Unlock()
		tx, err := client.Begin()
		if err != nil {
			return err
		}
		enableFastCommit(tx)
		entry, err := tx.Get(ctx, key)
		if err != nil && !tikverr.IsErrNotFound(err) {
			return err
		}
		if err := tx.Set(key, measure.Incremented(entry.Value)); err != nil {
			return err
		}
		return tx.Commit(ctx)
	}
}

// putOperation returns an operation that writes one key per transaction. It calls prepare before the write.
func putOperation(client *txnkv.Client, prepare func(tx *transaction.KVTxn, key []byte) error) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		tx, err := client.Begin()
		if err != nil {
			return err
		}
		key := measure.OwnKey(random, worker)
		if err := prepare(tx, key); err != nil {
			return err
		}
		if err := tx.Set(key, value); err != nil {
			return err
		}
		return tx.Commit(ctx)
	}
}
