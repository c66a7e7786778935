package client_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// refuse makes a reply the error that TiKV answers its request with when it has no more than a text.
func refuse(r ports.Reply, text string) {
	err := &ports.KeyError{Kind: ports.KeyAbort, Text: text}
	raw := []ports.Pair{{Err: &ports.KeyError{Kind: ports.KeyErrorOther, Text: text}}}
	switch r := r.(type) {
	case *ports.GetReply:
		*r = ports.GetReply{Err: err}
	case *ports.BatchGetReply:
		*r = ports.BatchGetReply{Err: err}
	case *ports.ScanReply:
		*r = ports.ScanReply{Err: err}
	case *ports.CommitReply:
		*r = ports.CommitReply{Err: err}
	case *ports.CheckTxnStatusReply:
		*r = ports.CheckTxnStatusReply{Err: err}
	case *ports.PrewriteReply:
		*r = ports.PrewriteReply{Errors: []ports.KeyError{*err}}
	case *ports.RawGetReply:
		*r = ports.RawGetReply{Text: text}
	case *ports.RawBatchGetReply:
		*r = ports.RawBatchGetReply{Pairs: raw}
	case *ports.RawScanReply:
		*r = ports.RawScanReply{Pairs: raw}
	case *ports.RawWriteReply:
		*r = ports.RawWriteReply{Of: r.Of, Text: text}
	case *ports.RawCompareAndSwapReply:
		*r = ports.RawCompareAndSwapReply{Text: text}
	}
}

// refusedBy returns a client whose requests of some verbs are refused by every store with a text, or all requests when
// no verb is given.
func refusedBy(t *testing.T, wall *sim.Wall, text string, verbs ...ports.Verb) *app.Client {
	name := fmt.Sprint("refused", verbs)
	wall.Do(func(w *sim.World) {
		intercept(w, name, ports.VerbNone, func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) {
				if r.Region() == nil && (len(verbs) == 0 || slices.Contains(verbs, r.Verb())) {
					refuse(r, text)
				}
			})
		})
	})
	db, err := embed.Client(wall, name)
	require.NoError(t, err)
	return db
}

const (
	sad      = "Error(Txn(Error(Mvcc(Error(Sad { start_ts: TimeStamp(5), key: [107, 101, 121] })))))"
	redacted = "Error(Txn(Error(Mvcc(Error(Sad { start_ts: TimeStamp(5), key: [?] })))))"
)

// Whatever call a store refuses, the error has the store's text, without the key in it.
func TestRefusalsHaveTheStoresText(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, db *app.Client, all calls) {
		for name, call := range all {
			err := call(t.Context(), db)
			require.ErrorIs(t, err, app.ErrRejected, name)
			require.ErrorContains(t, err, ": rejected: "+redacted)
			var e *app.Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, redacted, e.Detail)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		raw, wall, err := embed.Open(sim.Config{RawKeys: true})
		require.NoError(t, err)
		defer raw.Close(context.Background())
		db := refusedBy(t, wall, sad)
		defer db.Close(context.Background())
		check(t, db, rawCalls())
	})
	synctest.Test(t, func(t *testing.T) {
		holder, wall, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer holder.Close(context.Background())
		ts, err := holder.Timestamp(t.Context())
		require.NoError(t, err)
		db := refusedBy(t, wall, sad)
		defer db.Close(context.Background())
		check(t, db, writeCalls())
		check(t, db, snapshotCalls(ts))

		undecided := refusedBy(t, wall, sad, ports.VerbCommit)
		defer undecided.Close(context.Background())
		check(t, undecided, writeCalls())

		// A lock is in the way, and the store refuses to tell what became of its transaction.
		wall.Do(func(w *sim.World) {
			require.NoError(t, w.Script("lose-request client=client verb=Commit times=1000000"))
		})
		go writeCalls()["update"](t.Context(), holder)
		time.Sleep(time.Second)
		puzzled := refusedBy(t, wall, sad, ports.VerbCheckTxnStatus)
		defer puzzled.Close(context.Background())
		check(t, puzzled, writeCalls())
		for name := range snapshotCalls(0) {
			// The store itself passes the lock for a timestamp that it has been asked about.
			ts, err := holder.Timestamp(t.Context())
			require.NoError(t, err)
			check(t, puzzled, calls{name: snapshotCalls(ts)[name]})
		}
	})
}

