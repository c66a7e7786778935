package dump

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/ranges"
)

// smallEntrySize is the raft-entry-max-size of the stores in a replaceCase.
const smallEntrySize = 40 << 10

// entry is the state of a key. expiring is set for a raw pair with a TTL.
type entry struct {
	value    string
	expiring bool
}

// state maps the keys that exist to their states.
type state map[string]entry

// replaceCase is a random load with Replace, and its model.
type replaceCase struct {
	foreignStore
	random *rand.Rand
	opts   LoadOptions
	input  func() io.Reader
	// old is the state before the load, and want the state after it.
	old, want state
	// unloadable is set if the stores reject one pair that the load must write.
	unloadable bool
}

var replaceKeys = []string{"", "\x00", "A", "a", "a\x00", "aa", "ab", "b", "bb", "c", "m", "\xed", "\xee\xee", "\xff"}

func (c *replaceCase) coin() bool { return c.random.IntN(2) == 0 }

func (c *replaceCase) randomData() data {
	d, share := data{}, c.random.IntN(5)
	for _, k := range replaceKeys {
		if c.random.IntN(4) < share {
			d[k] = []string{"1", "1", "2", "", strings.Repeat("v", smallEntrySize/2+100)}[c.random.IntN(5)]
		}
	}
	return d
}

// current reads the stores through a client, which resolves the locks of a killed load.
func (c *replaceCase) current(db *app.Client) state {
	s := state{}
	for k, value := range contents(c.w, db, c.raw) {
		s[k] = entry{value: value}
	}
	if c.raw {
		_, expiring := c.contents()
		for _, k := range expiring {
			s[k] = entry{s[k].value, true}
		}
	}
	return s
}

// drawRanges returns the range of a dump, and a part of that range.
func (c *replaceCase) drawRanges() (dumped, selected app.KeyRange) {
	space := ranges.Space{Keys: replaceKeys, Boundaries: []string{"\x00", "a", "\xed"}}
	if selected = space.Draw(c.random.IntN); c.coin() {
		return app.KeyRange{}, selected
	}
	if dumped = space.Draw(c.random.IntN); dumpfile.Covers(dumped, selected) {
		return dumped, selected
	}
	return selected, selected
}

// draw fills the stores, and chooses the input and the options.
func (c *replaceCase) draw(db *app.Client) {
	c.put(c.randomData(), c.raw && c.coin())
	c.old = c.current(db)
	dumped, selected := c.drawRanges()
	c.opts = LoadOptions{
		Replace: true, Raw: c.raw, Atomic: !c.raw && c.coin(), Range: selected, All: dumpfile.IsWhole(selected),
		Parallel: 1 + c.random.IntN(3), RegionSize: 20, chunkSize: smallChunk, runSize: 1 << (8 + c.random.IntN(12)),
	}
	pairs, form := c.randomData(), c.random.IntN(4)
	isDump := form > 0
	if isDump && c.coin() {
		c.opts.Range, c.opts.All, selected = app.KeyRange{}, false, dumped
	} else if isDump {
		c.opts.Edited = form == 1
	}
	maps.DeleteFunc(pairs, func(k, _ string) bool { return !dumped.Contains([]byte(k)) || k == "" && !(c.raw && isDump) })
	switch long := "a" + strings.Repeat("+", defaultStoredKeySize); c.random.IntN(8) {
	case 0:
		if c.unloadable = selected.Contains([]byte("a+")); c.unloadable {
			pairs["a+"] = strings.Repeat("v", smallEntrySize)
		}
	case 1:
		if c.unloadable = isDump && selected.Contains([]byte(long)); c.unloadable {
			pairs[long] = "1"
		}
	}
	c.want = maps.Clone(c.old)
	maps.DeleteFunc(c.want, func(k string, _ entry) bool { return selected.Contains([]byte(k)) })
	now, err := db.Timestamp(c.w.Context())
	c.w.NoErr(err)
	var rows []string
	sum, hasRowInRange := dumpfile.NewChecksum(), false
	for _, k := range slices.Sorted(maps.Keys(pairs)) {
		hasRowInRange = hasRowInRange || selected.Contains([]byte(k))
		p := dumpfile.Pair{Key: []byte(k), Value: []byte(pairs[k])}
		if c.raw && !strings.Contains(k, "+") {
			p.Expires = []int64{0, 0, now.Time().Unix() + 3600, 1}[c.random.IntN(4)]
		}
		if selected.Contains(p.Key) && p.Expires != 1 {
			c.want[k] = entry{pairs[k], p.Expires != 0}
		}
		sum.Add(&p)
		rows = append(rows, string(dumpfile.AppendRow(nil, &p)))
	}
	if !isDump || c.opts.Edited {
		c.random.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	}
	if !isDump && !hasRowInRange { // only a dump may have none
		isDump, c.opts.Edited = true, true
	}
	text := strings.Join(rows, "")
	if isDump {
		header := dumpfile.AppendHeader(nil, &dumpfile.Header{Version: Version, Raw: c.raw, TTLs: c.raw, Range: dumped})
		text = string(header) + strings.Join(rows, "") + string(dumpfile.AppendTrailer(nil, sum, dumped))
	}
	open := []func(string) io.Reader{file, pipe}[c.random.IntN(2)]
	c.input = func() io.Reader { return open(text) }
}

