package app

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// smallPages sets the first page size to 3, so that short scans read several pages.
func smallPages() ClientOption {
	k := sm.DefaultKnobs()
	k.ScanPage = 3
	return WithKnobs(k)
}

// putDigits commits the keys d0 to d9.
func putDigits(t *testing.T, db *Client) {
	var pairs []string
	for i := range 10 {
		pairs = append(pairs, fmt.Sprintf("d%d=%d", i, i))
	}
	put(t, db, pairs...)
}

// formatScan formats the pairs of a scan as "key=value key=value". An error is formatted as its code and argument.
func formatScan(seq func(func(KV, error) bool)) string {
	var texts []string
	for kv, err := range seq {
		switch {
		case err != nil:
			texts = append(texts, err.(*Error).Code.text()+" ("+err.(*Error).Argument+")")
		case kv.Value == nil:
			texts = append(texts, string(kv.Key))
		default:
			texts = append(texts, string(kv.Key)+"="+string(kv.Value))
		}
	}
	return strings.Join(texts, " ")
}

func TestScanAppliesOptionsAndOwnWrites(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		put(t, db, "c=before", "e=after")
		tx := begin(t, db)
		require.NoError(t, tx.Delete(b("d3")))
		require.NoError(t, tx.Put(b("d45"), b("own")))
		require.NoError(t, tx.Put(b("d7"), b("own")))
		require.NoError(t, tx.Put(b("f"), b("own")))
		for _, tt := range []struct {
			want string
			opts []ScanOption
		}{
			{"c=before d0=0 d1=1 d2=2 d4=4 d45=own d5=5 d6=6 d7=own d8=8 d9=9 e=after f=own", nil},
			{"d0=0 d1=1 d2=2 d4=4 d45=own d5=5 d6=6 d7=own d8=8 d9=9", []ScanOption{Prefix(b("d"))}},
			{"d9=9 d8=8 d7=own d6=6 d5=5 d45=own d4=4 d2=2 d1=1 d0=0", []ScanOption{Prefix(b("d")), Reverse()}},
			{"d2=2 d4=4 d45=own", []ScanOption{Range(b("d2"), b("d5"))}},
			{"d2 d4 d45", []ScanOption{Range(b("d2"), b("d5")), KeysOnly()}},
			{"f=own e=after d9=9 d8=8 d7=own", []ScanOption{Reverse(), Limit(5)}},
			{"d2=2 d4=4 d45=own d5=5", []ScanOption{Range(b("d2"), nil), Limit(4)}},
			{"c=before d0=0", []ScanOption{Limit(9), Range(nil, b("d1")), Limit(2)}},
			{"d45=own", []ScanOption{Prefix(b("d")), Prefix(b("d45"))}},
			{"c=before", []ScanOption{Range(b("d"), nil), Prefix(b("c"))}},
			{"d8=8 d9=9", []ScanOption{Prefix(b("c")), Range(b("d8"), PrefixRange(b("d")).End)}},
			{"", []ScanOption{Prefix(b("g"))}},
			{"", []ScanOption{Range(b("d"), b("d"))}},
			{"misuse (range)", []ScanOption{Range(b("d"), b("c"))}},
			{"misuse (limit)", []ScanOption{Limit(0)}},
			{"misuse (limit)", []ScanOption{Limit(-1)}},
			{"d2=2 d4=4 d45=own", []ScanOption{Range(b("d2"), b("d5")), PageSize(1)}},
			{"misuse (PageSize)", []ScanOption{PageSize(0)}},
			{"misuse (Sample)", []ScanOption{Sample(0)}},
			{"misuse (Sample)", []ScanOption{Sample(2)}},
		} {
			require.Equal(t, tt.want, formatScan(tx.Scan(t.Context(), tt.opts...)))
		}
		scan := tx.Scan(t.Context(), Prefix(b("d4")))
		require.Equal(t, "d4=4 d45=own", formatScan(scan))
		require.Equal(t, "d4=4 d45=own", formatScan(scan), "each loop starts from the beginning")
		require.Equal(t, "d4=4", formatScan(db.SnapshotAt(tx.StartTS()).Scan(t.Context(), Prefix(b("d4")))))
	}, smallPages())
}