// A write that is too large for TiKV's log is ErrTooLarge with its size.
func TestLargeEntriesAreTooLarge(t *testing.T) {
	t.Parallel()
	k, v := []byte("k"), make([]byte, 2000)
	for raw, all := range map[bool]calls{
		false: {"update": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(k, v) })
		}},
		true: {
			"put": func(ctx context.Context, db *app.Client) error { return db.Raw().Put(ctx, k, v) },
			"batch put": func(ctx context.Context, db *app.Client) error {
				return db.Raw().BatchPut(ctx, []app.KV{{Key: k, Value: v}})
			},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			db, _, err := embed.Open(sim.Config{RaftEntryMaxSize: 1000, RawKeys: raw})
			require.NoError(t, err)
			defer db.Close(context.Background())
			for name, call := range all {
				err := call(t.Context(), db)
				require.ErrorIs(t, err, app.ErrTooLarge, name)
				require.ErrorContains(t, err, "too large (request): more than TiKV's raftstore.raft-entry-max-size: ")
				var e *app.Error
				require.ErrorAs(t, err, &e)
				require.InDelta(t, 2000, e.Size, 10)
				require.Contains(t, e.Detail, "raft entry is too large, region ")
				require.False(t, app.Retryable(err))
				require.NotEqual(t, app.Unknown, app.OutcomeOf(err))
			}
		})
	}
}

// The error of a client for another API version, or for keys of the other mode, names both sides.
func TestMismatchesNameBothSides(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		raw        bool
		text, want string
	}{
		{
			false, "Error(ApiVersionNotMatched { cmd: prewrite, storage_api_version: V2, req_api_version: V1 })",
			"the cluster has API version V2, the request is of version V1; open the client with WithKeyspace",
		},
		{
			true, "Api version in request does not match with TiKV storage, cmd: raw_get, storage: V1ttl, request: V1",
			"the cluster has API version V1ttl, the request is of version V1",
		},
		{
			false, `Error(InvalidKeyMode { cmd: prewrite, storage_api_version: V2, key: "6B" })`,
			"the request is for transactional keys, and its key is none in a cluster of API version V2",
		},
		{
			true, "Key mode mismatched with the request mode, cmd: raw_get, storage: V2, key: 6B",
			"the request is for raw keys, and its key is none in a cluster of API version V2",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			first, wall, err := embed.Open(sim.Config{RawKeys: tt.raw})
			require.NoError(t, err)
			defer first.Close(context.Background())
			db := refusedBy(t, wall, tt.text)
			defer db.Close(context.Background())
			all := writeCalls()
			if tt.raw {
				all = rawCalls()
			}
			for name, call := range all {
				err := call(t.Context(), db)
				require.ErrorIs(t, err, app.ErrRejected, name)
				require.ErrorContains(t, err, ": rejected: "+tt.want)
			}
		})
	}
}

// A key that this client's limit allows, and TiKV's does not, is ErrTooLarge with TiKV's numbers.
func TestLongKeysAreTooLarge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, _, err := embed.Open(sim.Config{}, app.WithLimits(app.Limits{Key: 65535}))
		require.NoError(t, err)
		defer db.Close(context.Background())
		err = db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error {
			return tx.Put(make([]byte, 8200), []byte("v"))
		})
		require.EqualError(t, err, "tikvx: update: too large (key): in TiKV's encoding: 9234 bytes, limit 8192")
		var e *app.Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, []int{9234, 8192}, []int{e.Size, e.Limit})
		require.Equal(t, app.Aborted, e.Outcome)
	})
}

type calls map[string]func(context.Context, *app.Client) error

// writeCalls has the calls that a transaction's lock on the key k keeps waiting.
func writeCalls() calls {
	return calls{
		"update": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
		},
		"commit": func(ctx context.Context, db *app.Client) error {
			tx, err := db.Begin(ctx)
			if err != nil {
				return err
			}
			if err := tx.Put([]byte("k"), []byte("v")); err != nil {
				return err
			}
			_, err = tx.Commit(ctx)
			return err
		},
	}
}

