package embed_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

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
		"scan": func(ctx context.Context, db *app.Client) error { return last(db.SnapshotAt(ts).Scan(ctx)) },
		"reverse scan": func(ctx context.Context, db *app.Client) error {
			return last(db.SnapshotAt(ts).Scan(ctx, app.Reverse()))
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
		"scan":         func(ctx context.Context, db *app.Client) error { return last(db.Raw().Scan(ctx)) },
		"delete range": func(ctx context.Context, db *app.Client) error { return db.Raw().DeleteRange(ctx, k, nil) },
		"compare and swap": func(ctx context.Context, db *app.Client) error {
			_, err := db.Raw(app.Atomic()).PutIfAbsent(ctx, k, k)
			return err
		},
	}
}

// attempts counts the requests that are reported to an observer.
type attempts struct {
	mu     sync.Mutex
	stores map[ports.StoreID]int
}

func (a *attempts) OnAttempt(at ports.Attempt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stores[at.Store]++
}
func (*attempts) OnBackoff(string, time.Duration)     {}
func (*attempts) OnRegionLoad(int, time.Duration)     {}
func (*attempts) OnCommit(string, int, time.Duration) {}

// timesOut runs each call on clients of their own until its context, or the default time of a call, is over. fault is
// what goes wrong for the client "caller" once it has a timestamp.
func timesOut(t *testing.T, wall *sim.Wall, all calls, fault func(w *sim.World), check func(*app.Error, *attempts)) {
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
) (e *app.Error, seen *attempts) {
	seen = &attempts{stores: map[ports.StoreID]int{}}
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
		check := func(e *app.Error, _ *attempts) {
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
	for name, fault := range map[string]func(*sim.World){
		"silent":    func(w *sim.World) { w.SilencePD(ports.Forever) },
		"no leader": func(w *sim.World) { w.RestartPD(ports.Forever) },
	} {
		for _, raw := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				db, wall, err := embed.Open(sim.Config{RawKeys: raw})
				require.NoError(t, err)
				defer db.Close(context.Background())
				check := func(what string) func(*app.Error, *attempts) {
					return func(e *app.Error, seen *attempts) {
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
