package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// rawPut writes pairs, given as "key=value", one by one.
func (c *cluster) rawPut(pairs ...string) {
	c.t.Helper()
	c.must(func(ctx context.Context) (err error) {
		for _, p := range pairs {
			k, v, _ := strings.Cut(p, "=")
			err = errors.Join(err, c.db.Raw().Put(ctx, []byte(k), []byte(v)))
		}
		return err
	})
}

func (c *cluster) rawScan(raw *app.Raw, opts ...app.ScanOption) string {
	c.t.Helper()
	var found app.Pairs
	c.must(func(ctx context.Context) (err error) {
		found, err = collect(raw.Scan(ctx, opts...))
		return err
	})
	return formatPairs(found)
}

// Scans with any bounds and limits return the same pairs for any region boundaries, also after cached regions have
// split.
func TestRawScansDoNotDependOnRegions(t *testing.T) {
	t.Parallel()
	var all []string
	for k := range strings.FieldsSeq("k1 k2 k3 k5 k7") {
		all = append(all, k+"="+k)
	}
	for _, bounds := range [][]string{nil, {"k2"}, {"k2", "k5"}, {"k1", "k5", "k50", "k7", "k8"}} {
		for _, later := range []bool{false, true} {
			c := newRawCluster(t)
			if !later {
				c = newRawCluster(t, bounds...)
			}
			c.rawPut(all...)
			require.Equal(t, strings.Join(all, " "), c.rawScan(c.db.Raw()))
			if later {
				for _, b := range bounds {
					require.True(t, c.w.Split([]byte(b)))
				}
			}
			borders := []string{"", "k1", "k1\x00", "k2", "k4", "k5", "k5\x00", "k7", "k9"}
			for _, from := range borders {
				for _, to := range borders {
					if to != "" && to < from {
						continue
					}
					c.checkRawScans(all, from, to)
				}
			}
		}
	}
}

// checkRawScans scans a range in both directions with several limits.
func (c *cluster) checkRawScans(all []string, from, to string) {
	c.t.Helper()
	within := slices.DeleteFunc(slices.Clone(all), func(p string) bool {
		k := p[:2]
		return k < from || to != "" && k >= to
	})
	for _, reverse := range []bool{false, true} {
		want, opts := slices.Clone(within), []app.ScanOption{app.Range([]byte(from), []byte(to))}
		if reverse {
			slices.Reverse(want)
			opts = append(opts, app.Reverse())
		}
		for _, limit := range []int{1, 2, 10} {
			got := c.rawScan(c.db.Raw(), append(opts, app.Limit(limit))...)
			require.Equal(c.t, strings.Join(want[:min(limit, len(want))], " "), got, "%q to %q", from, to)
		}
	}
}

// The ranges lie within one region, span several regions, contain no key, or cover all keys.
func TestRawDeleteRangeDeletesExactlyItsRange(t *testing.T) {
	t.Parallel()
	for _, r := range []struct{ from, to, left string }{
		{"b", "d", "a0 a9 d0 d9"}, {"c11", "c12", "a0 a9 b0 b9 c0 c9 d0 d9"}, {"d0", "d0", "a0 a9 b0 b9 c0 c9 d0 d9"},
		{"b5", "d0", "a0 a9 b0 d0 d9"}, {"", "b", "b0 b9 c0 c9 d0 d9"}, {"c", "", "a0 a9 b0 b9"}, {"\x00", "", ""},
	} {
		c := newRawCluster(t, "b", "c", "d")
		c.rawPut("a0=", "a9=", "b0=", "b9=", "c0=", "c9=", "d0=", "d9=")
		c.must(func(ctx context.Context) error { return c.db.Raw().DeleteRange(ctx, []byte(r.from), []byte(r.to)) })
		require.Equal(t, r.left, c.rawScan(c.db.Raw(), app.KeysOnly()), "%q to %q", r.from, r.to)
	}
}