// snapshotCalls has the calls that read the key k at a timestamp.
func snapshotCalls(ts ports.Timestamp) calls {
	return calls{
		"get": func(ctx context.Context, db *app.Client) error {
			_, err := db.SnapshotAt(ts).Get(ctx, []byte("k"))
			return err
		},
		"batch get": func(ctx context.Context, db *app.Client) error {
			_, err := db.SnapshotAt(ts).BatchGet(ctx, [][]byte{[]byte("k"), []byte("l")})
			return err
		},
		"scan": func(ctx context.Context, db *app.Client) error { return loopError(db.SnapshotAt(ts).Scan(ctx)) },
		"reverse scan": func(ctx context.Context, db *app.Client) error {
			return loopError(db.SnapshotAt(ts).Scan(ctx, app.Reverse()))
		},
	}
}

func rawCalls() calls {
	k := []byte("k")
	return calls{
		"get": func(ctx context.Context, db *app.Client) error {
			_, err := db.Raw().Get(ctx, k)
			return err
		},
		"put": func(ctx context.Context, db *app.Client) error { return db.Raw().Put(ctx, k, k) },
		"batch get": func(ctx context.Context, db *app.Client) error {
			_, err := db.Raw().BatchGet(ctx, [][]byte{k, []byte("l")})
			return err
		},
		"batch put": func(ctx context.Context, db *app.Client) error {
			return db.Raw().BatchPut(ctx, []app.KV{{Key: k, Value: k}, {Key: []byte("l"), Value: k}})
		},
		"scan":         func(ctx context.Context, db *app.Client) error { return loopError(db.Raw().Scan(ctx)) },
		"delete range": func(ctx context.Context, db *app.Client) error { return db.Raw().DeleteRange(ctx, k, nil) },
		"compare and swap": func(ctx context.Context, db *app.Client) error {
			_, err := db.Raw(app.Atomic()).PutIfAbsent(ctx, k, k)
			return err
		},
	}
}

// attemptsByStore counts the requests that are reported to an observer.
type attemptsByStore struct {
	mu     sync.Mutex
	stores map[ports.StoreID]int
}

func (a *attemptsByStore) OnAttempt(at ports.Attempt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stores[at.Store]++
}

func (*attemptsByStore) OnBackoff(string, time.Duration) {}

func (*attemptsByStore) OnRegionLoad(int, time.Duration) {}

func (*attemptsByStore) OnCommit(string, int, time.Duration) {}

// timesOut runs each call on clients of their own until its context, or the default time of a call, is over. fault is
// what goes wrong for the client "caller" once it has a timestamp.
func timesOut(
	t *testing.T, wall *sim.Wall, all calls, fault func(w *sim.World), check func(*app.Error, *attemptsByStore),
) {
	for name, call := range all {
		for _, patience := range []time.Duration{200 * time.Millisecond, 4 * time.Second, 0} {
			e, seen := timeOut(t, wall, call, fault, patience)
			t.Log(name, patience, e)
			check(e, seen)
			require.Zero(t, seen.stores[0], "only requests to stores are attempts")
		}
	}
}

func timeOut(
	t *testing.T, wall *sim.Wall, call func(context.Context, *app.Client) error, fault func(w *sim.World),
	patience time.Duration,
) (e *app.Error, seen *attemptsByStore) {
	seen = &attemptsByStore{stores: map[ports.StoreID]int{}}
	// With other pauses, a deadline can pass while a call behind a lock asks PD, and the error names PD, too.
	db, err := embed.Client(wall, "caller", app.WithObserver(seen), app.WithSeed(1))
	require.NoError(t, err)
	defer db.Close(context.Background())
	defer wall.Do(func(w *sim.World) { w.ResumePD() })
	_, err = db.Timestamp(t.Context())
	require.NoError(t, err)
	wall.Do(fault)
	ctx, cancel := context.WithCancel(t.Context())
	if patience > 0 {
		ctx, cancel = context.WithTimeout(t.Context(), patience)
	}
	defer cancel()
	err = call(ctx, db)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorAs(t, err, &e)
	return e, seen
}

