package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestHeartbeatsContinueAfterAnUndeterminedResult(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"undetermined write result", "stale command"} {
		for name, opt := range map[string]app.TxnOption{"pipelined": app.Pipelined(), "pessimistic": app.Pessimistic()} {
			t.Run(name+" "+text, func(t *testing.T) {
				runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
					heartbeats := 0
					w.Intercept(ports.VerbTxnHeartBeat, func(x *sim.Exchange) {
						if heartbeats++; heartbeats == 1 { // the heartbeat is applied, but the store cannot confirm its Raft proposal
							x.OnReply(func(ports.Reply) {
								x.Answer(&ports.TxnHeartBeatReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: text}})
							})
						}
					})
					tx, err := db.Begin(ctx, opt)
					require.NoError(t, err)
					if name == "pessimistic" {
						require.NoError(t, lock(ctx, tx, "a"))
					}
					require.NoError(t, tx.Put([]byte("a"), []byte("1")))
					if name == "pipelined" {
						require.NoError(t, tx.Flush(ctx))
					}
					task.Sleep(time.Minute)
					require.Greater(t, heartbeats, 4)
					require.NoError(t, errorOf(tx.Commit(ctx)))
				})
			})
		}
	}
}

// A pipelined transaction keeps broadcasting a newer min_commit_ts, even if it rewrites its primary key repeatedly.
// Otherwise its locks would hold back stale reads and change feeds.
func TestPipelinedTransactionAdvancesMinCommitTS(t *testing.T) {
	t.Parallel()
	for _, again := range []string{"first key", "other key"} {
		t.Run(again, func(t *testing.T) {
			runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				var minCommitTS ports.Timestamp
				w.Intercept(ports.VerbBroadcastTxnStatus, func(x *sim.Exchange) {
					minCommitTS = max(minCommitTS, x.Request.(*ports.BroadcastTxnStatusRequest).Statuses[0].MinCommitTS)
				})
				tx, err := db.Begin(ctx, app.Pipelined())
				require.NoError(t, err)
				require.NoError(t, errors.Join(tx.Put([]byte("first key"), []byte("0")), tx.Flush(ctx)))
				for i := range 60 {
					require.NoError(t, errors.Join(tx.Put([]byte(again), fmt.Append(nil, i)), tx.Flush(ctx)))
					task.Sleep(5 * time.Second)
				}
				behind := time.Duration(w.Allocated().Physical()-minCommitTS.Physical()) * time.Millisecond
				require.Less(t, behind, 20*time.Second)
				require.NoError(t, errorOf(tx.Commit(ctx)))
			})
		})
	}
}

// withKeyspaceTxn runs a test with a transaction that has written one key in a keyspace.
func withKeyspaceTxn(t *testing.T, opt app.TxnOption, test func(context.Context, *app.Txn, *sim.Task, *sim.World)) {
	cfg := sim.Config{Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		tx, err := db.Begin(ctx, opt)
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		test(ctx, tx, task, w)
	}, app.FastCommits(), app.WithKeyspace("app"))
}

// A store error says nothing about the lock, so heartbeats must continue.
func TestHeartbeatsContinueAfterAStoreError(t *testing.T) {
	t.Parallel()
	refusal := &ports.TxnHeartBeatReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: "Error(Kv(Error(Timeout(5s))))"}}
	for pipelined, opt := range map[bool]app.TxnOption{false: app.Pessimistic(), true: app.Pipelined()} {
		withKeyspaceTxn(t, opt, func(ctx context.Context, tx *app.Txn, task *sim.Task, w *sim.World) {
			heartbeats := answerNth(w, 1, refusal)
			if pipelined {
				require.NoError(t, tx.Flush(ctx))
			} else {
				require.NoError(t, lock(ctx, tx, "k"))
			}
			task.Sleep(30 * time.Second)
			require.Greater(t, *heartbeats, 1)
			_, err := tx.Commit(ctx)
			require.NoError(t, err)
		})
	}
}

// Once heartbeats have stopped because the transaction is too old, each call fails with ErrTxnTooOld.
func TestExpiredLocksAreReported(t *testing.T) {
	t.Parallel()
	withKeyspaceTxn(t, app.Pessimistic(), func(ctx context.Context, tx *app.Txn, task *sim.Task, _ *sim.World) {
		require.NoError(t, lock(ctx, tx, "k"))
		task.Sleep(61 * time.Minute)
		for call, err := range errorsOfEveryCall(ctx, tx) {
			require.ErrorIs(t, err, app.ErrTxnTooOld, call)
		}
	})
}