// Each batch needs several requests for each of two regions.
func TestRawBatchesAreSplitByRegionAndSize(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t, "key0500")
	var pairs []app.KV
	var keys [][]byte
	for i := range 1000 {
		k := fmt.Appendf(nil, "key%04d", i)
		keys, pairs = append(keys, k), append(pairs, app.KV{Key: k, Value: []byte(strings.Repeat("v", 130))})
	}
	raw := c.db.Raw()
	c.must(func(ctx context.Context) error { return raw.BatchPut(ctx, pairs) })
	require.GreaterOrEqual(t, c.seen.count(ports.VerbRawBatchPut), 8)
	var found app.Pairs
	get := func(ctx context.Context) (err error) {
		found, err = raw.BatchGet(ctx, keys)
		return err
	}
	c.must(get)
	require.Equal(t, app.Pairs(pairs), found)
	require.True(t, c.w.Split([]byte("key0250")))
	c.must(get)
	require.Equal(t, app.Pairs(pairs), found)
	c.must(func(ctx context.Context) error { return raw.BatchDelete(ctx, keys) })
	c.must(get)
	require.Empty(t, found)
}

// The range has 20,480 pairs in 20 regions.
func TestRawScanAndDeleteRangeSpanManyRegions(t *testing.T) {
	t.Parallel()
	const n, limit = 20480, 10240
	var bounds []string
	var pairs []app.KV
	for i := range n {
		k := fmt.Sprintf("key@%08d", i)
		if i > 0 && i%1024 == 0 {
			bounds = append(bounds, k)
		}
		pairs = append(pairs, app.KV{Key: []byte(k), Value: fmt.Append(nil, i)})
	}
	c := newRawCluster(t, bounds...)
	raw := c.db.Raw()
	c.must(func(ctx context.Context) error { return raw.BatchPut(ctx, pairs) })
	for _, reverse := range []bool{false, true} {
		opts, want := []app.ScanOption{app.Prefix([]byte("key@")), app.Limit(limit)}, slices.Clone(pairs)
		if reverse {
			opts = append(opts, app.Reverse())
			slices.Reverse(want)
		}
		var found app.Pairs
		c.must(func(ctx context.Context) (err error) {
			found, err = collect(raw.Scan(ctx, opts...))
			return err
		})
		require.Equal(t, app.Pairs(want[:limit]), found)
	}
	c.must(func(ctx context.Context) error { return raw.DeleteRange(ctx, []byte("key@"), []byte("keyA")) })
	require.Empty(t, c.rawScan(raw))
}

func TestRawKeyExpiresAfterItsTTL(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	raw := c.db.Raw()
	ttl := func() (left time.Duration, err error) {
		c.do(func(ctx context.Context) { left, err = raw.TTL(ctx, []byte("k")) })
		return left, err
	}
	c.must(func(ctx context.Context) error { return raw.Put(ctx, []byte("k"), []byte("v"), app.TTL(2*time.Second)) })
	require.Equal(t, "k=v", c.rawScan(raw))
	c.w.Run(c.w.Now().Add(time.Second), nil)
	left, err := ttl()
	require.NoError(t, err)
	require.LessOrEqual(t, left, time.Second)
	require.Positive(t, left)
	c.w.Run(c.w.Now().Add(2*time.Second), nil)
	_, err = ttl()
	require.Equal(t, error(app.ErrNotFound), err)
	require.Empty(t, c.rawScan(raw))
	c.do(func(ctx context.Context) { _, err = raw.Get(ctx, []byte("k")) })
	require.Equal(t, error(app.ErrNotFound), err)
}

// inFamily returns the options with which the module clientgo uses a column family. They allow writes to any family.
func inFamily(name string) []app.RawOption {
	return []app.RawOption{app.Access{}.LikeClientGo(), app.ColumnFamily(name)}
}

func TestRawColumnFamiliesAreIsolated(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t, "k5")
	write, other := c.db.Raw(inFamily("write")...), c.db.Raw()
	c.must(func(ctx context.Context) error {
		return errors.Join(
			write.Put(ctx, []byte("k1"), []byte("w")), write.BatchPut(ctx, []app.KV{{Key: []byte("k7"), Value: []byte("w")}}),
			other.Put(ctx, []byte("k1"), []byte("d")), other.Put(ctx, []byte("k9"), []byte("d")),
		)
	})
	require.Equal(t, "k1=w k7=w", c.rawScan(write))
	require.Equal(t, "k1=d k9=d", c.rawScan(other))
	var one, two app.Pairs
	c.must(func(ctx context.Context) (err error) {
		if one, err = write.BatchGet(ctx, keyList("k1", "k7", "k9")); err == nil {
			two, err = other.BatchGet(ctx, keyList("k1", "k7", "k9"))
		}
		return err
	})
	require.Equal(t, "k1=w k7=w", formatPairs(one))
	require.Equal(t, "k1=d k9=d", formatPairs(two))
	c.must(func(ctx context.Context) error {
		return errors.Join(write.Delete(ctx, []byte("k1")), write.BatchDelete(ctx, keyList("k9")))
	})
	require.Equal(t, "k7=w", c.rawScan(write))
	require.Equal(t, "k1=d k9=d", c.rawScan(other))
	c.must(func(ctx context.Context) error { return other.DeleteRange(ctx, []byte{0}, nil) })
	require.Equal(t, "k7=w", c.rawScan(write))
	require.Empty(t, c.rawScan(other))
}

