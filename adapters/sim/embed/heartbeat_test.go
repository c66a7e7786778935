package embed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestDoubtfulHeartbeat: a heartbeat whose effect is unknown is followed by others, and the locks live on.
func TestDoubtfulHeartbeat(t *testing.T) {
	for _, text := range []string{"undetermined write result", "stale command"} {
		for name, opt := range map[string]app.TxnOption{"pipelined": app.Pipelined(), "pessimistic": app.Pessimistic()} {
			t.Run(name+" "+text, func(t *testing.T) {
				alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
					heartbeats := 0
					w.Intercept(ports.VerbTxnHeartBeat, func(x *sim.Exchange) {
						if heartbeats++; heartbeats == 1 { // it is applied, but the store loses track of its proposal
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
					require.NoError(t, second(tx.Commit(ctx)))
				})
			})
		}
	}
}

// TestLoadsHoldNothingBack: stores are told from when on a load may be committed, also if it writes its first key again
// and again. Otherwise its locks would hold back stale reads and change feeds.
func TestLoadsHoldNothingBack(t *testing.T) {
	for _, again := range []string{"first key", "other key"} {
		t.Run(again, func(t *testing.T) {
			alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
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
				require.NoError(t, second(tx.Commit(ctx)))
			})
		})
	}
}
