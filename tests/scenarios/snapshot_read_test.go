package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Every kind of versioned read returns the value's commit_ts. A leftover lock of a committed transaction is resolved
// first, because a lock has no commit_ts.
func TestValuesComeWithTheirCommitTS(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b")
	c.put("a=1", "b=old")
	first := c.committedAt("a")
	c.put("c=3")
	_, last := c.plantLocks(leftover{primary: "c1", keys: []string{"b"}, value: "new", ttl: 3 * time.Second, commit: true})
	want := []app.Version{
		{Key: []byte("a"), Value: []byte("1"), TS: first}, {Key: []byte("b"), Value: []byte("new"), TS: last},
		{Key: []byte("c"), Value: []byte("3"), TS: c.committedAt("c")},
	}
	var batch, up, down []app.Version
	c.must(func(ctx context.Context) error {
		s, err := c.db.Snapshot(ctx)
		if err != nil {
			return err
		}
		for v, err := range s.ScanVersions(ctx, app.Range(nil, []byte("c1"))) {
			require.NoError(t, err)
			up = append(up, v)
		}
		for v, err := range s.ScanVersions(ctx, app.Reverse(), app.Limit(2), app.KeysOnly(), app.Prefix([]byte("c"))) {
			require.NoError(t, err)
			down = append(down, v)
		}
		_, err = s.GetVersion(ctx, []byte("x"))
		require.ErrorIs(t, err, app.ErrNotFound)
		batch, err = s.BatchGetVersions(ctx, keyList("b", "x", "c", "a", "b"))
		return err
	})
	require.Equal(t, want, batch)
	require.Equal(t, want, up)
	require.Equal(t, []app.Version{{Key: []byte("c1"), TS: last}, {Key: []byte("c"), TS: want[2].TS}}, down)
}

// committedAt returns the commit_ts of a key's newest value.
func (c *cluster) committedAt(key string) ports.Timestamp {
	c.t.Helper()
	var v app.Version
	c.must(func(ctx context.Context) (err error) {
		v, err = c.db.SnapshotAt(ports.MaxTimestamp).GetVersion(ctx, []byte(key))
		return err
	})
	return v.TS
}

// With CacheReads a snapshot requests each key once, and requests a key again only if a read needs a commit_ts that is
// not cached. The caller owns the returned bytes.
func TestCacheReadsRequestsEachKeyOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "b=2")
	c.must(func(ctx context.Context) error {
		plain, err := c.db.Snapshot(ctx)
		if err != nil {
			return err
		}
		s := plain.With(app.CacheReads())
		read := func(s *app.Snapshot, keys ...string) string {
			found, err := s.BatchGet(ctx, keyList(keys...))
			require.NoError(t, err)
			text := formatPairs(found)
			for _, kv := range found {
				kv.Key[0], kv.Value[0] = '!', '!'
			}
			return text
		}
		requests := func() int { return c.seen.count(ports.VerbGet) + c.seen.count(ports.VerbBatchGet) }
		before := requests()
		for range 2 {
			require.Equal(t, "a=1", read(s, "a", "x"))
			require.Equal(t, "a=1 b=2", read(s.With(app.LowPriority()), "a", "b", "x"))
			value, err := s.Get(ctx, []byte("b"))
			require.Equal(t, "2", string(value))
			require.NoError(t, err)
			_, err = s.Get(ctx, []byte("x"))
			require.ErrorIs(t, err, app.ErrNotFound)
		}
		require.Equal(t, 2, requests()-before)
		for range 2 {
			versions, err := s.BatchGetVersions(ctx, keyList("a", "b", "x"))
			require.NoError(t, err)
			require.Len(t, versions, 2)
			require.NotZero(t, versions[0].TS)
		}
		require.Equal(t, 3, requests()-before)
		require.Equal(t, "a=1", read(s.With(app.ReadCommitted()), "a"), "another level has other values")
		require.Equal(t, "a=1", read(plain, "a"))
		require.Equal(t, 5, requests()-before)
		return nil
	})
}