// planFrom returns the model's plan for a range in the state s.
func (c *replaceCase) planFrom(s state) (plan Plan) {
	for k, e := range c.want {
		if stored, exists := s[k]; !exists {
			plan.Add++
		} else if stored != e {
			plan.Change++
		}
	}
	plan.Delete = int64(len(s)-len(c.want)) + plan.Add
	return plan
}

func (c *replaceCase) client(name string, opts ...app.ClientOption) *app.Client {
	opts = append(opts, app.WithEmptyValues())
	if c.prefix != "" {
		opts = append(opts, app.WithKeyspace("app"))
	}
	if c.coin() {
		opts = append(opts, app.FastCommits())
	}
	return c.w.Client(name, opts...)
}

// loadDisturbed runs a load that is killed or meets faults, and checks what it leaves.
func (c *replaceCase) loadDisturbed(db *app.Client, name string) {
	w, before := c.w, c.current(db)
	ctx, cancel := context.WithCancel(w.Context())
	defer cancel()
	switch c.random.IntN(3) {
	case 0:
		killAfter(w, name, 1+c.random.IntN(12), time.Duration(c.random.IntN(20))*time.Millisecond, cancel)
	case 1:
		disturbWrites(w, name, c.random, cancel)
	default:
		reads := c.random.IntN(8)
		for _, verb := range []ports.Verb{ports.VerbScan, ports.VerbRawScan, ports.VerbRawGetKeyTTL} {
			w.Intercept(verb, func(x *sim.Exchange) {
				if x.Client == name {
					if reads--; reads < 0 {
						x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
					}
				}
			})
		}
	}
	// The timeout bounds the delay of a raw write, by which its pair expires later.
	report, err := Load(ctx, c.client(name, app.WithDefaultTimeout(time.Second)), c.input(), c.opts)
	time.Sleep(5 * time.Second) // virtual time, in which the late requests arrive
	after := c.current(db)
	var changed int64
	for _, k := range append(slices.Clone(replaceKeys), "a+") {
		if !sameKey(after, before, k) {
			changed++
			require.True(w, sameKey(after, c.want, k), "%q is neither old nor restored: %v", k, err)
		}
	}
	if left := c.planFrom(after); left.Delete < c.planFrom(before).Delete {
		require.Zero(w, left.Add+left.Change, "a key was deleted before all pairs were written: %v", err)
	}
	require.LessOrEqual(w, changed, report.Written+report.Deleted+report.InDoubt, err)
	if err == nil || c.opts.Atomic && changed > 0 {
		require.True(w, maps.Equal(c.want, after), "the range is not restored: %v", err)
	}
}

func sameKey(a, b state, k string) bool {
	x, inA := a[k]
	y, inB := b[k]
	return inA == inB && x == y
}

// watchOrder counts the requests of a client that write a pair, from its first request that deletes a key on.
func (c *replaceCase) watchOrder(client string) (writesAfterDelete *int) {
	writes, hasDeleted := 0, false
	for _, verb := range []ports.Verb{ports.VerbPrewrite, ports.VerbRawBatchPut, ports.VerbRawBatchDelete} {
		c.w.Intercept(verb, func(x *sim.Exchange) {
			if x.Client != client {
				return
			}
			puts, deletes := verb == ports.VerbRawBatchPut, verb == ports.VerbRawBatchDelete
			if prewrite, ok := x.Request.(*ports.PrewriteRequest); ok {
				for _, m := range prewrite.Mutations {
					puts, deletes = puts || m.Kind != ports.KindDelete, deletes || m.Kind == ports.KindDelete
				}
			}
			hasDeleted = hasDeleted || deletes
			if puts && hasDeleted {
				writes++
			}
		})
	}
	return &writes
}