// A scan of an empty range, or with invalid options, sends no request.
func TestEmptyOrInvalidScanSendsNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx := begin(t, db)
		for _, opts := range [][]ScanOption{{Range(b("a"), b("a"))}, {Range(b("b"), b("a"))}, {Limit(0)}} {
			formatScan(tx.Scan(t.Context(), opts...))
		}
		require.Zero(t, c.count())
	})
}

// Pages of small pairs grow to four times the initial size. Large pairs shrink the pages again, and a partial page does
// not grow them.
func TestScanPageSizeAdaptsToPairSize(t *testing.T) {
	s := scan{pageLimit: 256, maxPage: 1024}
	for _, page := range []struct{ pairs, length, next int }{
		{256, 100, 512}, {512, 100, 1024}, {1024, 100, 1024}, {10, 100, 1024}, {0, 0, 1024},
		{1024, 4096, 256}, {256, 3000, 349}, {10, 200_000, 5}, {5, 2 << 20, 1}, {1, 1, 2}, {1, 1, 2},
	} {
		pairs := make([]ports.KV, page.pairs)
		for i := range pairs {
			pairs[i] = ports.KV{Key: make([]byte, page.length/2), Value: make([]byte, page.length-page.length/2)}
		}
		s.adjustPageLimit(pairs)
		require.Equal(t, page.next, s.pageLimit, "%+v", page)
	}

	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		var pairs []string
		for i := range 50 {
			pairs = append(pairs, fmt.Sprintf("d%02d=%d", i, i))
		}
		put(t, db, pairs...)
		tx := begin(t, db)
		require.Equal(t, strings.Join(pairs, " "), formatScan(tx.Scan(t.Context())))
		require.Equal(t, 6, c.count(ports.VerbScan), "3, 6, 12, 12, 12 and 5 pairs")
	}, smallPages())
}

// The loop body may write to the transaction and modify the pairs. The scan sees the write buffer as it was when the
// loop began.
func TestScanIgnoresWritesOfItsLoop(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("d55"), b("own")))
		seen := ""
		for kv, err := range tx.Scan(t.Context(), Prefix(b("d"))) {
			require.NoError(t, err)
			seen += string(kv.Key) + " "
			require.NoError(t, tx.Delete(kv.Key))
			require.NoError(t, tx.Put(append(kv.Key, 'x'), b("new")))
			copy(kv.Key, "zzz")
			copy(kv.Value, "zzz")
		}
		require.Equal(t, "d0 d1 d2 d3 d4 d5 d55 d6 d7 d8 d9 ", seen)
		require.Equal(t, "d0x d1x d2x d3x d4x d55x d5x d6x d7x d8x d9x",
			formatScan(tx.Scan(t.Context(), KeysOnly())))
	}, smallPages())
}

// After a break, the scan reads no further page and no longer uses the transaction.
func TestScanReadsNoPageAfterBreak(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		for kv, err := range tx.Scan(t.Context()) {
			require.NoError(t, err)
			if string(kv.Key) == "d2" {
				break
			}
		}
		advanceTime(time.Second)
		require.Equal(t, 1, c.count(ports.VerbScan))
		require.NoError(t, tx.Put(b("a"), b("1")), "the scan does not use the transaction any more")

		for range tx.Scan(t.Context(), Limit(2)) {
			continue
		}
		require.Equal(t, 2, c.count(ports.VerbScan), "a scan with a small limit needs one request")
	}, smallPages())
}

func TestScanEndsWithErrorOfFailedPage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		s := db.SnapshotAt(begin(t, db).StartTS())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n := 0
		var last error
		for _, err := range s.Scan(ctx) {
			if n++; n == 2 {
				c.on(ports.VerbScan, hung)
			}
			last = err
		}
		require.Equal(t, 4, n, "a page, then the error, then nothing")
		require.ErrorIs(t, last, ErrUnavailable)
		require.ErrorIs(t, last, context.DeadlineExceeded)
	}, smallPages())
}

