package run

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// latitude says how far the clients of a scenario may differ from those of production. Each level includes the earlier
// ones. All levels draw the commit modes, and the options that must change no result.
type latitude int8

const (
	// defaultLimits is for scenarios that measure times or count requests.
	defaultLimits latitude = iota - 1
	// anySizes draws the sizes of batches, pages and caches.
	anySizes
	// anyTimeouts draws timeouts, TTLs and store limits, with which calls still succeed on a healthy cluster.
	anyTimeouts
	// anyFailures draws limits and hooks that make calls fail.
	anyFailures
)

// shortLockTTL is the lock TTL below which a lock can expire during an ordinary commit.
const shortLockTTL = 100 * time.Millisecond

// clientSettings holds what a trial has drawn for all its clients. A scenario may change it before it opens them.
type clientSettings struct {
	knobs    sm.Knobs
	options  []app.ClientOption
	latitude latitude
	// fast enables 1PC and async commit. The others give most clients a store limit, or an attempt timeout.
	fast, storeLimits, attemptTimeouts bool
}

// drawClients draws the clients' options. The first value of each knob is the production default.
func (t *trial) drawClients(s *setup) {
	t.knobs, t.latitude = sm.DefaultKnobs(), s.clients
	if t.fast = !s.twoPhase && t.has("fast commits", 2); t.fast {
		t.options = append(t.options, app.FastCommits())
	}
	if t.has("logger", 4) {
		t.options = append(t.options, app.WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil))),
			app.WithFlightRecorder(64, func(io.Reader) {}))
	}
	if !t.has("no hooks", 4) { // hooks change the path of a call
		t.options = append(t.options, app.WithHooks(errorChecker{t}))
	}
	if !s.TimestampService && t.has("TiDB origin", 6) {
		t.options = append(t.options, app.WithTiDBOrigin())
	}
	k := &t.knobs
	if s.clients >= anySizes {
		k.RegionsPerLoad = t.pick(k.RegionsPerLoad, 2)
		k.Workers = t.pick(k.Workers, 4, 1)
		k.CommitBatchBytes = t.pick(k.CommitBatchBytes, 256, 1)
		k.SplitBytes = 30 // applies only to transactions that enable splitting
		k.BatchGetKeys = t.pick(k.BatchGetKeys, 3, 1)
		k.RawBatchKeys = t.pick(k.RawBatchKeys, 3, 1)
		k.ScanPage = t.pick(k.ScanPage, 5, 1)
		k.ResolveLiteKeys = t.pick(k.ResolveLiteKeys, 2)
		k.TxnStatusEntries = t.pick(k.TxnStatusEntries, 4)
	}
	if s.clients >= anyTimeouts {
		k.RequestTimeout = t.pick(k.RequestTimeout, 5*time.Second, time.Second, 200*time.Millisecond)
		k.ScanTimeout = t.pick(k.ScanTimeout, k.RequestTimeout)
		k.PDTimeout = t.pick(k.PDTimeout, 500*time.Millisecond)
		k.RegionTTL = t.pick(k.RegionTTL, time.Second)
		k.RegionTTLJitter = k.RegionTTL / 10
		k.LockTTL = t.pick(k.LockTTL, 500*time.Millisecond, 2*time.Millisecond, 700*time.Millisecond+time.Microsecond)
		if k.LockTTL < shortLockTTL {
			k.MaxLockTTL = k.LockTTL // otherwise the size of any transaction would raise its TTL
		}
		t.storeLimits, t.attemptTimeouts = t.has("store limit", 11), t.has("attempt timeout", 13)
	}
	if s.clients >= anyFailures {
		k.MaxTxnLife = t.pick(k.MaxTxnLife, time.Second)
		k.MaxCommitAge = t.pick(k.MaxCommitAge, time.Second)
		if t.has("admission", 11) {
			t.options = append(t.options, app.WithHooks(randomAdmission{t}))
		}
		// With short probes, proxies are found, lost and replaced within one run.
		if k.Forwarding = t.has("forwarding", 10); k.Forwarding {
			k.ProbeTimeout, k.ProbeInterval = 200*time.Millisecond, 200*time.Millisecond
		}
	}
}

// withOptions returns the trial's options, followed by own.
func (t *trial) withOptions(own []app.ClientOption) []app.ClientOption {
	t.observer.invariants.LocksLive(t.knobs.LockTTL)
	return slices.Concat([]app.ClientOption{app.WithKnobs(t.knobs), app.WithVisitor(&t.triples)}, t.options, own)
}

// open adds a client with the trial's options and opts. It panics if they are invalid.
func (t *trial) open(name string, opts ...app.ClientOption) (*app.Client, *sim.Client) {
	var own []app.ClientOption
	if t.attemptTimeouts && t.random.IntN(4) > 0 {
		// The timeouts range from less than any round trip to more than an ordinary one.
		d := t.pick(10*time.Microsecond, time.Millisecond, 20*time.Millisecond)
		own = append(own, app.WithTxnDefaults(app.AttemptTimeout(d)))
	}
	limit := math.MaxInt
	if t.storeLimits && t.random.IntN(4) > 0 {
		limit = t.pick(1, 2, 3)
		own = append(own, app.WithStoreLimit(limit))
	}
	var slots *slotChecker
	if t.latitude >= anyTimeouts { // also without a limit, since faults alone can create a window or a backlog
		slots = newSlotChecker(t, limit)
		own = append(own, app.WithVisitor(slots))
	}
	db, process, err := embed.Tasks(t.world, name, t.random.Uint64(), t.withOptions(append(own, opts...))...)
	if err != nil {
		panic(err)
	}
	t.observer.slots[process] = slots
	return db, process
}

// errorChecker is an [app.CallHook] that reports the errors that nothing explains, even if their caller ignores them.
type errorChecker struct{ *trial }

// OnCallStart implements [app.CallHook].
func (errorChecker) OnCallStart(ctx context.Context, _ app.CallStart) context.Context { return ctx }

// OnCallEnd implements [app.CallHook].
func (c errorChecker) OnCallEnd(_ context.Context, call app.CallEnd) {
	if errors.Is(call.Err, app.ErrInternal) || errors.Is(call.Err, app.ErrProtocol) {
		c.failf(verdict.Retries, "no fault explains the error: %v", call.Err)
	}
}

// randomAdmission is an [app.AdmitHook] that refuses, delays and tags requests at random until the cluster is healed.
type randomAdmission struct{ *trial }

var errRandomRefusal = errors.New("refused at random")

// Admit implements [app.AdmitHook].
func (a randomAdmission) Admit(_ context.Context, request app.RequestStart, key []byte) ([]byte, error) {
	if verb := request.Verb; verb.Upkeep() || verb == ports.VerbCommit || request.Cleanup {
		a.failf(verdict.Admission, "a %s request was offered for admission", verb.Command().Name)
	}
	if a.world.Healed() {
		return nil, nil
	}
	how := a.choose(32)
	if how >= 28 {
		a.world.Current().Sleep(100 * time.Microsecond << a.choose(14)) // up to 0.8 s, beyond many deadlines
	}
	if how == 27 || how == 28 {
		a.Marks[MarkRefused]++
		return nil, errRandomRefusal
	}
	return key[:min(len(key), how%4)], nil
}
