package embed_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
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
