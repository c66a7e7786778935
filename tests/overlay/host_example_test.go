//go:build overlay

package overlay

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// plantedBugs lists changes to examples/shop: for each file, pairs of a text and its replacement. fault is a part of
// the line that a shrunk transcript must have.
var plantedBugs = []struct {
	name, fault string
	changes     map[string][]string
}{
	{"a retry without an idempotency key", "!!", map[string][]string{"shop.go": {
		`return s.callPeer(ctx, "orders", id)`, `return s.callPeer(ctx, "orders", id+"-again")`,
	}}},
	{"a stale cache in the other replica", "!!", map[string][]string{"shop.go": {
		`return s.callPeer(ctx, "recalls", item)`, `_, _ = s.callPeer(ctx, "recalls", item); return "recalled", nil`,
	}}},
	{"a write that only a deferred flush saves", "!! kill", map[string][]string{
		"shop.go": {
			"peer string\n", "peer string; unsaved sync.WaitGroup\n",
			"return s.save(ctx, id, strconv.Itoa(number))", `s.unsaved.Go(func() {
				for err := errors.ErrUnsupported; err != nil; {
					_, err = s.save(context.Background(), id, strconv.Itoa(number))
				}
			})
			return strconv.Itoa(number), nil`,
		},
		"main.go":      {"server := &http.Server", "defer s.unsaved.Wait(); server := &http.Server"},
		"shop_test.go": {"w.Wait()", "w.Wait(); time.Sleep(time.Minute)"},
	}},
	{"a check and an act under two locks", "", map[string][]string{"shop.go": {
		"\ts.lastReceipt++\n", "s.receiptsMu.Unlock(); s.receiptsMu.Lock(); s.lastReceipt++\n",
	}}},
}

// shopModule copies examples/shop to a module of its own, changes it, and builds its test as ./shop/shop.test.
func shopModule(t *testing.T, changes map[string][]string) (shell func(line string) (string, error)) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("../../examples/shop")))
	for name, pairs := range changes {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		for i := 0; i < len(pairs); i += 2 {
			require.Equal(t, 1, strings.Count(string(text), pairs[i]), pairs[i])
		}
		changed := strings.NewReplacer(pairs...).Replace(string(text))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(changed), 0o600))
	}
	shell = userModule(t)
	out, err := shell(fmt.Sprintf("cp -R %q shop; %s -tags overlay -c -o shop/shop.test ./shop", dir, command))
	require.NoError(t, err, out)
	return shell
}

func TestShopsPlantedBugsAreFound(t *testing.T) {
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			shell, found := shopModule(t, bug.changes), 0
			for block := range 5 {
				shrinks := 0
				if found == 0 { // shrinking takes longer than the seeds
					shrinks = 100
				}
				out, err := shell(fmt.Sprintf("cd shop; rm -rf testdata; ./shop.test -test.failfast -sim.seeds=20 "+
					"-sim.first=%d -sim.shrink=%d", 20*block, shrinks))
				if err == nil {
					continue
				}
				found++
				replay := regexp.MustCompile(`-run ('.*') ('-sim.replay=.*')`).FindStringSubmatch(out)
				require.NotNil(t, replay, out)
				require.NotContains(t, out, "does not repeat")
				if shrinks > 0 {
					require.Contains(t, out[strings.Index(out, replay[2]):], bug.fault)
				}
				out, err = shell("cd shop; ./shop.test -test.run " + replay[1] + " " + replay[2])
				require.Error(t, err, out)
				require.Contains(t, out, "the simulation failed")
			}
			t.Logf("found in %d of 5 blocks of 20 seeds", found)
			require.GreaterOrEqual(t, found, 4)
		})
	}
}

func TestShopRepeatsInAnotherProcess(t *testing.T) {
	shell := shopModule(t, map[string][]string{"shop_test.go": {"func twoReplicas", `
		func TestHashes(t *testing.T) {
			for seed := range uint64(` + fmt.Sprint(*serviceSeeds) + `) {
				r := simtest.Try(t, sim.Config{Faults: sim.AllFaults | sim.AppFaults}, seed, twoReplicas)
				require.Empty(t, r.Failures, seed)
				fmt.Println(seed, r.Hash)
			}
		}
		func twoReplicas`}})
	out, err := shell(`for n in 1 4; do GOMAXPROCS=$n shop/shop.test -test.run Hashes > $n.out || cat $n.out; done
		cmp 1.out 4.out; tail -n 1 1.out`)
	require.NoError(t, err, out)
	require.Equal(t, "PASS\n", out)
}
