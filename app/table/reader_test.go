package table_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

// These tests read a table through an application's own implementations of app.Reader.

var allCities = table.Query{Range: cities.Range()}

// A job commits every hundred records, and replaces the transaction behind its reader. Each transaction also changes
// the last record, which is on the loop's second page.
func TestScanFollowsAReaderToItsNextTransaction(t *testing.T) {
	run(t, func(w world) {
		all := loopRecords()
		w.do(put(everyIndex, all...))
		tx, seen := w.begin(inOrder()), 0
		job := &countingReader{Reader: tx}
		for r, err := range everyIndex.Scan(w.ctx, job, allCities) {
			w.NoErr(err)
			require.Equal(w, all[seen].ID, r.ID)
			seen++
			r.N++
			w.NoErr(put(everyIndex, r)(w.ctx, tx))
			if seen%100 == 0 {
				w.NoErr(errorOf(tx.Commit(w.ctx)))
				tx = w.begin(put(everyIndex, all[loopSize-1]))
				job.Reader = tx
			}
		}
		require.Equal(w, loopSize, seen)
		w.NoErr(errorOf(tx.Commit(w.ctx)))
		w.NoErr(w.check(everyIndex))
	})
}

func TestScanFollowsAReaderFromATransactionToASnapshot(t *testing.T) {
	run(t, func(w world) {
		all := loopRecords()
		w.do(put(everyIndex, all...))
		tx := w.begin(inOrder(), app.Pessimistic())
		job := &countingReader{Reader: tx}
		var got []rec
		for r, err := range everyIndex.Scan(w.ctx, job, allCities) {
			w.NoErr(err)
			got = append(got, r)
			if len(got) == 1 {
				all[loopSize-1].N = 1
				w.NoErr(put(everyIndex, all[loopSize-1])(w.ctx, tx))
				w.NoErr(errorOf(tx.Commit(w.ctx)))
				job.Reader = w.snapshot()
			}
		}
		require.Equal(w, all, got)
	})
}

// sharedTxn lets several goroutines take turns at one transaction. A simulation needs a channel as its mutex.
type sharedTxn struct {
	*app.Txn
	mutex chan struct{}
}

// lock's result ends the turn, and lets the next goroutine begin its call.
func (s sharedTxn) lock() (unlock func()) {
	s.mutex <- struct{}{}
	return func() {
		<-s.mutex
		time.Sleep(10 * time.Microsecond)
	}
}

func (s sharedTxn) BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error) {
	defer s.lock()()
	return s.Txn.BatchGet(ctx, keys)
}

func (s sharedTxn) Scan(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error] {
	return func(yield func(app.KV, error) bool) {
		defer s.lock()()
		s.Txn.Scan(ctx, opts...)(yield)
	}
}

// Another goroutine is in a lock call whenever the loop does not hold the reader's mutex.
func TestScanUsesATransactionOnlyUnderItsReadersMutex(t *testing.T) {
	last := loopRecord("m", loopSize-1)
	for name, body := range map[string]txnFunc{
		"reads":        inOrder(),
		"writes ahead": del(everyIndex, last.ID),
		"locks ahead": func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.GetForUpdate(ctx, ids.Key(last.ID)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w world) {
				all := loopRecords()
				w.do(put(everyIndex, all...))
				s := sharedTxn{w.begin(inOrder(), app.Pessimistic()), make(chan struct{}, 1)}
				var got []rec
				done := false
				w.Go("list", func(ctx context.Context) error {
					defer func() { done = true }()
					for r, err := range everyIndex.Scan(ctx, s, allCities) {
						if err == nil && len(got) == 0 {
							unlock := s.lock()
							err = body(ctx, s.Txn)
							unlock()
						}
						if err != nil {
							return err
						}
						got = append(got, r)
					}
					return nil
				})
				w.Go("lock", func(ctx context.Context) (err error) {
					for i := 0; !done && err == nil; i++ {
						unlock := s.lock()
						_, err = s.Lock(ctx, [][]byte{{'v', byte(i)}})
						unlock()
					}
					return err
				})
				w.Wait()
				require.Equal(w, all, got)
				w.NoErr(s.Rollback(w.ctx))
			})
		})
	}
}