// After the client is closed, the loop yields the rest of its page, and then ErrClosed.
func TestScanFailsAfterClientClose(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		s := db.SnapshotAt(begin(t, db).StartTS())
		var errs []error
		for _, err := range s.Scan(t.Context()) {
			if len(errs) == 0 {
				require.NoError(t, db.Close(t.Context()))
			}
			errs = append(errs, err)
		}
		require.Len(t, errs, 4)
		require.NoError(t, errs[2])
		require.ErrorIs(t, errs[3], ErrClosed)
		require.Equal(t, 1, c.count(ports.VerbScan))
	}, smallPages())
}

// A scan fails with ErrFinished after a rollback, both within a page and between pages.
func TestScanFailsAfterRollback(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		var errs []error
		for _, err := range tx.Scan(t.Context()) {
			errs = append(errs, err)
			require.NoError(t, tx.Rollback(t.Context()))
		}
		require.Len(t, errs, 2)
		require.ErrorIs(t, errs[1], ErrFinished)

		tx = begin(t, db)
		errs = nil
		n := 0
		for _, err := range tx.Scan(t.Context()) {
			errs = append(errs, err)
			if n++; n == 3 { // the page is exhausted, so the next pair needs a request
				require.NoError(t, tx.Rollback(t.Context()))
			}
		}
		require.Len(t, errs, 4)
		require.ErrorIs(t, errs[3], ErrFinished)
	}, smallPages())
}

func TestScanDuringCommitIsConcurrentUse(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("x"), b("1")))
		done := make(chan error, 1)
		var last error
		n := 0
		for _, err := range tx.Scan(t.Context()) {
			last = err
			if n++; n == 3 {
				go func() {
					_, err := tx.Commit(t.Context())
					done <- err
				}()
				synctest.Wait()
			}
		}
		require.ErrorIs(t, last, ErrConcurrentUse)
		require.NoError(t, <-done)
	}, smallPages())
}

// A worker repeatedly reads its first job and deletes it, in one transaction. The keys that it has deleted cost no
// additional requests.
func TestScanSkipsOwnDeletesWithoutExtraRequests(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		const jobs = 100
		var pairs []string
		for i := range jobs {
			pairs = append(pairs, fmt.Sprintf("job%03d=%d", i, i))
		}
		put(t, db, pairs...)
		tx := begin(t, db)
		before := c.count(ports.VerbScan)
		for i := range jobs {
			for kv, err := range tx.Scan(t.Context(), Limit(1)) {
				require.NoError(t, err)
				require.Equal(t, fmt.Sprintf("job%03d", i), string(kv.Key))
				require.NoError(t, tx.Delete(kv.Key))
			}
		}
		require.Equal(t, jobs, c.count(ports.VerbScan)-before)
		require.Empty(t, formatScan(tx.Scan(t.Context())))
	})
}

// drainIterator consumes an iterator, and formats its pairs and error as formatScan does.
func drainIterator(t require.TestingT, it *Iterator) string {
	pairs := formatScan(func(yield func(KV, error) bool) {
		for it.Next() {
			yield(KV{Key: it.Key(), Value: it.Value()}, nil)
		}
		if err := it.Err(); err != nil {
			yield(KV{}, err)
		}
	})
	require.False(t, it.Next())
	require.Nil(t, it.Key())
	require.Nil(t, it.Value())
	require.Equal(t, it.Err(), it.Close())
	return pairs
}

// drawScanOptions generates random scan options, including invalid options.
func drawScanOptions(t *rapid.T) []ScanOption {
	bound := rapid.Custom(func(t *rapid.T) []byte {
		return []byte(rapid.SampledFrom([]string{"", "k", "k1", "k15", "k3", "k5", "l"}).Draw(t, "bound"))
	})
	all := []ScanOption{
		Range(bound.Draw(t, "start"), bound.Draw(t, "end")), Prefix(bound.Draw(t, "prefix")),
		Limit(rapid.IntRange(0, 9).Draw(t, "limit")), Reverse(), KeysOnly(),
	}
	var opts []ScanOption
	for _, o := range all {
		if rapid.Bool().Draw(t, "with option") {
			opts = append(opts, o)
		}
	}
	return opts
}

