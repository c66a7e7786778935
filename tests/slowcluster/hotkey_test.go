package slowcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const hotWriters = 50

var hotKey = []byte("count")

// A hotKind is a kind of transaction. calls is how many of them the writers run in all.
type hotKind struct {
	name    string
	calls   int
	run     func(ctx context.Context, tx *app.Txn, call int) error
	options []app.TxnOption
}

var hotKinds = []hotKind{
	{"blind", 200, func(_ context.Context, tx *app.Txn, _ int) error { return tx.Put(hotKey, v) }, nil},
	{"optimistic", 200, readAndWrite, nil},
	{"pessimistic", 200, lockAndWrite, []app.TxnOption{app.Pessimistic()}},
	{"secondLock", 200, lockRowFirst, []app.TxnOption{app.Pessimistic()}},
	{"serializable", hotWriters, addRowAndCount, []app.TxnOption{app.Serializable()}},
	{"noCommonKey", hotWriters, addRow, []app.TxnOption{app.Serializable()}},
	{"guardKey", hotWriters, lockAndAddRow, []app.TxnOption{app.Serializable(), app.Pessimistic()}},
}

func rowKey(call int) []byte { return fmt.Append(nil, "n/", call) }

func readAndWrite(ctx context.Context, tx *app.Txn, _ int) error {
	if _, err := tx.Get(ctx, hotKey); err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	return tx.Put(hotKey, v)
}

func lockAndWrite(ctx context.Context, tx *app.Txn, _ int) error {
	if _, err := tx.GetForUpdate(ctx, hotKey); err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	return tx.Put(hotKey, v)
}

func lockRowFirst(ctx context.Context, tx *app.Txn, call int) error {
	if _, err := tx.Lock(ctx, [][]byte{rowKey(call)}); err != nil {
		return err
	}
	return lockAndWrite(ctx, tx, call)
}

// addRow scans all rows, and adds one.
func addRow(ctx context.Context, tx *app.Txn, call int) error {
	for _, err := range tx.Scan(ctx, app.Prefix([]byte("n/")), app.KeysOnly()) {
		if err != nil {
			return err
		}
	}
	return tx.Put(rowKey(call), v)
}

func addRowAndCount(ctx context.Context, tx *app.Txn, call int) error {
	if err := addRow(ctx, tx, call); err != nil {
		return err
	}
	return tx.Put(hotKey, v)
}

func lockAndAddRow(ctx context.Context, tx *app.Txn, call int) error {
	if err := lockAndWrite(ctx, tx, call); err != nil {
		return err
	}
	return addRow(ctx, tx, call)
}

// A hotCell is one run of the writers. With far, the first and every second client has a round trip of 30 ms to the
// store and to PD. A slow store serves 100 reads and 100 writes a second.
type hotCell struct {
	kind      *hotKind
	clients   int
	far, slow bool
}

func (c hotCell) String() string {
	distance, speed := "near", "quick"
	if c.far {
		distance = "far"
	}
	if c.slow {
		speed = "slow"
	}
	return fmt.Sprintf("%s/%d/%s/%s", c.kind.name, c.clients, distance, speed)
}

// hotResult has the requests for each commit, the duration of the longest call, and the number of calls that failed.
type hotResult struct {
	requests float64
	longest  time.Duration
	failed   int
}

