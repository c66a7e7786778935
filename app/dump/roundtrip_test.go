package dump

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// foreignStore writes and reads the stores' data directly, so that no rule of the client applies.
type foreignStore struct {
	w   *simtest.World
	raw bool
	// prefix is the keyspace prefix.
	prefix string
}

// put writes pairs. Raw pairs whose keys have an odd length get a TTL if ttls is set.
func (f foreignStore) put(d data, ttls bool) {
	f.w.Do(func(world *sim.World) {
		for _, k := range slices.Sorted(maps.Keys(d)) {
			engine, key, ts := world.Engine(), []byte(f.prefix+k), world.Reserve(2)
			if f.raw {
				put, reply := ports.RawPutRequest{Key: key, Value: []byte(d[k])}, ports.RawWriteReply{}
				if ttls && len(k)%2 == 1 {
					put.TTL = 3600
				}
				engine.Raw(uint64(ts.Time().Unix())).Put(&put, &reply)
				require.Empty(f.w, reply.Text)
				continue
			}
			var prewritten ports.PrewriteReply
			engine.Prewrite(&ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Key: key, Value: []byte(d[k])}}, Primary: key, StartTS: ts,
			}, &prewritten)
			require.Empty(f.w, prewritten.Errors)
			var committed ports.CommitReply
			engine.Commit(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: ts, CommitTS: world.Reserve(1)}, &committed)
			require.Nil(f.w, committed.Err)
		}
	})
}

// contents returns the stored pairs, and the keys among them that expire. No lock may be left that hides a value.
func (f foreignStore) contents() (d data, expiring []string) {
	d = data{}
	f.w.Do(func(world *sim.World) {
		now := world.Reserve(1)
		raw := world.Engine().Raw(uint64(now.Time().Unix()))
		var rawPairs ports.RawScanReply
		var txnPairs ports.ScanReply
		if f.raw {
			raw.Scan(&ports.RawScanRequest{Limit: 1000}, mvcc.Extent{}, &rawPairs)
		} else {
			world.Engine().Scan(&ports.ScanRequest{Limit: 1000}, mvcc.Extent{}, &mvcc.Snapshot{TS: now}, &txnPairs)
		}
		for _, p := range slices.Concat(rawPairs.Pairs, txnPairs.Pairs) {
			require.Nil(f.w, p.Err)
			k := strings.TrimPrefix(string(p.Key), f.prefix)
			d[k] = string(p.Value)
			var ttl ports.RawGetKeyTTLReply
			if raw.GetKeyTTL(&ports.RawGetKeyTTLRequest{Key: p.Key}, &ttl); ttl.TTL > 0 {
				expiring = append(expiring, k)
			}
		}
	})
	return d, expiring
}

// withForeignStore runs a test on a new cluster with a few regions. keyspace is 0 for a client without one.
func withForeignStore(t *testing.T, seed uint64, raw bool, keyspace byte, test func(foreignStore, *app.Client)) {
	withStores(t, seed, raw, keyspace, 0, test)
}

// withStores is withForeignStore for stores with the given raft-entry-max-size.
func withStores(
	t *testing.T, seed uint64, raw bool, keyspace byte, entrySize int, test func(foreignStore, *app.Client),
) {
	cfg, prefix, opt := sim.Config{API: sim.APIV1}, "", app.ClientOption(nil)
	switch {
	case keyspace > 0:
		cfg = sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: ports.KeyspaceID(keyspace), Name: "app"}}}
		prefix, opt = string([]byte{map[bool]byte{false: 'x', true: 'r'}[raw], 0, 0, keyspace}), app.WithKeyspace("app")
	case raw:
		cfg = sim.Config{API: sim.APIV1TTL, RawKeys: true}
	}
	cfg.RaftEntryMaxSize = entrySize
	cfg.Splits = splitsAt(prefix+"\x00", prefix+"a", prefix+"\xed")
	simulate(t, cfg, seed, func(w *simtest.World, _ *app.Client) {
		test(foreignStore{w: w, raw: raw, prefix: prefix}, w.Client("backup", opt))
	})
}

// foreignData returns pairs that TiKV accepts. Many have an empty key or value.
func foreignData(random *rand.Rand) data {
	d := data{}
	for range 1 + random.IntN(12) {
		keys := []string{"", "\x00", strings.Repeat("k", 7275), randomBytes(random), randomBytes(random)}
		values := []string{"", randomBytes(random), strings.Repeat(randomBytes(random), 300)}
		d[keys[random.IntN(len(keys))]] = values[random.IntN(len(values))]
	}
	return d
}

