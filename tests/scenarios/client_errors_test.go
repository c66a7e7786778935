package scenarios_test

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

// setTextError replaces a reply with the error that TiKV returns for that command when it has only a message.
func setTextError(r ports.Reply, text string) {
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

// rejectedClient returns a client whose requests of the given command types fail with the message text. Without command
// types, all its requests fail.
func rejectedClient(t *testing.T, wall *sim.Wall, text string, verbs ...ports.Verb) *app.Client {
	name := fmt.Sprint("refused", verbs)
	wall.Do(func(w *sim.World) {
		intercept(w, name, ports.VerbNone, func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) {
				if r.Region() == nil && (len(verbs) == 0 || slices.Contains(verbs, r.Verb())) {
					setTextError(r, text)
				}
			})
		})
	})
	db, err := embed.Client(wall, name)
	require.NoError(t, err)
	return db
}

const (
	storeErrorText    = "Error(Txn(Error(Mvcc(Error(Sad { start_ts: TimeStamp(5), key: [107, 101, 121] })))))"
	redactedErrorText = "Error(Txn(Error(Mvcc(Error(Sad { start_ts: TimeStamp(5), key: [?] })))))"
)

func TestRejectionHasTheStoreMessageWithoutTheKey(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, db *app.Client, all calls) {
		for name, call := range all {
			err := call(t.Context(), db)
			require.ErrorIs(t, err, app.ErrRejected, name)
			require.ErrorContains(t, err, ": rejected: "+redactedErrorText)
			var e *app.Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, redactedErrorText, e.Detail)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		raw, wall, err := embed.Open(sim.Config{RawKeys: true})
		require.NoError(t, err)
		defer raw.Close(context.Background())
		db := rejectedClient(t, wall, storeErrorText)
		defer db.Close(context.Background())
		check(t, db, rawCalls())
	})
	synctest.Test(t, func(t *testing.T) {
		holder, wall, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer holder.Close(context.Background())
		ts, err := holder.Timestamp(t.Context())
		require.NoError(t, err)
		db := rejectedClient(t, wall, storeErrorText)
		defer db.Close(context.Background())
		check(t, db, writeCalls())
		check(t, db, snapshotCalls(ts))

		commitRejected := rejectedClient(t, wall, storeErrorText, ports.VerbCommit)
		defer commitRejected.Close(context.Background())
		check(t, commitRejected, writeCalls())

		// A lock blocks the calls, and the store rejects CheckTxnStatus for the lock's transaction.
		wall.Do(func(w *sim.World) {
			require.NoError(t, w.Script("lose-request client=client verb=Commit times=1000000"))
		})
		go writeCalls()["update"](t.Context(), holder)
		time.Sleep(time.Second)
		statusRejected := rejectedClient(t, wall, storeErrorText, ports.VerbCheckTxnStatus)
		defer statusRejected.Close(context.Background())
		check(t, statusRejected, writeCalls())
		for name := range snapshotCalls(0) {
			// Use a new timestamp: after CheckTxnStatus for a read timestamp, the store lets reads at that timestamp bypass the
			// lock.
			ts, err := holder.Timestamp(t.Context())
			require.NoError(t, err)
			check(t, statusRejected, calls{name: snapshotCalls(ts)[name]})
		}
	})
}

// A write that exceeds TiKV's Raft entry limit fails with ErrTooLarge, which includes the size.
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