// crashScenarios lists what a client can be doing with "a" and "z" when it crashes. Each function starts the work, and
// returns the delay until the crash for a run from 0 to 15.
var crashScenarios = map[string]func(ctx context.Context, h *holderTest, run int) (time.Duration, error){
	"short commit": func(ctx context.Context, h *holderTest, run int) (time.Duration, error) {
		h.w.Go("holder", func(*sim.Task) { _ = put(ctx, h.holder, "a", "1", "z", "1") })
		return time.Duration(run) * 200 * time.Microsecond, nil
	},
	"commit that waits for another": func(ctx context.Context, h *holderTest, run int) (time.Duration, error) {
		_, err := beginAndLock(ctx, h.other, "zz")
		h.w.Go("holder", func(*sim.Task) { _ = put(ctx, h.holder, "a", "1", "z", "1", "zz", "1") })
		return time.Duration(run) * 190 * time.Millisecond, err
	},
	"locks": func(ctx context.Context, h *holderTest, run int) (time.Duration, error) {
		tx, err := h.holder.Begin(ctx, app.Pessimistic())
		if err == nil {
			_, err = tx.Lock(ctx, [][]byte{[]byte("a"), []byte("z")})
		}
		return time.Duration(run) * 190 * time.Millisecond, err
	},
}

// A client crashes while its transaction is at most three seconds old. Another client's write to one of its keys waits
// little longer than the TTL of a new lock.
func TestCrashedClientsBlockOthersBriefly(t *testing.T) {
	t.Parallel()
	for name, begin := range crashScenarios {
		t.Run(name, func(t *testing.T) {
			longest := time.Duration(0)
			for run := range 32 {
				needed := []string{"a", "z"}[run%2]
				runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
					age, err := begin(ctx, h, run/2)
					if err != nil {
						return err
					}
					h.task.Sleep(age)
					h.process.Crash()
					crashed := h.w.Now()
					err = put(ctx, h.other, needed, "w")
					took := h.w.Now().Sub(crashed)
					if longest = max(longest, took); err == nil && took > 4*time.Second {
						err = fmt.Errorf("the process ended after %v: a write of %s then took %v", age, needed, took)
					}
					return err
				})
			}
			require.Greater(t, longest, time.Second, "no lock was left")
		})
	}
}

// The waiter gets the key after two seconds, which is over half of a TTL.
func TestLockThatIsWonAfterALongWaitGetsHeartbeatsWhenTheyAreDue(t *testing.T) {
	t.Parallel()
	for held, wanted := range map[time.Duration]bool{50 * time.Millisecond: false, 10 * time.Second: true} {
		run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			ctx, beats := w.Context(), atomic.Int32{}
			w.Intercept(ports.VerbTxnHeartBeat, func(x *sim.Exchange) {
				if x.Client == "waiter" {
					beats.Add(1)
				}
			})
			holder := beginWith(w, db, app.Pessimistic())
			w.NoErr(errorOf(holder.Lock(ctx, keyList("k"))))
			w.Go("holder", func(ctx context.Context) error {
				time.Sleep(2 * time.Second)
				return holder.Rollback(ctx)
			})
			waiter := beginWith(w, w.Client("waiter"), app.Pessimistic())
			w.NoErr(errorOf(waiter.Lock(ctx, keyList("k"))))
			time.Sleep(held)
			requireLocked(w, db, "k")
			w.NoErr(putPairs(waiter, "k=1"))
			w.NoErr(errorOf(waiter.Commit(ctx)))
			require.Equal(w, wanted, beats.Load() > 0)
			w.Wait()
		})
	}
}

// The first request writes the lock, and its response is lost. The repeated request does not extend the TTL.
func TestLockWhoseResponseWasLostGetsAHeartbeatInTime(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		w.Script("lose-reply client=owner verb=PessimisticLock times=1")
		tx, began := beginWith(w, w.Client("owner"), app.Pessimistic()), time.Now()
		w.NoErr(errorOf(tx.Lock(w.Context(), keyList("k"))))
		require.Greater(w, time.Since(began), 1500*time.Millisecond)
		for range 40 {
			time.Sleep(100 * time.Millisecond)
			requireLocked(w, db, "k")
		}
		w.NoErr(tx.Rollback(w.Context()))
	})
}

// As above, but the call then waits for its second key, and so sends the heartbeats itself.
func TestWaitingLockCallWhoseResponseWasLostSendsAHeartbeatInTime(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *app.Client) {
		holder := beginWith(w, db, app.Pessimistic())
		w.NoErr(errorOf(holder.Lock(w.Context(), keyList("z"))))
		repeated, requests := make(chan struct{}), atomic.Int32{}
		w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			if x.Client == "owner" && requests.Add(1) == 2 {
				close(repeated)
			}
		})
		w.Script("lose-reply client=owner verb=PessimisticLock times=1")
		tx := beginWith(w, w.Client("owner"), app.Pessimistic())
		w.Go("owner", func(ctx context.Context) error { return errorOf(tx.Lock(ctx, keyList("a", "z"))) })
		<-repeated
		for range 40 {
			time.Sleep(100 * time.Millisecond)
			requireLocked(w, db, "a")
		}
		w.NoErr(holder.Rollback(w.Context()))
		w.Wait()
		w.NoErr(tx.Rollback(w.Context()))
	})
}

// requireLocked requires that another transaction cannot lock the key.
func requireLocked(w *simtest.World, db *app.Client, key string) {
	tx := beginWith(w, db, app.Pessimistic())
	require.ErrorIs(w, errorOf(tx.Lock(w.Context(), keyList(key), app.NoWait())), app.ErrLocked)
	w.NoErr(tx.Rollback(w.Context()))
}