// A call that times out behind the lock of another transaction names that transaction and its age.
func TestTimeoutNamesTheLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		holder, wall, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer holder.Close(context.Background())
		script := func(line string) {
			wall.Do(func(w *sim.World) { require.NoError(t, w.Script(line)) })
		}
		script("lose-request client=client verb=Commit times=1000000")
		tx, err := holder.Begin(t.Context())
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		go tx.Commit(ctx)
		time.Sleep(time.Second)
		ts, err := holder.Timestamp(t.Context())
		require.NoError(t, err)

		began := time.Now().Add(-time.Second)
		check := func(e *app.Error, _ *attemptsByStore) {
			require.Equal(t, tx.StartTS(), e.Awaited.Holder)
			require.Greater(t, e.Awaited.Age, 900*time.Millisecond)
			require.LessOrEqual(t, e.Awaited.Age, time.Since(began)+10*time.Millisecond)
			require.Empty(t, e.Awaited.PD)
			for _, a := range e.Last {
				require.NotZero(t, a.Store)
			}
		}
		timesOut(t, wall, writeCalls(), func(*sim.World) {}, check)
		// Readers pass the lock, unless they cannot find out about its transaction.
		script("lose-request client=caller verb=CheckTxnStatus times=1000000")
		timesOut(t, wall, snapshotCalls(ts), func(*sim.World) {}, check)
	})
}

// A call that times out because PD is silent, or refuses, says what it wanted from PD, and counts no attempts.
func TestTimeoutNamesPD(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*sim.World){
		"silent":    func(w *sim.World) { w.SilencePD(ports.Forever) },
		"no leader": func(w *sim.World) { w.RestartPD(ports.Forever) },
	} {
		for _, raw := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				db, wall, err := embed.Open(sim.Config{RawKeys: raw})
				require.NoError(t, err)
				defer db.Close(context.Background())
				check := func(what string) func(*app.Error, *attemptsByStore) {
					return func(e *app.Error, seen *attemptsByStore) {
						require.Equal(t, app.Awaited{PD: what}, e.Awaited)
						require.ErrorContains(t, e, "; waited for "+what+" from PD")
						if name == "no leader" {
							require.ErrorContains(t, e, "from PD: connection refused or broken")
						}
						require.Zero(t, e.Attempts)
						require.Empty(t, e.Last)
						require.Empty(t, seen.stores)
					}
				}
				if raw {
					timesOut(t, wall, rawCalls(), fault, check("the region of a key"))
					return
				}
				timesOut(t, wall, writeCalls(), fault, check("a timestamp"))
				timesOut(t, wall, snapshotCalls(1), fault, check("the region of a key"))
			})
		}
	}
}

func TestRefusedFlushNamesTheFullDisk(t *testing.T) {
	t.Parallel()
	for _, flush := range []bool{true, false} {
		for _, limit := range []time.Duration{0, 5 * time.Second} {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				fillDisks(w)
				ctx := w.Context()
				if limit > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, limit)
					defer cancel()
				}
				err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
					if flush {
						w.NoErr(tx.Put(b("k"), b("v")))
						return tx.Flush(ctx)
					}
					for i := 0; err == nil; i++ {
						err = tx.Put(loadedKey(i), b("v"))
					}
					return err
				}, tikvx.Pipelined(), tikvx.BufferSize(1024))
				require.ErrorIs(w, err, tikvx.ErrUnavailable)
				require.ErrorContains(w, err, "disk full")
			})
		}
	}
}

// brokenContext panics when it is asked for its error after an instant.
type brokenContext struct {
	context.Context
	world *sim.World
	after ports.Instant
}

// Err implements [context.Context].
func (c brokenContext) Err() error {
	if c.world.Now() > c.after {
		panic("context")
	}
	return c.Context.Err()
}

// A panic in a call that has waited reaches the task that has made the call. The client goes on, and can be closed.
func TestPanicAfterWaitingReachesTheCaller(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	task := w.Go("client", func(*sim.Task) {
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		db, _, err := embed.Tasks(w, "client", 1)
		require.NoError(t, err)
		require.PanicsWithValue(t, "context", func() {
			_, _ = db.SnapshotAt(ports.MaxTimestamp).Get(brokenContext{ctx, w, w.Now()}, []byte("k"))
		})
		require.NoError(t, put(ctx, db, "k", "v"))
		require.NoError(t, db.Close(ctx))
	})
	require.NotPanics(t, func() { w.Run(w.Now().Add(time.Hour), task.Done) })
	require.True(t, task.Done())
}
