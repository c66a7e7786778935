package clientgo_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestRawDeleteRangeWithEmptyBounds(t *testing.T) {
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
		w.NoErr(c.BatchPut(w.Context(), keys, keys))
		w.NoErr(c.DeleteRange(w.Context(), keys[2], nil))
		w.NoErr(c.DeleteRange(w.Context(), nil, keys[1]))
		require.Equal(w, [][]byte{nil, keys[1], nil}, must(c.BatchGet(w.Context(), keys)))
		w.NoErr(c.DeleteRange(w.Context(), []byte(""), nil))
		require.Equal(w, valueEntry, must(c.Get(w.Context(), keys[1])) == nil)
	})
}

func TestScansUseThePageSizeOfTheProgram(t *testing.T) {
	const n = 2500
	var keys []string
	var rawKeys [][]byte
	for i := range n {
		keys, rawKeys = append(keys, fmt.Sprintf("k%04d", i)), append(rawKeys, fmt.Appendf(nil, "k%04d", i))
	}
	count := func(w *simtest.World, verb ports.Verb) *int {
		requests := new(int)
		w.Intercept(verb, func(*sim.Exchange) { *requests++ })
		return requests
	}
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		w.NoErr(c.BatchPut(w.Context(), rawKeys, rawKeys))
		requests := count(w, ports.VerbRawScan)
		found, _, err := c.Scan(w.Context(), []byte("k"), []byte("l"), n)
		w.NoErr(err)
		require.Equal(w, rawKeys, found)
		require.Equal(w, 1, *requests)
	})
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, keys...).Commit(w.Context()))
		txn := write(w, c)
		require.Len(w, pairs(w, must(txn.Iter(nil, nil))), n) // this scan meets the remaining locks
		requests := count(w, ports.VerbScan)
		txn.GetSnapshot().SetScanBatchSize(math.MaxInt)
		require.Len(w, pairs(w, must(txn.Iter(nil, nil))), n)
		require.Equal(w, 1, *requests)
	})
}

func TestDeleteRangeRejectsWhatClientGoNeverCompletes(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		ctx, left := w.Context(), func() []string { return pairs(w, must(write(w, c).Iter(nil, nil))) }
		w.NoErr(write(w, c, "a", "b", "c").Commit(ctx))
		require.ErrorContains(w, errOf(c.DeleteRange(ctx, nil, []byte{}, 1)), "both bounds")
		require.ErrorContains(w, c.UnsafeDestroyRange(ctx, []byte{}, nil), "both bounds")
		require.ErrorContains(w, errOf(c.DeleteRange(ctx, []byte("a"), []byte("z"), 0)), "concurrency")
		require.Len(w, left(), 3)
		w.NoErr(errOf(c.DeleteRange(ctx, []byte("c"), nil, 1)))
		w.NoErr(c.UnsafeDestroyRange(ctx, nil, []byte("b")))
		require.Equal(w, []string{"b=b"}, left())
	})
}

// manyKeys returns n keys that begin with "tmp/".
func manyKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("tmp/%04d", i))
	}
	return keys
}

func deleteTmp(w *simtest.World, c *txnkv.Client) error {
	return errOf(c.DeleteRange(w.Context(), []byte("tmp/"), []byte("tmp0"), 1))
}

func destroyTmp(w *simtest.World, c *txnkv.Client) error {
	return c.UnsafeDestroyRange(w.Context(), []byte("tmp/"), []byte("tmp0"))
}

func TestOnlyLargeDeletionsScanLocksOutsideTheRange(t *testing.T) {
	for keys, wantsScan := range map[int]bool{0: false, 4096: false, 4097: true} {
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			w.NoErr(write(w, c, manyKeys(keys)...).Commit(w.Context()))
			outside := false
			w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) {
				outside = outside || x.Request.(*ports.ScanLockRequest).Range.Contains([]byte("z"))
			})
			w.NoErr(deleteTmp(w, c))
			require.Equal(w, wantsScan, outside, keys)
			require.Empty(w, pairs(w, must(write(w, c).Iter(nil, nil))))
		})
	}
}