// If the API version or key mode does not match, the error names both the cluster's setting and the request's setting.
func TestAPIMismatchErrorsNameClusterAndRequest(t *testing.T) {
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
			"the cluster has API version V2, where transactional keys must be in a keyspace",
		},
		{
			true, "Key mode mismatched with the request mode, cmd: raw_get, storage: V2, key: 6B",
			"the cluster has API version V2, where raw keys must be in a keyspace",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			first, wall, err := embed.Open(sim.Config{RawKeys: tt.raw})
			require.NoError(t, err)
			defer first.Close(context.Background())
			db := rejectedClient(t, wall, tt.text)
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

// A key within the client's limit but beyond TiKV's fails with ErrTooLarge, which includes TiKV's size and limit.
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

// writeCalls returns calls that write the key "k", and so must wait for a lock on it.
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

// snapshotCalls returns calls that read the key "k" at a timestamp.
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

// checkTimeouts runs each call on a new client until its deadline or the default timeout passes, and checks the error.
// The client is named "caller". checkTimeouts calls fault after the client has fetched a timestamp.
func checkTimeouts(
	t *testing.T, wall *sim.Wall, all calls, fault func(w *sim.World), check func(*app.Error, *attemptsByStore),
) {
	for name, call := range all {
		for _, timeout := range []time.Duration{200 * time.Millisecond, 4 * time.Second, 0} {
			e, seen := runUntilTimeout(t, wall, call, fault, timeout)
			t.Log(name, timeout, e)
			check(e, seen)
			require.Zero(t, seen.stores[0], "only requests to stores are attempts")
		}
	}
}

func runUntilTimeout(
	t *testing.T, wall *sim.Wall, call func(context.Context, *app.Client) error, fault func(w *sim.World),
	timeout time.Duration,
) (e *app.Error, seen *attemptsByStore) {
	seen = &attemptsByStore{stores: map[ports.StoreID]int{}}
	// The seed fixes the backoffs. With other seeds, the deadline can pass while a blocked call queries PD, and the error
	// then names PD too.
	db, err := embed.Client(wall, "caller", app.WithObserver(seen), app.WithSeed(1))
	require.NoError(t, err)
	defer db.Close(context.Background())
	defer wall.Do(func(w *sim.World) { w.ResumePD() })
	_, err = db.Timestamp(t.Context())
	require.NoError(t, err)
	wall.Do(fault)
	ctx, cancel := context.WithCancel(t.Context())
	if timeout > 0 {
		ctx, cancel = context.WithTimeout(t.Context(), timeout)
	}
	defer cancel()
	err = call(ctx, db)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorAs(t, err, &e)
	return e, seen
}

// A call that times out on another transaction's lock names that transaction and its age.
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
		checkTimeouts(t, wall, writeCalls(), func(*sim.World) {}, check)
		// Readers bypass the lock if they can check its transaction's status, so the status checks are dropped.
		script("lose-request client=caller verb=CheckTxnStatus times=1000000")
		checkTimeouts(t, wall, snapshotCalls(ts), func(*sim.World) {}, check)
	})
}

// A call that times out because PD is unresponsive or has no leader names what it requested from PD, and counts no
// attempts.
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
					checkTimeouts(t, wall, rawCalls(), fault, check("the region of a key"))
					return
				}
				checkTimeouts(t, wall, writeCalls(), fault, check("a timestamp"))
				checkTimeouts(t, wall, snapshotCalls(1), fault, check("the region of a key"))
			})
		}
	}
}

func TestRejectedFlushNamesTheFullDisk(t *testing.T) {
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

// panickingContext panics when it is asked for its error after an instant.
type panickingContext struct {
	context.Context
	world *sim.World
	after ports.Instant
}

// Err implements [context.Context].
func (c panickingContext) Err() error {
	if c.world.Now() > c.after {
		panic("context")
	}
	return c.Context.Err()
}

// A panic in a call that has already waited reaches the calling task. The client remains usable and can be closed.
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
			_, _ = db.SnapshotAt(ports.MaxTimestamp).Get(panickingContext{ctx, w, w.Now()}, []byte("k"))
		})
		require.NoError(t, put(ctx, db, "k", "v"))
		require.NoError(t, db.Close(ctx))
	})
	require.NotPanics(t, func() { w.Run(w.Now().Add(time.Hour), task.Done) })
	require.True(t, task.Done())
}
