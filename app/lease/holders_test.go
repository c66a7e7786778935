package lease

import (
	"context"
	"encoding/hex"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// list returns the items of List as "key=value" or "key: error".
func (w *world) list(s *app.Snapshot, prefix string) (items []string) {
	for h, err := range List(w.ctx, s, []byte(prefix)) {
		if err != nil {
			items = append(items, fmt.Sprintf("%s: %v", h.Key, err))
		} else {
			items = append(items, fmt.Sprintf("%s=%s", h.Key, h.Value))
		}
	}
	return items
}

// Clients of different versions share records, so this format cannot change.
func TestStoredFormat(t *testing.T) {
	stored, err := hex.DecodeString("6c6561736501" + "0102030405060708" + "1112131415161718" + "616461")
	require.NoError(t, err)
	record := &Holder{Key: []byte("r"), Value: []byte("ada"), Token: 0x0102030405060708, Expires: 0x1112131415161718}
	require.Equal(t, stored, record.encode())
	decoded, err := decode([]byte("r"), stored)
	require.NoError(t, err)
	require.Equal(t, record, decoded)

	run(t, func(w *world) {
		l, err := Acquire(w.ctx, w.ada, []byte("r"), Value([]byte("ada")))
		w.NoErr(err)
		want := fmt.Sprintf("6c6561736501%016x%016x616461", uint64(l.Token()), uint64(l.Token())+45_000<<18)
		require.Equal(w, want, hex.EncodeToString(w.versions("r")[0].Value))
		w.release(l)
	})
}

func TestRecordIsLiveUpToItsExpiry(t *testing.T) {
	run(t, func(w *world) {
		l := w.acquire(w.ada, Value([]byte("ada")))
		w.NoErr(w.ada.Close(w.ctx))
		time.Sleep(2 * ttl)
		expires := later(l.Token(), ttl)
		h, err := Get(w.ctx, w.bob.SnapshotAt(expires), []byte(leaseKey))
		w.NoErr(err)
		require.Equal(w, Holder{Key: []byte(leaseKey), Value: []byte("ada"), Token: l.Token(), Expires: expires}, h)
		require.Equal(w, []string{"leader=ada"}, w.list(w.bob.SnapshotAt(expires), ""))
		require.ErrorIs(w, errorOf(Get(w.ctx, w.bob.SnapshotAt(expires+1), []byte(leaseKey))), app.ErrNotFound)
		require.Empty(w, w.list(w.bob.SnapshotAt(expires+1), ""))
	})
}

func TestListAndPruneTellLiveExpiredAndOtherKeysApart(t *testing.T) {
	const expired = 2*pruneBatch + 1
	run(t, func(w *world) {
		dead := (&Holder{Token: 1, Expires: 2}).encode()
		w.NoErr(w.bob.Update(w.ctx, func(_ context.Context, tx *app.Txn) error {
			for i := range expired {
				w.NoErr(tx.Put(fmt.Appendf(nil, "member/dead/%d", i), dead))
			}
			return nil
		}))
		w.put("member/data", []byte("data"))
		w.put("other", dead)
		l, err := Acquire(w.ctx, w.ada, []byte("member/live"), Value([]byte("ada")))
		w.NoErr(err)
		want := []string{"member/data: " + ErrFormat.Error(), "member/live=ada"}
		require.Equal(w, want, w.list(w.snapshot(), "member/"))
		for range List(w.ctx, w.snapshot(), nil) {
			break
		}
		pruned, err := Prune(w.ctx, w.bob, []byte("member/"))
		require.ErrorIs(w, err, ErrFormat)
		require.Equal(w, expired, pruned)
		require.Equal(w, want, w.list(w.snapshot(), "member/"))
		require.Len(w, w.versions("member/dead/0"), 2)
		require.Len(w, w.versions("other"), 1)
		w.release(l)
	})
}

func TestListRangeAndPruneRangeStayInTheirRange(t *testing.T) {
	groupA := app.KeyRange{Start: []byte("a/"), End: []byte("a/3")}
	run(t, func(w *world) {
		for _, group := range []string{"a/", "a/3"} {
			w.put(group+"1", (&Holder{Token: 1, Expires: 2}).encode())
			w.put(group+"2", (&Holder{Token: 1, Expires: math.MaxInt64}).encode())
		}
		var listed [][]byte
		for h, err := range ListRange(w.ctx, w.snapshot(), groupA) {
			w.NoErr(err)
			listed = append(listed, h.Key)
		}
		require.Equal(w, [][]byte{[]byte("a/2")}, listed)
		for i, r := range []app.KeyRange{{Start: []byte("a/"), End: []byte("a/")}, groupA} {
			pruned, err := PruneRange(w.ctx, w.bob, r)
			w.NoErr(err)
			require.Equal(w, i, pruned)
		}
		require.Len(w, w.versions("a/31"), 1)
	})
}

func TestPruneSparesARecordThatWasReplacedAfterItsScan(t *testing.T) {
	for _, verb := range []ports.Verb{ports.VerbScan, ports.VerbBatchGet} {
		run(t, func(w *world) {
			w.put(leaseKey, (&Holder{Token: 1, Expires: 2}).encode())
			w.Intercept(verb, func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Delay(300 * time.Millisecond) }) })
			w.Go("pruner", func(ctx context.Context) error {
				pruned, err := Prune(ctx, w.ada, []byte(leaseKey))
				require.Zero(w, pruned)
				return err
			})
			time.Sleep(100 * time.Millisecond)
			l := w.acquire(w.bob)
			w.Wait()
			w.NoErr(errorOf(w.holder()))
			w.release(l)
		})
	}
}

func TestBoundsAndBackoffsStayWithinTheirLimits(t *testing.T) {
	at := ports.ComposeTimestamp(1_800_000_000_000, 5)
	require.Equal(t, at+1000<<18, commitBound(later(at, ttl), at))
	require.Equal(t, at+1, commitBound(at+1, at))
	require.True(t, later(at, math.MaxInt64).Readable(), "no TTL overflows")
	distinct := map[time.Duration]bool{}
	for i := range 1000 {
		d := backoff(i+1, later(at, time.Duration(i)*time.Millisecond))
		require.True(t, d >= 20*time.Millisecond && d <= time.Second && (i < 6 || d >= time.Second/8*7), d)
		distinct[d] = true
	}
	require.Greater(t, len(distinct), 900)
}
