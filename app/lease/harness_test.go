package lease

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	ttl            = 6 * time.Second
	twoThirdsOfTTL = 4 * time.Second
	// pastTTL exceeds ttl by more than a tick of PD's clock.
	pastTTL = ttl + 100*time.Millisecond
	// leaseKey has the lease, and dataKey the token of the last fenced write. They are in different regions.
	leaseKey = "leader"
	dataKey  = "work"
)

func twoRegions() sim.Config { return sim.Config{Splits: [][]byte{[]byte("m")}} }

// world is a simulated cluster with the clients of two candidates.
type world struct {
	*simtest.World
	ctx      context.Context
	ada, bob *app.Client
	// clientOptions has the options of both clients.
	clientOptions []app.ClientOption
}

func newWorld(w *simtest.World, opts ...app.ClientOption) *world {
	return &world{
		World: w, ctx: w.Context(), ada: w.Client("ada", opts...), bob: w.Client("bob", opts...),
		clientOptions: slices.Clip(opts),
	}
}

// run runs a test once without random faults, and then checks the invariants on the stored versions.
func run(t *testing.T, test func(*world), opts ...app.ClientOption) {
	runOn(t, twoRegions(), test, opts...)
}

func runOn(t *testing.T, cfg sim.Config, test func(*world), opts ...app.ClientOption) {
	result := simtest.Try(t, cfg, 1, func(sw *simtest.World, _ *app.Client) {
		w := newWorld(sw, opts...)
		test(w)
		w.checkVersions()
	})
	for _, f := range result.Failures {
		t.Errorf("%v\n%s", f, f.Trace)
	}
}

// runBoth is run with two-phase commit and with fast commits.
func runBoth(t *testing.T, test func(*world)) {
	t.Run("two-phase", func(t *testing.T) { run(t, test) })
	t.Run("fast", func(t *testing.T) { run(t, test, app.FastCommits()) })
}

func (w *world) acquire(db *app.Client, opts ...Option) *Lease {
	l, err := Acquire(w.ctx, db, []byte(leaseKey), append([]Option{TTL(ttl)}, opts...)...)
	w.NoErr(err)
	return l
}

func (w *world) release(leases ...*Lease) {
	for _, l := range leases {
		w.NoErr(l.Release(w.ctx))
	}
}

// holder returns the current holder, as bob sees it.
func (w *world) holder() (Holder, error) { return Get(w.ctx, w.snapshot(), []byte(leaseKey)) }

func (w *world) snapshot() *app.Snapshot {
	s, err := w.bob.Snapshot(w.ctx)
	w.NoErr(err)
	return s
}

// put writes a key as bob, or deletes it if value is nil.
func (w *world) put(key string, value []byte) {
	w.NoErr(w.bob.Update(w.ctx, func(_ context.Context, tx *app.Txn) error {
		if value == nil {
			return tx.Delete([]byte(key))
		}
		return tx.Put([]byte(key), value)
	}))
}

// readData reads dataKey from a snapshot as bob, which raises the store's max_ts.
func (w *world) readData() {
	_, err := w.snapshot().Exists(w.ctx, []byte(dataKey))
	w.NoErr(err)
}

func (w *world) stepClock(by time.Duration) { w.Do(func(c *sim.World) { c.StepClock(by) }) }

// writeToken returns a transaction that writes the lease's token to dataKey.
func writeToken(l *Lease) func(context.Context, *app.Txn) error {
	return func(_ context.Context, tx *app.Txn) error {
		return tx.Put([]byte(dataKey), strconv.AppendUint(nil, uint64(l.Token()), 10))
	}
}

// intercept calls f for each of ada's requests to a store, until remove is called.
func (w *world) intercept(f func(*sim.Exchange)) (remove func()) {
	var removes []func()
	for _, verb := range []ports.Verb{
		ports.VerbGet, ports.VerbBatchGet, ports.VerbScan, ports.VerbPrewrite, ports.VerbCommit, ports.VerbBatchRollback,
		ports.VerbCheckTxnStatus, ports.VerbCheckSecondaryLocks, ports.VerbResolveLock, ports.VerbTxnHeartBeat,
		ports.VerbPessimisticLock, ports.VerbPessimisticRollback,
	} {
		removes = append(removes, w.Intercept(verb, func(x *sim.Exchange) {
			if x.Client == "ada" {
				f(x)
			}
		}))
	}
	return func() {
		for _, remove := range removes {
			remove()
		}
	}
}

// holdPrewrite holds ada's next prewrite of key back until deliver is called. Meanwhile it drops those of her requests
// that could repeat the prewrite or roll it back.
func (w *world) holdPrewrite(key string) (deliver func()) {
	var held *sim.Exchange
	remove := w.intercept(func(x *sim.Exchange) {
		switch r := x.Request.(type) {
		case *ports.PrewriteRequest:
			switch {
			case string(r.Primary) != key:
			case held == nil:
				held = x
				x.Hold()
			default:
				x.Drop()
			}
		case *ports.GetRequest, *ports.CommitRequest:
		default:
			x.Drop()
		}
	})
	return func() {
		require.NotNil(w, held, "no prewrite was sent")
		w.Do(func(*sim.World) { held.Release() })
		time.Sleep(100 * time.Millisecond)
		remove()
	}
}

// versions returns the committed versions of a key, oldest first.
func (w *world) versions(key string) (list []sim.Version) {
	w.Do(func(c *sim.World) { list = slices.Clone(c.Versions([]byte(key))) })
	slices.Reverse(list)
	return list
}

// recordAt returns the record among the versions of a lease at a timestamp, or nil.
func recordAt(versions []sim.Version, ts ports.Timestamp) (record *Holder) {
	for _, v := range versions {
		if v.CommitTS <= ts {
			record, _ = decode(nil, v.Value)
		}
	}
	return record
}

// checkVersions checks that each fenced write has its token live at its commit timestamp, that tokens rise, and that no
// expired token was renewed.
func (w *world) checkVersions() {
	records := w.versions(leaseKey)
	for _, v := range w.versions(dataKey) {
		r := recordAt(records, v.CommitTS)
		if r == nil || strconv.FormatUint(uint64(r.Token), 10) != string(v.Value) || v.CommitTS > r.Expires {
			w.Errorf("stale write: token %s committed at %d, when the record was %+v", v.Value, v.CommitTS, r)
		}
	}
	var highest ports.Timestamp
	for _, v := range records {
		r, before := recordAt(records, v.CommitTS), recordAt(records, v.CommitTS-1)
		switch {
		case r == nil:
		case r.Token > highest:
			highest = r.Token
		case before == nil || before.Token != r.Token || v.CommitTS > before.Expires:
			w.Errorf("revived token: %+v was committed at %d, after %+v", r, v.CommitTS, before)
		}
	}
}

// requireEnded checks the cause of a lease's end.
func (w *world) requireEnded(l *Lease, cause error, text string) {
	require.ErrorIs(w, context.Cause(l.Context()), cause)
	require.ErrorContains(w, context.Cause(l.Context()), text)
}