// Two stores restart with each other's addresses. Every kind of call must find them again.
func TestRawCallsFindStoresAtNewAddresses(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t, "m")
	raw := c.db.Raw()
	c.rawPut("a=1", "z=1")
	one, two := c.leader(0), c.leader(1)
	require.NotEqual(t, one, two)
	swap := func() {
		stores := c.w.Stores()
		c.w.Crash(one)
		c.w.Crash(two)
		c.w.Restart(one, stores[two-1].Address)
		c.w.Restart(two, stores[one-1].Address)
		require.Equal(t, stores[two-1].Address, c.w.Stores()[one-1].Address)
	}
	for i, use := range []func(ctx context.Context) error{
		func(ctx context.Context) error { _, err := raw.Get(ctx, []byte("a")); return err },
		func(ctx context.Context) error { return raw.Put(ctx, []byte("z"), []byte("2")) },
		func(ctx context.Context) error {
			return raw.BatchPut(ctx, []app.KV{{Key: []byte("a"), Value: []byte("3")}, {Key: []byte("z"), Value: []byte("3")}})
		},
		func(ctx context.Context) error { _, err := raw.BatchGet(ctx, keyList("a", "z")); return err },
		func(ctx context.Context) error { return raw.DeleteRange(ctx, []byte("b"), nil) },
		func(ctx context.Context) error { _, err := collect(raw.Scan(ctx)); return err },
		func(ctx context.Context) error { return raw.BatchDelete(ctx, keyList("a", "z")) },
	} {
		swap()
		took := c.must(use)
		require.Less(t, took, 20*time.Second, "use %d", i)
	}
	require.True(t, slices.ContainsFunc(c.seen, func(a ports.Attempt) bool {
		return a.Fault == ports.FaultStoreNotMatch
	}), "another store was met")
	require.Empty(t, c.rawScan(raw))
}

func TestRawCallsSurviveALeaderCrash(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	c.rawPut("a=1")
	first := c.leader(0)
	c.w.Crash(first)
	c.rawPut("a=2")
	require.NotEqual(t, first, c.leader(0))
	require.Equal(t, "a=2", c.rawScan(c.db.Raw()))
}

// A store without TTL support never gets a RawGetKeyTTL request, which would crash it.
func TestTTLIsNotRequestedFromStoresWithoutTTL(t *testing.T) {
	t.Parallel()
	for api, want := range map[sim.API]error{sim.APIV1: app.ErrRejected, sim.APIV1TTL: nil} {
		db, _ := openWall(t, sim.Config{API: api, RawKeys: true})
		require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v")))
		for range 2 {
			ttl, err := db.Raw().TTL(t.Context(), []byte("k"))
			require.ErrorIs(t, err, want)
			if want != nil {
				require.ErrorContains(t, err, "ttl is not enabled", "the error of the probe, not of RawGetKeyTTL")
			}
			require.Zero(t, ttl)
		}
		value, err := db.Raw().Get(t.Context(), []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "v", string(value))
		if want == nil {
			require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v"), app.TTL(time.Hour)))
			ttl, err := db.Raw().TTL(t.Context(), []byte("k"))
			require.NoError(t, err)
			require.Equal(t, time.Hour, ttl.Round(time.Minute))
		}
	}
}

