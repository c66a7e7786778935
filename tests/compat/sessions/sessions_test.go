// Package sessions keeps sessions in raw keys: single keys, batches, TTLs, scans, range deletion and column families.
package sessions

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

// The TTLs end in virtual time.
func TestSessions(t *testing.T) { synctest.Test(t, sessions) }

func sessions(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	db, _, err := embed.Open(sim.Config{RawKeys: true, Splits: [][]byte{[]byte("session/5"), []byte("t")}})
	require.NoError(t, err)
	raw := db.Raw()
	single(ctx, t, raw)
	batches(ctx, t, raw)
	scans(ctx, t, raw)
	families(ctx, t, raw)
	_, err = db.Begin(ctx)
	require.ErrorIs(t, err, tikvx.ErrMisuse, "a client of raw keys has no transactions")
	require.NoError(t, db.Close(ctx))
	_, err = raw.Get(ctx, []byte("a"))
	require.ErrorIs(t, err, tikvx.ErrClosed)
}

func single(ctx context.Context, t *testing.T, raw *tikvx.Raw) {
	key := []byte("session/1")
	_, err := raw.Get(ctx, key)
	require.Equal(t, tikvx.ErrNotFound, err)
	_, err = raw.TTL(ctx, key)
	require.Equal(t, tikvx.ErrNotFound, err)
	require.NoError(t, raw.Put(ctx, key, []byte("ada"), tikvx.TTL(time.Hour)))
	v, err := raw.Get(ctx, key)
	require.NoError(t, err)
	require.Equal(t, "ada", string(v))
	life, err := raw.TTL(ctx, key)
	require.NoError(t, err)
	require.True(t, life > 59*time.Minute && life <= time.Hour, "about an hour")
	require.NoError(t, raw.Put(ctx, key, []byte{}))
	v, err = raw.Get(ctx, key)
	require.NoError(t, err)
	require.True(t, v != nil && len(v) == 0, "an empty value is not nil")
	life, err = raw.TTL(ctx, key)
	require.NoError(t, err)
	require.Zero(t, life, "no TTL")
	require.NoError(t, raw.Put(ctx, []byte("brief"), []byte("1"), tikvx.TTL(10*time.Millisecond))) // is rounded up
	life, err = raw.TTL(ctx, []byte("brief"))
	require.NoError(t, err)
	require.Equal(t, time.Second, life, "a second")
	require.NoError(t, raw.Delete(ctx, []byte("brief")))
	require.NoError(t, raw.Delete(ctx, []byte("brief")))
	_, err = raw.Get(ctx, []byte("brief"))
	require.ErrorIs(t, err, tikvx.ErrNotFound)
	require.NoError(t, raw.Put(ctx, []byte("brief"), []byte("1"), tikvx.TTL(time.Second)))
	_, err = raw.Get(ctx, []byte("brief"))
	require.NoError(t, err)
	time.Sleep(2 * time.Second)
	_, err = raw.Get(ctx, []byte("brief"))
	require.ErrorIs(t, err, tikvx.ErrNotFound, "expired")
}

func batches(ctx context.Context, t *testing.T, raw *tikvx.Raw) {
	var pairs []tikvx.KV
	var keys [][]byte
	for i := range 10 {
		key := []byte(fmt.Sprint("session/", i))
		pairs = append(pairs, tikvx.KV{Key: key, Value: []byte(fmt.Sprint("user ", i)), TTL: time.Duration(i) * time.Hour})
		keys = append(keys, key)
	}
	pairs = append(pairs, tikvx.KV{Key: keys[3], Value: []byte("the last one is written")})
	require.NoError(t, raw.BatchPut(ctx, pairs))
	keys = append(keys, []byte("session/none"), keys[3])
	got, err := raw.BatchGet(ctx, keys)
	require.NoError(t, err)
	require.Equal(t, 10, len(got), "each key once, absent ones not at all")
	for i, kv := range got {
		require.Equal(t, fmt.Sprint("session/", i), string(kv.Key), "in key order")
		require.Zero(t, kv.TTL, "reads leave it 0")
	}
	v, err := got.Get([]byte("session/3"))
	require.NoError(t, err)
	require.Equal(t, "the last one is written", string(v))
	_, err = got.Get([]byte("session/none"))
	require.Equal(t, tikvx.ErrNotFound, err, "not among the pairs")
	life, err := raw.TTL(ctx, []byte("session/9"))
	require.NoError(t, err)
	require.True(t, life > 8*time.Hour && life <= 9*time.Hour, "nine hours")
	require.NoError(t, raw.BatchDelete(ctx, [][]byte{keys[0], keys[1], []byte("session/none")}))
	got, err = raw.BatchGet(ctx, keys)
	require.NoError(t, err)
	require.Equal(t, 8, len(got))
	got, err = raw.BatchGet(ctx, nil)
	require.NoError(t, err)
	require.Equal(t, 0, len(got))
	require.NoError(t, raw.BatchPut(ctx, nil))
	require.NoError(t, raw.BatchDelete(ctx, nil))
}

func list(ctx context.Context, t *testing.T, raw *tikvx.Raw, opts ...tikvx.ScanOption) string {
	var all []string
	for kv, err := range raw.Scan(ctx, opts...) {
		require.NoError(t, err)
		all = append(all, strings.TrimPrefix(string(kv.Key), "session/"))
	}
	return strings.Join(all, "")
}

func scans(ctx context.Context, t *testing.T, raw *tikvx.Raw) {
	all := tikvx.Prefix([]byte("session/"))
	require.Equal(t, "23456789", list(ctx, t, raw, all))
	require.Equal(t, "23456789", list(ctx, t, raw))
	require.Equal(t, "4567", list(ctx, t, raw, tikvx.Range([]byte("session/4"), []byte("session/8"))))
	require.Equal(t, "98765", list(ctx, t, raw, all, tikvx.Reverse(), tikvx.Limit(5)), "the last ones")
	for kv, err := range raw.Scan(ctx, all, tikvx.KeysOnly()) {
		require.NoError(t, err)
		require.True(t, kv.Value == nil, "no value")
		break
	}
	require.NoError(t, raw.DeleteRange(ctx, []byte("session/4"), []byte("session/7")))
	require.Equal(t, "23789", list(ctx, t, raw, all), "after DeleteRange")
	require.NoError(t, raw.DeleteRange(ctx, []byte("session/8"), nil))
	require.Equal(t, "237", list(ctx, t, raw, all), "without an end")
	require.NoError(t, raw.DeleteRange(ctx, []byte("x"), []byte("x")))
	err := raw.DeleteRange(ctx, []byte("b"), []byte("a"))
	require.ErrorIs(t, err, tikvx.ErrMisuse, "end before start")
}

func families(ctx context.Context, t *testing.T, raw *tikvx.Raw) {
	key := []byte("session/2")
	other := raw.With(tikvx.ColumnFamily("write"), tikvx.LowPriority())
	_, err := other.Get(ctx, key)
	require.ErrorIs(t, err, tikvx.ErrNotFound, "not in this family")
	require.ErrorIs(t, other.Put(ctx, key, []byte("elsewhere")), tikvx.ErrMisuse)
	v, err := raw.With(tikvx.ColumnFamily("default"), tikvx.HighPriority()).Get(ctx, key)
	require.NoError(t, err)
	require.Equal(t, "user 2", string(v), "the default family")
}