// checkRoundTrip requires that a load leaves the stores with the contents that the dump has read, apart from the keys
// that the dump has named. The target may have a part of the pairs already.
func checkRoundTrip(t *testing.T, seed uint64, want data) {
	random := rand.New(rand.NewPCG(seed, 4))
	coin := func() bool { return random.IntN(2) == 0 }
	raw := seed%2 == 1
	write := WriteOptions{Raw: raw, NoTTLs: !raw || !coin(), Gzip: coin()}
	var text strings.Builder
	var wantExpiring []string
	withForeignStore(t, seed, raw, byte(random.IntN(2)), func(source foreignStore, db *app.Client) {
		source.put(want, !write.NoTTLs)
		report, err := Write(source.w.Context(), db, &text, write)
		require.NoError(source.w, err)
		var stored data
		stored, wantExpiring = source.contents()
		require.True(source.w, maps.Equal(want, stored))
		for _, o := range report.Omitted {
			require.True(source.w, !raw && len(o.Key) == 0, "only the empty transactional key cannot be restored")
			require.Contains(source.w, want, "")
			delete(want, "")
		}
	})
	load := LoadOptions{Atomic: !raw && coin(), Overwrite: coin(), Edited: random.IntN(4) == 0, runSize: 200}
	open := []func(string) io.Reader{file, pipe}[random.IntN(2)]
	withForeignStore(t, seed, raw, byte(2*random.IntN(2)), func(target foreignStore, db *app.Client) {
		present := data{}
		for _, k := range slices.Sorted(maps.Keys(want)) {
			if random.IntN(3) == 0 {
				present[k] = want[k] + map[bool]string{true: "other"}[load.Overwrite]
			}
		}
		target.put(present, !write.NoTTLs)
		load.TempDir = t.TempDir()
		report, err := Load(target.w.Context(), db, open(text.String()), load)
		require.NoError(target.w, err, "%+v", load)
		require.EqualValues(target.w, len(want), report.Written+report.Existing)
		target.w.NoErr(db.Close(target.w.Context())) // waits for the secondaries
		got, expiring := target.contents()
		require.True(target.w, maps.Equal(want, got), "stored %.40q, want %.40q", got, want)
		require.Equal(target.w, wantExpiring, expiring)
	})
}

func TestRoundTripRestoresWhatOtherClientsWrote(t *testing.T) {
	for seed := range seeds(120) {
		checkRoundTrip(t, seed, foreignData(rand.New(rand.NewPCG(seed, 5))))
	}
	checkRoundTrip(t, 0, data{"above the default limit": strings.Repeat("v", 6<<20)})
}

// Earlier releases wrote such rows, and then rejected them.
func TestEarlierDumpsWithForeignPairsLoad(t *testing.T) {
	const (
		header = `{"tikvx_dump":1,"keys":"%s","from":"","to":"","timestamp":"471420115600015360"}` + "\n"
		last   = `{"tikvx_dump_end":true,"count":2,"checksum":"sha256:%s"}` + "\n"
	)
	for text, want := range map[string]data{
		fmt.Sprintf(header+`{"key":"a","value":""}`+"\n"+`{"key":"b","value":"1"}`+"\n"+last, "transactional",
			"518b93c009d2904cce547f00b69f96bb776a2506516170de68120f5d2d49f6b6"): {"a": "", "b": "1"},
		fmt.Sprintf(header+`{"key":"","value":"-"}`+"\n"+`{"key":"b","value":"1"}`+"\n"+last, "raw",
			"3cc4260d8878ab0ac869ff847663fb2f7aeb13770a8623fe5f76446443e83c32"): {"": "-", "b": "1"},
	} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			report, err := Load(w.Context(), db, file(text), LoadOptions{})
			w.NoErr(err)
			require.Equal(w, want, contents(w, db, report.Raw))
		})
	}
}

func TestOnlyExplicitLimitsApplyToADump(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		large := dumpText(data{"a": "1", strings.Repeat("k", 9000): strings.Repeat("v", defaultRaftEntrySize)}, false)
		report, err := Load(w.Context(), db, file(large), LoadOptions{DryRun: true})
		w.NoErr(err)
		require.Len(w, report.Warnings, 2)
		require.ErrorContains(w, report.Warnings[0], "line 3: the key has 9000 bytes")
		require.ErrorContains(w, report.Warnings[1], "line 3: the key with its value has 8397608 bytes")
	})
	for _, raw := range []bool{false, true} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, _ *app.Client) {
			db := w.Client("limited", app.WithLimits(app.Limits{Entry: 5, Txn: 5, Value: 5}))
			_, err := Load(w.Context(), db, file(dumpText(numbered(3), raw)), LoadOptions{})
			require.ErrorIs(w, err, app.ErrTooLarge)
			_, err = Load(w.Context(), db, file(dumpText(numbered(3), raw)), LoadOptions{AnyValueSize: true})
			w.NoErr(err)
			require.Equal(w, numbered(3), contents(w, db, raw))
		})
	}
}

func TestDumpNamesAKeyThatIsTooLong(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true, API: sim.APIV1TTL}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, true, data{"a": "1", "b": "2"})
		long := bytes.Repeat([]byte("b"), dumpfile.MaxKeySize+1)
		w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) { // like a store with a larger max-key-size
			x.OnReply(func(reply ports.Reply) {
				if pairs := reply.(*ports.RawScanReply).Pairs; len(pairs) == 2 {
					pairs[1].Key = long
				}
			})
		})
		var text strings.Builder
		report, err := Write(w.Context(), db, &text, WriteOptions{Raw: true, TTLs: true})
		w.NoErr(err)
		require.Equal(w, []Omission{{long, "too large: the key has 65536 bytes, and the value 1"}}, report.Omitted)
		require.Equal(w, data{"a": "1"}, mustRead(w, text.String()))
	})
}

func TestEditedDumpKeepsItsKindAndNeedsItsFirstAndLastLine(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		text := strings.Replace(dumpText(data{"a": "1", "b": "2"}, true), `"a"`, `"c"`, 1)
		opts := LoadOptions{Edited: true, chunkSize: 1}
		_, err := Load(w.Context(), db, pipe(text[:strings.LastIndex(text, "{")]), opts)
		require.ErrorIs(w, err, ErrIncomplete)
		_, err = Load(w.Context(), db, pipe(strings.Split(text, "\n")[1]), opts)
		require.ErrorIs(w, err, ErrFormat, "grep leaves only rows")
		require.Empty(w, contents(w, db, true))
		_, err = Load(w.Context(), db, pipe(text), opts)
		w.NoErr(err)
		require.Equal(w, data{"b": "2", "c": "1"}, contents(w, db, true))
	})
}