// The range has the primary key of an acknowledged transaction, whose client cannot commit the key user/1.
func TestRangeDeletionsKeepCommittedWritesOutside(t *testing.T) {
	for _, remove := range []func(*simtest.World, *txnkv.Client) error{deleteTmp, destroyTmp} {
		run(t, sim.Config{Splits: [][]byte{[]byte("u")}}, func(w *simtest.World, c *txnkv.Client) {
			w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
				if string(x.Request.(*ports.CommitRequest).Keys[0]) == "user/1" {
					x.Drop()
				}
			})
			w.NoErr(write(w, txnkv.Wrap(w.Client("mover")), "tmp/1", "user/1").Commit(w.Context()))
			w.NoErr(remove(w, c))
			time.Sleep(5 * time.Second)
			require.Equal(w, []string{"user/1=user/1"}, pairs(w, must(write(w, c).Iter(nil, nil))))
		})
	}
}

func TestRangeDeletionsUseTransactionsBesideABackup(t *testing.T) {
	for keys, remove := range map[int]func(*simtest.World, *txnkv.Client) error{4097: deleteTmp, 1: destroyTmp} {
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			ctx, db := w.Context(), txnkv.Unwrap(c)
			w.NoErr(write(w, c, manyKeys(keys)...).Commit(ctx))
			backup := tikvx.Barrier{Name: "backup-abcdefghijklmnop", TS: must(db.Timestamp(ctx)), TTL: time.Hour}
			w.NoErr(db.Admin().SetBarrier(ctx, backup))
			w.NoErr(remove(w, c))
			require.Empty(w, pairs(w, must(write(w, c).Iter(nil, nil))))
			w.NoErr(errOf(db.SnapshotAt(backup.TS).Get(ctx, []byte("tmp/0000"))))
		})
	}
}

func TestDeleteRangeDoesNotWaitForTheCallersOwnLock(t *testing.T) {
	for _, barrier := range []string{"report", "backup-abcdefghijklmnop"} {
		run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
			ctx, db := w.Context(), txnkv.Unwrap(c)
			w.NoErr(write(w, c, "tmp/1").Commit(ctx))
			w.NoErr(db.Admin().SetBarrier(ctx, tikvx.Barrier{Name: barrier, TS: must(db.Timestamp(ctx)), TTL: time.Hour}))
			holder := must(db.Begin(ctx, tikvx.Pessimistic()))
			defer holder.Rollback(ctx)
			w.NoErr(errOf(holder.GetForUpdate(ctx, []byte("tmp/1"))))
			began := time.Now()
			w.NoErr(deleteTmp(w, c))
			require.Less(w, time.Since(began), 5*time.Second)
			require.Empty(w, pairs(w, must(write(w, c).Iter(nil, nil))))
		})
	}
}

func TestDeleteRangeIsUndeterminedIfItsCommitIs(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "tmp/1").Commit(w.Context()))
		defer w.Intercept(ports.VerbCommit, (*sim.Exchange).Drop)()
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, errOf(c.DeleteRange(ctx, []byte("tmp/"), []byte("tmp0"), 1)), tikverr.ErrResultUndetermined)
	})
}

func TestTwoEmptyBoundsAreTheWholeKeyspace(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		w.NoErr(errOf(c.DeleteRange(w.Context(), nil, nil, 1)))
		require.Empty(w, pairs(w, must(write(w, c).Iter(nil, nil))))
	}, tikvx.WithKeyspace("DEFAULT"))
}

func TestChecksumCountsTheKeyspacePrefix(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, txns *txnkv.Client) {
		c := rawkv.Wrap(txnkv.Unwrap(txns))
		w.NoErr(c.Put(w.Context(), []byte("ab"), []byte("cde")))
		require.EqualValues(w, 4+2+3, must(c.Checksum(w.Context(), []byte("a"), []byte("b"))).TotalBytes)
	}, tikvx.WithKeyspace("DEFAULT"))
}