// A snapshot with conflicting options fails its reads before it sends a request.
func TestConflictingSnapshotOptionsAreMisuse(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.must(func(ctx context.Context) error {
		for want, s := range map[string]*app.Snapshot{
			"both CacheReads and ReadCommittedChecked": c.db.SnapshotAt(5, app.ReadCommittedChecked(), app.CacheReads()),
			"both CacheReads and ports.MaxTimestamp":   c.db.SnapshotAt(ports.MaxTimestamp, app.CacheReads()),
		} {
			_, err := s.Get(ctx, []byte("a"))
			require.ErrorIs(t, err, app.ErrMisuse)
			require.ErrorContains(t, err, want)
		}
		return nil
	})
	require.Empty(t, c.seen)
}

// ReadCommitted ignores a lock, even if its transaction has committed. With ReadCommittedChecked, a lock or a newer
// version is a conflict. A plain read resolves the lock of a finished transaction.
func TestReadCommittedIgnoresLocksUnlessChecked(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=old", "b=old")
	before := c.now()
	c.plantLocks(leftover{primary: "a", keys: []string{"b"}, value: "new", ttl: 3 * time.Second, commit: true})
	get := func(ts ports.Timestamp, opts ...app.SnapshotOption) (text string, failure error) {
		c.do(func(ctx context.Context) {
			value, err := c.db.SnapshotAt(ts, opts...).Get(ctx, []byte("b"))
			text, failure = string(value), err
		})
		return text, failure
	}
	now := c.now()
	for _, checked := range []ports.Timestamp{before, now} {
		_, err := get(checked, app.ReadCommittedChecked())
		require.ErrorIs(t, err, app.ErrConflict)
		var e *app.Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, "b", string(e.Key))
	}
	for _, step := range []struct {
		want string
		opts []app.SnapshotOption
	}{{"old", []app.SnapshotOption{app.ReadCommitted()}}, {"new", nil}} {
		text, err := get(now, step.opts...)
		require.NoError(t, err)
		require.Equal(t, step.want, text)
	}
	c.awaitUnlocked(time.Second)
	text, err := get(now, app.ReadCommittedChecked())
	require.NoError(t, err)
	require.Equal(t, "new", text)
	_, err = get(before, app.ReadCommittedChecked())
	var e *app.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, "b", string(e.Key), "TiKV names a version by its stored key")
}

// allFaultsConfig configures all faults, and one region for each of the keys "0", "1" and "2".
var allFaultsConfig = sim.Config{Splits: [][]byte{[]byte("1"), []byte("2")}, Faults: sim.AllFaults}

var regionKeys = [][]byte{[]byte("0"), []byte("1"), []byte("2")}

// callTimeout is the timeout of the tasks' calls. A task retries or skips a call that times out.
const callTimeout = time.Second

// Each transaction writes the same value to three keys. All reads of one snapshot must see the same value: transactions
// are atomic, and the reads share one timestamp.
func TestSnapshotReadsAreConsistent(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(writeAll(w.Context(), db, "0"))
		w.Go("writer", func(ctx context.Context) error {
			for i := range 20 {
				withCallTimeout(ctx, func(ctx context.Context) { _ = writeAll(ctx, db, fmt.Sprint(i)) })
			}
			return nil
		})
		for _, name := range []string{"ada", "bob"} {
			reader := w.Client(name)
			w.Go(name, func(ctx context.Context) error {
				for range 10 {
					withCallTimeout(ctx, func(ctx context.Context) { checkConsistentReads(ctx, w, reader) })
				}
				return nil
			})
		}
	})
}

// checkConsistentReads checks that Get, BatchGet and Scan of one snapshot see the same value. It ignores failed reads.
func checkConsistentReads(ctx context.Context, w *simtest.World, db *tikvx.Client) {
	snapshot, err := db.Snapshot(ctx)
	if err != nil {
		return
	}
	first, err := snapshot.Get(ctx, regionKeys[0])
	if err != nil {
		return
	}
	time.Sleep(10 * time.Millisecond) // let other clients write
	pairs, err := snapshot.BatchGet(ctx, regionKeys)
	if err != nil {
		return
	}
	for kv, err := range snapshot.Scan(ctx) {
		if err != nil {
			return
		}
		pairs = append(pairs, kv)
	}
	require.Len(w, pairs, 2*len(regionKeys))
	for _, kv := range pairs {
		require.Equal(w, string(first), string(kv.Value), "key %s", kv.Key)
	}
}