// An iterator yields the same pairs as a Scan with the same options.
func TestIteratorMatchesScan(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		opts := drawScanOptions(rt)
		deleted := rapid.MapOfN(rapid.IntRange(0, 30), rapid.Bool(), 0, 9).Draw(rt, "own writes")
		var loops, iterators [3]string
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			raw := newCluster(t).open(t, smallPages()).Raw()
			var pairs []string
			for i := range 20 {
				pairs = append(pairs, fmt.Sprintf("k%d=%d", i, i))
				require.NoError(t, raw.Put(t.Context(), b("k%d", i), b("%d", i)))
			}
			put(t, db, pairs...)
			tx := begin(t, db)
			for k, isDeleted := range deleted {
				if isDeleted {
					require.NoError(t, tx.Delete(b("k%d", k)))
				} else {
					require.NoError(t, tx.Put(b("k%d", k), b("own")))
				}
			}
			s := db.SnapshotAt(tx.StartTS())
			loops = [3]string{
				formatScan(tx.Scan(t.Context(), opts...)), formatScan(s.Scan(t.Context(), opts...)),
				formatScan(raw.Scan(t.Context(), opts...)),
			}
			iterators = [3]string{
				drainIterator(t, tx.Iterator(t.Context(), opts...)), drainIterator(t, s.Iterator(t.Context(), opts...)),
				drainIterator(t, raw.Iterator(t.Context(), opts...)),
			}
		}, smallPages())
		require.Equal(rt, loops, iterators)
	})
}

// Iterators can be dropped without Close. The synctest bubble fails if one leaks a goroutine, and Client.Close fails if
// one leaks an operation.
func TestUnclosedIteratorsLeakNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		for i := range 20 {
			it := tx.Iterator(t.Context())
			for range i % 5 {
				require.True(t, it.Next())
			}
		}
		before := c.count(ports.VerbScan)
		advanceTime(time.Minute)
		require.Equal(t, before, c.count(ports.VerbScan), "pages that are not asked for are not read")
		require.NoError(t, tx.Put(b("a"), b("1")), "none of them uses the transaction")
		require.NoError(t, db.Close(t.Context()))
	}, smallPages())
}

func TestIteratorIgnoresLaterWrites(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		it := tx.Iterator(t.Context())
		var kept [][]byte
		for n := 0; it.Next(); n++ {
			kept = append(kept, it.Key(), it.Value())
			require.NoError(t, tx.Delete(it.Key()))
			require.NoError(t, tx.Put(b("d%dx", n), b("new")))
		}
		require.NoError(t, it.Close())
		var texts []string
		for _, k := range kept {
			texts = append(texts, string(k))
		}
		require.Equal(t, "d0 0 d1 1 d2 2 d3 3 d4 4 d5 5 d6 6 d7 7 d8 8 d9 9", strings.Join(texts, " "),
			"keys and values may be kept")
	}, smallPages())
}

func TestIteratorStopsOnCloseRollbackAndCancel(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		var zero Iterator
		require.Empty(t, drainIterator(t, &zero))

		tx := begin(t, db)
		it := tx.Iterator(t.Context())
		require.Nil(t, it.Key())
		require.True(t, it.Next())
		require.NoError(t, it.Close())
		require.Empty(t, drainIterator(t, it), "closed")

		it = tx.Iterator(t.Context())
		require.True(t, it.Next())
		require.NoError(t, tx.Rollback(t.Context()))
		require.False(t, it.Next())
		require.ErrorIs(t, it.Err(), ErrFinished)
		require.ErrorIs(t, tx.Iterator(t.Context()).Err(), ErrFinished)

		ctx, cancel := context.WithCancel(t.Context())
		it = db.SnapshotAt(tx.StartTS()).Iterator(ctx)
		require.True(t, it.Next())
		cancel()
		n := 1
		for it.Next() {
			n++
		}
		require.Equal(t, 3, n, "the page that is there is used up")
		require.ErrorIs(t, it.Err(), context.Canceled)
		require.ErrorIs(t, it.Close(), ErrCancelled)
	}, smallPages())
}