// loadToEnd runs a load on a healthy cluster, and checks its result and its report.
func (c *replaceCase) loadToEnd(db *app.Client, name string, exact bool) {
	w, before, opts := c.w, c.current(db), c.opts
	var plan Plan
	opts.Confirm = func(r LoadReport) error {
		plan = r.Plan
		require.True(w, maps.Equal(before, c.current(db)), "a key changed before the confirmation")
		return nil
	}
	writesAfterDelete := c.watchOrder(name)
	report, err := Load(w.Context(), c.client(name), c.input(), opts)
	require.True(w, opts.Atomic || *writesAfterDelete == 0, "a write was sent with or after a delete")
	if c.unloadable {
		require.ErrorIs(w, err, app.ErrTooLarge)
		require.Equal(w, app.NotApplied, app.OutcomeOf(err))
		require.True(w, maps.Equal(c.old, c.current(db)), "a rejected pair has left the range changed")
		return
	}
	w.NoErr(err)
	got := c.current(db)
	require.True(w, maps.Equal(c.want, got), "stored %.20v, want %.20v", got, c.want)
	require.Equal(w, report.Keys, report.Written+report.Existing+report.Expired)
	if exact {
		require.Equal(w, c.planFrom(before), plan)
		require.Equal(w, [2]int64{plan.Add + plan.Change, plan.Delete}, [2]int64{report.Written, report.Deleted})
	}
	require.Equal(w, !c.raw && plan != Plan{}, report.Former != 0)
	if report.Former != 0 {
		former := state{}
		for k, value := range readDump(w, dumpOf(w, db, WriteOptions{At: report.Former})) {
			former[k] = entry{value: value}
		}
		require.True(w, maps.Equal(before, former), "the dump at Former is not the former state")
	}
}

// readDump returns the pairs of a dump, whatever their size.
func readDump(t require.TestingT, text string) data {
	in, err := openInput(pipe(text), &LoadOptions{}, func(bool, bool) pairRules {
		return pairRules{emptyValues: true, limits: app.Limits{
			Key: dumpfile.MaxKeySize, Entry: dumpfile.MaxPairSize, Txn: dumpfile.MaxPairSize,
		}}
	})
	require.NoError(t, err)
	d := data{}
	require.NoError(t, dumpfile.Drain(in, func(p dumpfile.Pair) error {
		d[string(p.Key)] = string(p.Value)
		return nil
	}))
	return d
}

func checkReplace(t *testing.T, seed uint64, dir string) {
	random := rand.New(rand.NewPCG(seed, 7))
	withStores(t, seed, random.IntN(3) == 0, byte(random.IntN(2)), smallEntrySize, func(f foreignStore, db *app.Client) {
		c := replaceCase{foreignStore: f, random: random}
		c.draw(db)
		c.opts.TempDir = dir
		hasEmptyKey := func() bool {
			snapshot, err := db.Snapshot(c.w.Context())
			c.w.NoErr(err)
			exists, err := app.AccessOf(snapshot).HasEmptyKey(c.w.Context(), "test")
			c.w.NoErr(err)
			return exists
		}
		hadEmptyKey := !c.raw && hasEmptyKey()
		disturbed := random.IntN(3)
		for i := range disturbed {
			c.loadDisturbed(db, fmt.Sprint("disturbed ", i))
		}
		// A raw write that was delayed expires later than the input says, and is written again.
		c.loadToEnd(db, "last", !c.raw || disturbed == 0)
		c.loadToEnd(db, "again", true)
		require.True(c.w, !hadEmptyKey || hasEmptyKey(), "the empty key, which a dump cannot hold, was deleted")
	})
}

// divideChecks makes rapid generate an n-th of the usual number of cases, but does not reduce it below 50, until the
// test ends. The test must not run in parallel with other properties.
func divideChecks(t *testing.T, n int) {
	checks := flag.Lookup("rapid.checks").Value
	usual, err := strconv.Atoi(checks.String())
	require.NoError(t, err)
	require.NoError(t, checks.Set(strconv.Itoa(max(usual/n, min(usual, 50)))))
	t.Cleanup(func() { require.NoError(t, checks.Set(strconv.Itoa(usual))) })
}

// After any fault or kill, each key has its old state or the input's, and nothing is deleted before everything is
// written. The same load then makes the range equal, and changes nothing outside it.
func TestReplaceNeverLeavesLess(t *testing.T) {
	divideChecks(t, 20) // a case has up to four loads, each with a client of its own
	dir := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		// Rapid prefers small numbers, so the seed is the sum of several scrambled ones.
		var seed uint64
		for _, part := range rapid.SliceOfN(rapid.Uint64(), 4, 4).Draw(rt, "seed") {
			seed = seed*0x9e3779b97f4a7c15 + part
		}
		checkReplace(t, seed, dir)
	})
}