// Once a commit has returned successfully, every later snapshot, transaction and read at MaxTimestamp of any client
// sees it.
func TestAcknowledgedCommitsAreVisibleToAllClients(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(writeAll(w.Context(), db, "000"))
		confirmed := "000"
		w.Go("writer", func(ctx context.Context) error {
			for i := range 30 {
				value := fmt.Sprintf("%03d", i+1)
				withCallTimeout(ctx, func(ctx context.Context) {
					if writeAll(ctx, db, value) == nil {
						confirmed = value
					}
				})
			}
			return nil
		})
		reader := w.Client("reader")
		w.Go("reader", func(ctx context.Context) error {
			for i := range 30 {
				before, seen := confirmed, ""
				var err error
				withCallTimeout(ctx, func(ctx context.Context) {
					seen, err = readLatest(ctx, reader, i%3, regionKeys[i%len(regionKeys)])
				})
				if err == nil {
					require.GreaterOrEqual(w, seen, before)
				}
			}
			return nil
		})
	})
}

// readLatest reads a key through View, through Update or at MaxTimestamp, for way 0, 1 or 2.
func readLatest(ctx context.Context, db *tikvx.Client, way int, key []byte) (string, error) {
	var v []byte
	var err error
	switch way {
	case 0:
		err = db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
			v, err = s.Get(ctx, key)
			return err
		})
	case 1:
		err = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			v, err = tx.Get(ctx, key)
			return err
		})
	default:
		v, err = db.SnapshotAt(tikvx.MaxTimestamp).Get(ctx, key)
	}
	return string(v), err
}

// A snapshot below the GC safe point fails instead of returning incomplete data.
func TestOldSnapshotsFail(t *testing.T) {
	t.Parallel()
	simtest.Run(t, sim.Config{GCLife: 10 * time.Minute}, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(writeAll(w.Context(), db, "old"))
		snapshot, err := db.Snapshot(w.Context())
		w.NoErr(err)
		w.NoErr(writeAll(w.Context(), db, "new"))
		v, err := snapshot.Get(w.Context(), regionKeys[0])
		w.NoErr(err)
		require.Equal(w, "old", string(v))
		time.Sleep(time.Hour)
		_, err = snapshot.Get(w.Context(), regionKeys[0])
		require.ErrorIs(w, err, tikvx.ErrTooOld)
	})
}

func writeAll(ctx context.Context, db *tikvx.Client, value string) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for _, key := range regionKeys {
			if err := tx.Put(key, []byte(value)); err != nil {
				return err
			}
		}
		return nil
	})
}

// withCallTimeout calls f with a context that expires after callTimeout.
func withCallTimeout(ctx context.Context, f func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f(ctx)
}

func TestCacheReadsDoesNotCacheScans(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "a", "1"))
		s, err := db.Snapshot(ctx, app.CacheReads())
		require.NoError(t, err)
		n := 0
		for v, err := range s.ScanVersions(ctx) {
			require.NoError(t, err)
			require.NotZero(t, v.TS)
			n++
		}
		require.Equal(t, 1, n)
		for _, store := range w.Stores() {
			w.Crash(store.ID)
		}
		short, cancel := embed.Context(w, time.Second)
		defer cancel()
		_, err = s.Get(short, []byte("a"))
		require.ErrorIs(t, err, app.ErrUnavailable)
	})
}

