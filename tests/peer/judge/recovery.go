package main

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// recoveryChecks cover the locks of crashed clients, replica reads and pipelined transactions.
var recoveryChecks = []check[*tikv.KVStore]{
	{"a client that crashes before it commits", func(ctx context.Context, s *tikv.KVStore) error {
		return checkCrashAfterPrewrite(ctx, s, "dead", false)
	}},
	{"a client that crashes after an async commit", func(ctx context.Context, s *tikv.KVStore) error {
		return checkCrashAfterPrewrite(ctx, s, "alive", true)
	}},
	{"a client that crashes with its locks", checkCrashWithLocks},
	{"followers", checkFollowerReads},
	{"a pipelined transaction", checkPipelined},
}

// checkCrashAfterPrewrite prewrites keys in all regions and abandons the transaction. A reader must find it rolled back
// or, with async commit, committed.
func checkCrashAfterPrewrite(ctx context.Context, s *tikv.KVStore, prefix string, async bool) error {
	tx, err := s.Begin()
	if err != nil {
		return err
	}
	var keys [][]byte
	for i := range 6 {
		keys = append(keys, fmt.Appendf(nil, "%c/%s/%d", 'a'+i%3*10, prefix, i))
		if err := tx.Set(keys[i], []byte("left")); err != nil {
			return err
		}
	}
	committer, err := transaction.TxnProbe{KVTxn: tx}.NewCommitter(1)
	if err != nil {
		return err
	}
	if async {
		committer.SetUseAsyncCommit()
	}
	committer.SetLockTTL(10)
	if err := committer.PrewriteAllMutations(ctx); err != nil {
		return err
	}
	committer.CloseTTLManager()
	ts, err := s.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	for _, k := range keys {
		v, err := s.GetSnapshot(ts).Get(ctx, k)
		switch {
		case async && (err != nil || string(v) != "left"):
			return fmt.Errorf("the key is %q, %w", v, err)
		case !async && !tikverr.IsErrNotFound(err):
			return fmt.Errorf("the key is %q, %w", v, err)
		}
	}
	return nil
}

// checkCrashWithLocks checks that a crashed client's pessimistic lock blocks other transactions only until its TTL
// expires.
func checkCrashWithLocks(ctx context.Context, s *tikv.KVStore) error {
	oldTTL := atomic.SwapUint64(&transaction.ManagedLockTTL, 300)
	defer atomic.StoreUint64(&transaction.ManagedLockTTL, oldTTL)
	dead, err := beginPessimistic(s)
	if err != nil {
		return err
	}
	ts, err := s.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	if err := dead.LockKeys(ctx, kv.NewLockCtx(ts, kv.LockNoWait, time.Now()), []byte("k/orphan")); err != nil {
		return err
	}
	committer := transaction.TxnProbe{KVTxn: dead}.GetCommitter()
	committer.CloseTTLManager()
	next, err := beginPessimistic(s)
	if err != nil {
		return err
	}
	if _, err := lock(ctx, s, next, kv.LockAlwaysWait, "k/orphan"); err != nil {
		return err
	}
	return next.Rollback()
}

// checkFollowerReads checks that replica reads, which use read index, see the latest commit.
func checkFollowerReads(ctx context.Context, s *tikv.KVStore) error {
	for i := range 5 {
		tx, err := s.Begin()
		if err != nil {
			return err
		}
		if err := tx.Set([]byte("k/followed"), strconv.AppendInt(nil, int64(i), 10)); err != nil {
			return err
		}
		if err := tx.Commit(ctx); err != nil {
			return err
		}
		ts, err := s.CurrentTimestamp("global")
		if err != nil {
			return err
		}
		for _, from := range []kv.ReplicaReadType{kv.ReplicaReadFollower, kv.ReplicaReadMixed, kv.ReplicaReadPreferLeader} {
			snapshot := s.GetSnapshot(ts)
			snapshot.SetReplicaRead(from)
			if v, err := snapshot.Get(ctx, []byte("k/followed")); err != nil || string(v) != strconv.Itoa(i) {
				return fmt.Errorf("a follower has %q instead of %d, %w", v, i, err)
			}
		}
		// A stale read whose timestamp is too recent for the followers is served by the leader.
		snapshot := s.GetSnapshot(ts)
		snapshot.SetIsStalenessReadOnly(true)
		if v, err := snapshot.Get(ctx, []byte("k/followed")); err != nil || string(v) != strconv.Itoa(i) {
			return fmt.Errorf("a stale read finds %q instead of %d, %w", v, i, err)
		}
	}
	return nil
}

// checkPipelined flushes a pipelined transaction three times, reads a flushed key and commits.
func checkPipelined(ctx context.Context, s *tikv.KVStore) error {
	tx, err := s.Begin(tikv.WithDefaultPipelinedTxn())
	if err != nil {
		return err
	}
	const keys = 300
	key := func(i int) []byte { return fmt.Appendf(nil, "%c/pipe/%03d", 'a'+i%3*10, i) }
	for round := range 3 {
		for i := round; i < keys; i++ {
			if err := tx.Set(key(i), strconv.AppendInt(nil, int64(round), 10)); err != nil {
				return err
			}
		}
		if _, err := tx.GetMemBuffer().Flush(true); err != nil {
			return err
		}
	}
	if err := tx.GetMemBuffer().FlushWait(); err != nil {
		return err
	}
	if v, err := tx.Get(ctx, key(1)); err != nil || string(v) != "1" {
		return fmt.Errorf("the buffer holds %q, %w", v, err)
	}
	if err := tx.Commit(ctx); err != nil {
		return err
	}
	ts, err := s.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	for i := range keys {
		if v, err := s.GetSnapshot(ts).Get(ctx, key(i)); err != nil || string(v) != strconv.Itoa(min(i, 2)) {
			return fmt.Errorf("key %d is %q, %w", i, v, err)
		}
	}
	return nil
}