// hotBounds has the worst acceptable results. The first pattern that matches a cell applies.
var hotBounds = []struct {
	pattern string
	hotResult
}{
	{"blind/1/far/quick", hotResult{20, 12 * sec, 0}},
	{"blind/*/*/*", hotResult{8, 8 * sec, 0}},
	{"pessimistic/*/near/quick", hotResult{4, sec, 0}},
	{"pessimistic/*/*/*", hotResult{10, 10 * sec, 0}},
	{"serializable/*/near/quick", hotResult{40, sec, 0}},
	{"serializable/*/*/*", hotResult{40, 30 * sec, 0}},
	{"guardKey/*/near/quick", hotResult{12, sec, 0}},
	{"guardKey/*/*/*", hotResult{22, 20 * sec, 0}},
	// These kinds do not suit a hot key. docs/transactions.md#hot-keys-and-counters has the remedies.
	{"optimistic/*/near/quick", hotResult{25, 2 * sec, 0}},
	{"optimistic/*/far/quick", hotResult{50, 20 * sec, 0}},
	{"optimistic/*/*/slow", hotResult{100, 45 * sec, 40}},
	{"secondLock/*/near/quick", hotResult{20, sec, 0}},
	{"secondLock/*/far/quick", hotResult{160, 25 * sec, 0}},
	{"secondLock/*/*/slow", hotResult{250, 45 * sec, 140}},
	{"noCommonKey/*/near/quick", hotResult{200, 5 * sec, 0}},
	{"noCommonKey/*/far/quick", hotResult{250, 40 * sec, 0}},
	{"noCommonKey/*/*/slow", hotResult{9000, 80 * sec, hotWriters - 1}},
}

// hotSample has the cells that run without TIKVX_FULL_SIZE.
var hotSample = []string{"pessimistic/50/far/slow", "serializable/10/near/slow"}

// Each kind of transaction commits on a hot key with a bounded number of requests, and within a bounded time.
func TestLargeCrowdOnAHotKey(t *testing.T) {
	for i := range hotKinds {
		for _, clients := range []int{1, 10, 50} {
			for variant := range 4 {
				c := hotCell{&hotKinds[i], clients, variant&1 != 0, variant&2 != 0}
				if os.Getenv("TIKVX_FULL_SIZE") != "" || slices.Contains(hotSample, c.String()) {
					t.Run(c.String(), c.check)
				}
			}
		}
	}
}

func (c hotCell) check(t *testing.T) {
	t.Parallel()
	r := c.measure(t)
	t.Logf("%v: %.1f requests a commit, longest call %v, %d failed", c, r.requests, r.longest.Round(10*ms), r.failed)
	for _, bound := range hotBounds {
		if ok, _ := path.Match(bound.pattern, c.String()); ok {
			require.LessOrEqual(t, r.requests, bound.requests)
			require.LessOrEqual(t, r.longest, bound.longest)
			require.LessOrEqual(t, r.failed, bound.failed)
			return
		}
	}
	t.Fatal("the cell has no bounds")
}

func (c hotCell) measure(t *testing.T) (r hotResult) {
	cfg := sim.Config{Seed: 1, Stores: 1, Splits: [][]byte{[]byte("n/")}}
	if c.slow {
		cfg.Reads.PerSecond, cfg.Writes.PerSecond = 100, 100
	}
	w, err := sim.New(cfg)
	require.NoError(t, err)
	defer w.Close()
	const distance = 30 * ms
	dbs, far := make([]*app.Client, c.clients), map[string]bool{}
	for i := range dbs {
		name := fmt.Sprint("client", i)
		dbs[i], _, err = embed.Tasks(w, name, uint64(i)+1, app.FastCommits())
		require.NoError(t, err)
		if c.far && i%2 == 0 {
			far[name] = true
			w.DelayPD(name, distance)
		}
	}
	requests, calls, running := 0, 0, hotWriters
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		requests++
		if far[x.Client] {
			x.OnReply(func(ports.Reply) { x.Delay(distance / 2) })
			x.Delay(distance / 2)
		}
	})
	for i := range hotWriters {
		w.Go("writer", func(*sim.Task) {
			for calls < c.kind.calls {
				calls++
				call, began := calls, w.Now()
				run := func(ctx context.Context, tx *app.Txn) error { return c.kind.run(ctx, tx, call) }
				if dbs[i%c.clients].Update(context.Background(), run, c.kind.options...) != nil {
					r.failed++
				}
				r.longest = max(r.longest, w.Now().Sub(began))
			}
			running--
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return running == 0 }))
	r.requests = float64(requests) / float64(max(calls-r.failed, 1))
	return r
}