// hookedReader replaces a transaction's BatchGet.
type hookedReader struct {
	*app.Txn
	batchGet func(context.Context, [][]byte) (app.Pairs, error)
}

func (r hookedReader) BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error) {
	return r.batchGet(ctx, keys)
}

// The writes that a loop hides from itself stay visible to the calls that its reader makes.
func TestReaderSeesItsOwnWritesDuringAScan(t *testing.T) {
	run(t, func(w world) {
		counter, total := rec{ID: "counter", City: "a"}, 0
		w.do(put(everyIndex, append(loopRecords(), counter)...), func(ctx context.Context, tx *app.Txn) error {
			billed := hookedReader{tx, func(ctx context.Context, keys [][]byte) (app.Pairs, error) {
				total += len(keys)
				found, err := everyIndex.BatchGet(ctx, tx, [][]byte{ids.Key(counter.ID)})
				w.NoErr(err)
				found[0].N += len(keys)
				w.NoErr(everyIndex.Put(ctx, tx, *found[0]))
				return tx.BatchGet(ctx, keys)
			}}
			require.Len(w, w.collect(everyIndex.Scan(ctx, billed, table.Query{Range: emails.Range()})), loopSize)
			return nil
		})
		stored, err := everyIndex.Get(w.ctx, w.snapshot(), ids.Key(counter.ID))
		w.NoErr(err)
		require.Equal(w, total, stored.N)
	})
}

// The reader drops its caller's context, and caches what its BatchGet returns.
func TestReaderGetsNoVersionThatALoopHasReplaced(t *testing.T) {
	run(t, func(w world) {
		all, cache := loopRecords(), map[string][]byte{}
		last := all[loopSize-1]
		w.do(put(everyIndex, all...), func(ctx context.Context, tx *app.Txn) error {
			caching := hookedReader{tx, func(_ context.Context, keys [][]byte) (app.Pairs, error) {
				pairs, err := tx.BatchGet(w.ctx, keys)
				for _, kv := range pairs {
					cache[string(kv.Key)] = kv.Value
				}
				return pairs, err
			}}
			var got []rec
			for r, err := range everyIndex.Scan(ctx, caching, allCities) {
				w.NoErr(err)
				got = append(got, r)
				if len(got) == 1 {
					w.NoErr(everyIndex.Put(ctx, tx, movedTo("z", last)))
				}
			}
			require.Equal(w, all, got)
			return nil
		})
		require.NotContains(w, cache, string(ids.Key(last.ID)))
		require.Contains(w, cache, string(ids.Key(all[loopSize-2].ID)), "the rest of the page comes from BatchGet")
	})
}

// shadowedReader repeats each scan in a second transaction, as an application does to compare two clusters.
type shadowedReader struct {
	app.Reader
	shadow app.Reader
}

func (r shadowedReader) Scan(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error] {
	return func(yield func(app.KV, error) bool) {
		r.Reader.Scan(ctx, opts...)(yield)
		for range r.shadow.Scan(ctx, opts...) {
		}
	}
}

func TestScanHidesItsWritesIfItsReaderAlsoScansAnotherTransaction(t *testing.T) {
	run(t, func(w world) {
		all := loopRecords()
		w.do(put(everyIndex, all...))
		tx, shadow := w.begin(inOrder()), w.begin(inOrder())
		var got []rec
		for r, err := range everyIndex.Scan(w.ctx, shadowedReader{tx, shadow}, allCities) {
			w.NoErr(err)
			got = append(got, r)
			if len(got) == 1 {
				w.NoErr(put(everyIndex, movedTo("z", r), movedTo("z", all[loopSize-1]))(w.ctx, tx))
			}
		}
		require.Equal(w, all, got)
		w.NoErr(tx.Rollback(w.ctx))
		w.NoErr(shadow.Rollback(w.ctx))
	})
}