// After any sequence of reads and concurrent writes, a snapshot with CacheReads returns the same results as a snapshot
// without it. A snapshot at MaxTimestamp cannot guarantee that, and rejects the option.
func TestCachedReadsEqualUncachedReads(t *testing.T) {
	t.Parallel()
	verbs := []string{"write", "get", "batch-get", "keys", "scan", "newest"}
	rapid.Check(t, func(t *rapid.T) {
		runTask(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
			require.NoError(t, put(ctx, db, "a", "first"))
			plain, err := db.Snapshot(ctx)
			require.NoError(t, err)
			cached := plain.With(app.CacheReads())
			newest := db.SnapshotAt(ports.MaxTimestamp)
			cachedNewest := newest.With(app.CacheReads())
			for i := range rapid.IntRange(1, 8).Draw(t, "steps") {
				k := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key")
				switch rapid.SampledFrom(verbs).Draw(t, "verb") {
				case "write":
					require.NoError(t, put(ctx, db, k, fmt.Sprint(i)))
				case "get":
					require.Equal(t, textAt(ctx, plain, k), textAt(ctx, cached, k))
				case "batch-get":
					want, err := plain.BatchGet(ctx, keyList("a", k))
					require.NoError(t, err)
					got, err := cached.BatchGet(ctx, keyList("a", k))
					require.NoError(t, err)
					require.Equal(t, want, got)
				case "keys":
					require.Equal(t, scannedText(ctx, plain, app.KeysOnly()), scannedText(ctx, cached, app.KeysOnly()))
				case "scan":
					require.Equal(t, scannedText(ctx, plain), scannedText(ctx, cached))
				case "newest":
					if _, err := cachedNewest.Get(ctx, []byte(k)); !errors.Is(err, app.ErrMisuse) {
						require.Equal(t, textAt(ctx, newest, k), textAt(ctx, cachedNewest, k))
					}
				}
			}
		})
	})
}

// scannedText returns the pairs of a scan, and its error, as text.
func scannedText(ctx context.Context, s *app.Snapshot, opts ...app.ScanOption) []string {
	var list []string
	for kv, err := range s.Scan(ctx, opts...) {
		list = append(list, fmt.Sprintf("%s=%s %v", kv.Key, kv.Value, err))
	}
	return list
}

// reader is the read interface that snapshots and raw views share.
type reader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error)
	Scan(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error]
}

// Applications keep returned pairs without copying them, and may modify them. Later reads reuse the client's buffers,
// but must neither change the returned pairs nor see the modifications. The simulator overwrites the memory of each
// reply after use.
func TestReturnedPairsBelongToTheCaller(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 40 {
		keys = append(keys, fmt.Appendf(nil, "key %02d", i))
	}
	for name, write := range map[string]func(w *simtest.World, db *app.Client, pairs []app.KV) reader{
		"transactional": func(w *simtest.World, db *app.Client, pairs []app.KV) reader {
			w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *app.Txn) error {
				for _, kv := range pairs {
					if err := tx.Put(kv.Key, kv.Value); err != nil {
						return err
					}
				}
				return nil
			}))
			s, err := db.Snapshot(w.Context())
			w.NoErr(err)
			return s
		},
		"raw": func(w *simtest.World, db *app.Client, pairs []app.KV) reader {
			w.NoErr(db.Raw().BatchPut(w.Context(), pairs))
			return db.Raw()
		},
	} {
		r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
			knobs := sm.DefaultKnobs()
			knobs.ScanPage = 3
			db := w.Client(name, app.WithKnobs(knobs))
			w.Do(func(s *sim.World) {
				require.True(t, s.Split([]byte("key 17")))
			})
			var pairs []app.KV
			for i, k := range keys {
				pairs = append(pairs, app.KV{Key: k, Value: fmt.Appendf(nil, "value %d", i)})
			}
			view := write(w, db, pairs)
			for call, read := range readsOf(w, view, keys) {
				changed, kept := read(), read()
				require.Len(t, changed, len(keys), call)
				for i := range changed {
					changed[i].Value = append(changed[i].Value[:0], "changed, and longer than it was"...)
				}
				for range 3 {
					require.Equal(t, pairs, read(), "%s %s", name, call)
					require.Equal(t, pairs, kept, "%s %s", name, call)
				}
			}
		})
		require.Empty(t, r.Failures)
	}
}

// readsOf returns one function for each way to read all keys.
func readsOf(w *simtest.World, view reader, keys [][]byte) map[string]func() []app.KV {
	return map[string]func() []app.KV{
		"scan": func() (all []app.KV) {
			for kv, err := range view.Scan(w.Context()) {
				w.NoErr(err)
				all = append(all, kv)
			}
			return all
		},
		"batch get": func() []app.KV {
			pairs, err := view.BatchGet(w.Context(), keys)
			w.NoErr(err)
			return pairs
		},
		"get": func() (all []app.KV) {
			for _, k := range keys {
				value, err := view.Get(w.Context(), k)
				w.NoErr(err)
				all = append(all, app.KV{Key: k, Value: value})
			}
			return all
		},
	}
}