// Stores count whole seconds. Each kind of write sets a TTL of one second, at ten moments of a second.
func TestRawKeyLivesForItsTTL(t *testing.T) {
	t.Parallel()
	key := b("nonce")
	for name, write := range map[string]func(context.Context, *tikvx.Raw) error{
		"put": func(ctx context.Context, r *tikvx.Raw) error { return r.Put(ctx, key, key, tikvx.TTL(time.Second)) },
		"unordered batch": func(ctx context.Context, r *tikvx.Raw) error {
			return r.With(tikvx.Unordered()).BatchPut(ctx, []tikvx.KV{{Key: key, Value: key, TTL: time.Second}})
		},
		"swap": func(ctx context.Context, r *tikvx.Raw) error {
			return errorOf(r.PutIfAbsent(ctx, key, key, tikvx.TTL(time.Second)))
		},
	} {
		run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
			ctx, raw := w.Context(), db.Raw()
			for range 10 {
				time.Sleep(100 * time.Millisecond) // each round takes a little more than two seconds
				began := time.Now()
				w.NoErr(write(ctx, raw))
				written := time.Now()
				time.Sleep(time.Until(began.Add(980 * time.Millisecond)))
				require.NoError(w, errorOf(raw.Get(ctx, key)), name)
				time.Sleep(time.Until(written.Add(2 * time.Second)))
				require.ErrorIs(w, errorOf(raw.Get(ctx, key)), tikvx.ErrNotFound, name)
			}
		})
	}
}

// A program that rewrites a key with its remaining TTL neither prolongs nor shortens the key's life.
func TestRewritingAKeyWithItsTTLKeepsItsExpiry(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		ctx, raw := w.Context(), db.Raw()
		left := time.Minute
		for range 5 {
			w.NoErr(raw.Put(ctx, b("k"), b("v"), tikvx.TTL(left)))
			var err error
			left, err = raw.TTL(ctx, b("k"))
			w.NoErr(err)
		}
		require.Equal(w, time.Minute, left)
	})
}

// rawWrites returns one call for each kind of raw write.
func rawWrites() map[string]func(context.Context, *tikvx.Raw) error {
	return map[string]func(context.Context, *tikvx.Raw) error{
		"put":    func(ctx context.Context, r *tikvx.Raw) error { return r.Put(ctx, b("k"), b("v")) },
		"delete": func(ctx context.Context, r *tikvx.Raw) error { return r.Delete(ctx, b("k")) },
		"batch put": func(ctx context.Context, r *tikvx.Raw) error {
			return r.BatchPut(ctx, []tikvx.KV{{Key: b("k"), Value: b("v")}})
		},
		"batch delete": func(ctx context.Context, r *tikvx.Raw) error { return r.BatchDelete(ctx, [][]byte{b("k")}) },
		"delete range": func(ctx context.Context, r *tikvx.Raw) error { return r.DeleteRange(ctx, b("a"), b("z")) },
		"swap": func(ctx context.Context, r *tikvx.Raw) error {
			_, err := r.PutIfAbsent(ctx, b("k"), b("v"))
			return err
		},
	}
}

func TestRawWritesToTxnColumnFamiliesAreRejected(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true, StrictColumnFamilies: true}, func(w *simtest.World, db *tikvx.Client) {
		for name, write := range rawWrites() {
			require.NoError(w, write(w.Context(), db.Raw(tikvx.ColumnFamily("default"))), name)
			for _, family := range []string{"write", "lock"} {
				raw := db.Raw(tikvx.ColumnFamily(family))
				require.ErrorIs(w, errorOf(raw.Get(w.Context(), b("k"))), tikvx.ErrNotFound)
				err := write(w.Context(), raw)
				require.ErrorIs(w, err, tikvx.ErrMisuse, name)
				require.ErrorContains(w, err, "can crash a store", name)
			}
		}
	})
}

func TestStrictSimulatorReportsRawWritesToTxnFamilies(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{RawKeys: true, StrictColumnFamilies: true}
	for name, write := range rawWrites() {
		for family, reported := range map[string]bool{"default": false, "write": true, "lock": true} {
			result := simtest.Try(t, cfg, 0, func(w *simtest.World, db *tikvx.Client) {
				w.NoErr(write(w.Context(), db.Raw(inFamily(family)...)))
			})
			require.Equal(t, reported, result.Failed(), name, family)
			if reported {
				require.Contains(t, result.Failures[0].Text, "column family of transactions")
			}
		}
	}
}

// A client's first TTL call sends a compare-and-swap to detect whether the stores support TTLs.
func TestTTLProbeWritesToNoTxnColumnFamily(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true, StrictColumnFamilies: true}, func(w *simtest.World, db *tikvx.Client) {
		_, err := db.Raw(tikvx.ColumnFamily("lock")).TTL(w.Context(), b("k"))
		require.ErrorIs(w, err, tikvx.ErrNotFound)
	})
}
