package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// overloadSize is the capacity of a store and the load on it.
type overloadSize struct {
	perSecond, clients int
	queue              time.Duration
	factor             float64
}

func overloadSizes() (sizes []overloadSize) {
	if os.Getenv("TIKVX_FULL_SIZE") == "" {
		return []overloadSize{{160, 1, 2 * time.Second, 2}}
	}
	for _, factor := range []float64{1.2, 2, 5} {
		sizes = append(sizes, overloadSize{1000, 1, 2 * time.Second, factor}, overloadSize{1000, 50, 2 * time.Second, factor})
	}
	return append(sizes, overloadSize{1000, 1, 200 * time.Millisecond, 5})
}

// cleanupSeconds returns how much longer the goodput may stay low in a mode. An async commit whose caller has left may
// have committed, so the client finishes or resolves each one that it had sent before the window.
func cleanupSeconds(mode []app.ClientOption) float64 {
	if len(mode) == 0 {
		return 0
	}
	return 15
}

// recoveredAt returns the second from which the goodput must be back. A mild overload takes longer to do damage.
func (s overloadSize) recoveredAt(mode []app.ClientOption) float64 {
	if s.factor < 2 && len(mode) == 0 {
		return 14
	}
	return 8 + cleanupSeconds(mode)
}

func TestLargeOverloadKeepsGoodput(t *testing.T) {
	for _, work := range []struct {
		name string
		call loadCall
		// requests is the number of requests that one call takes.
		requests, goal float64
		mode           []app.ClientOption
	}{
		{"get", loadGet, 1, 0.9, nil}, {"raw put", loadRawPut, 1, 0.9, nil}, {"batch get", loadBatchGet, 4, 0.75, nil},
		{"read two", loadReadEach(2), 2, 0.75, nil}, {"write two", loadWriteTwo, 4, 0.75, nil},
		{"write two fast", loadWriteTwo, 4, 0.75, []app.ClientOption{app.FastCommits()}},
	} {
		for _, size := range overloadSizes() {
			t.Run(fmt.Sprint(work.name, size), func(t *testing.T) {
				c, calls := capacityOf(size.perSecond, size.queue), float64(size.perSecond)/work.requests
				s := newLoadedStore(t, sim.Config{RawKeys: work.name == "raw put", Reads: c, Writes: c})
				// Merged puts would absorb the load, so that no window is needed.
				l := s.load(s.clients("c", size.clients, append(work.mode, app.WithoutMergedWrites())...), work.call)
				from := size.recoveredAt(work.mode)
				to, goal, drain := from+5, work.goal, 3.0
				if work.mode != nil && size.clients > 1 {
					// Small clients take each other's cleanup for a neighbour's load, so they need several trials.
					to, goal, drain = from+20, 0.5, 5
				}
				l.offer(calls/2, 0, 1).offer(calls*size.factor, 1, to).offer(calls/2, to, to+drain+2)
				s.finish()
				t.Logf("goodput %.2f, in the first 7 s %.2f", l.goodput(from, to)/calls, l.goodput(1, 8)/calls)
				require.GreaterOrEqual(t, l.goodput(from, to)/calls, goal)
				require.Zero(t, l.failures(to+drain))
				if strings.HasPrefix(work.name, "write two") {
					l.checkOutcomes()
				}
			})
		}
	}
}

// A client that takes its own commits for the load of others opens its window until no transaction finishes in time.
func TestLargeOverloadOfTransactionsStaysUnderControl(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		for seed, size := range overloadSizes() {
			c, calls := capacityOf(size.perSecond, size.queue), float64(size.perSecond)/4
			s := newLoadedStore(t, sim.Config{Writes: c})
			s.random = rand.New(rand.NewPCG(uint64(seed), 3))
			to := sized(60.0, 40.0) // async commits need ten seconds after each trial, so a short span depends on their phase
			l := s.load(s.clients("c", 1, mode...), loadWriteTwo).offer(calls/2, 0, 1).offer(calls*min(size.factor, 2), 1, to)
			s.finish()
			from := size.recoveredAt(mode)
			require.Greater(t, l.goodput(from, to)/calls, 0.75, "%v", size)
			// A lasting overload has further trials, and each begins with damage.
			for at := from; at < 40 && len(mode) == 0; at += 4 {
				require.Greater(t, l.goodput(at, at+4)/calls, 0.6, "%v, second %v", size, at)
			}
		}
	})
}

// With no window, each of the two clients gets about a quarter of the capacity.
func TestOverloadDoesNotStarveTransactionsBesideAClientThatDoesNotAdapt(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		s := newLoadedStore(t, sim.Config{Writes: capacityOf(600, 200*time.Millisecond)})
		l := s.load(s.clients("c", 1, mode...), loadWriteTwo).offer(150, 0, 18)
		s.load(s.clients("d", 1, app.WithoutOverloadControl()), loadWriteTwo).offer(150, 0, 18)
		s.finish()
		t.Logf("share of the capacity %.2f", l.goodput(10, 18)/150)
		require.Greater(t, l.goodput(10, 18)/150, 0.1)
	})
}

// checkOutcomes compares the results of loadWriteTwo with the stored keys.
func (l *openLoad) checkOutcomes() {
	for _, r := range l.results {
		l.store.must(func(ctx context.Context) error {
			return l.clients[0].View(ctx, func(ctx context.Context, snap *app.Snapshot) error {
				pairs, err := snap.BatchGet(ctx, [][]byte{loadKey(r.n, 0), loadKey(r.n, 1)})
				var e *app.Error
				unknown := errors.As(r.err, &e) && e.Outcome == app.Unknown
				if err == nil && (len(pairs) == 1 || !unknown && (len(pairs) == 2) != (r.err == nil)) {
					return errors.Join(fmt.Errorf("call %d has written %d keys", r.n, len(pairs)), r.err)
				}
				return err
			})
		})
	}
}

func TestOverloadIsReportedUntilItEnds(t *testing.T) {
	var log bytes.Buffer
	s := newLoadedStore(t, sim.Config{Reads: capacityOf(100, 2*time.Second)})
	l := s.load(s.clients("c", 1, app.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))), loadGet)
	sent := map[string]bool{}
	intercept(s.w, "c0", ports.VerbGet, func(x *sim.Exchange) { sent[string(x.Request.(*ports.GetRequest).Key)] = true })
	var during app.StoreHealth
	s.w.After(atSecond(3), func() { during = l.clients[0].Health().Stores[0] })
	l.offer(200, 0, 4).offer(20, 4, 8)
	s.finish()
	require.Positive(t, during.Reads.Window)
	require.Positive(t, during.Reads.Queued)
	require.Zero(t, during.Writes)
	// A window appears only after calls have missed their deadlines. The calls that are in the store's queue by then fail
	// without being shed, so the share counts the calls that start later.
	windowAt := l.results[slices.IndexFunc(l.results, func(r loadResult) bool { return r.err != nil })].end.
		Add(200 * time.Millisecond)
	var shed, laterShed, laterFailures uint64
	for _, r := range l.results {
		var e *app.Error
		isShed := errors.As(r.err, &e) && e.Awaited.Overloaded
		if isShed {
			shed++
		}
		if r.err != nil && r.start >= windowAt {
			laterFailures++
		}
		if isShed && r.start >= windowAt {
			laterShed++
		}
		if r.err != nil && !sent[string(loadKey(r.n, 0))] {
			require.ErrorIs(t, r.err, app.ErrUnavailable)
			require.ErrorContains(t, r.err, "to store 1, which is overloaded")
		}
	}
	require.Equal(t, app.StoreLoad{Shed: shed}, l.clients[0].Health().Stores[0].Reads)
	require.Greater(t, int(shed), l.failures(0)/2)
	require.InEpsilon(t, laterFailures, laterShed, 0.1) // the others get a slot, but wait behind the abandoned gets
	require.Equal(t, 1, strings.Count(log.String(), "a store is overloaded"))
	require.Equal(t, 1, strings.Count(log.String(), "a store is no longer overloaded"))
}

func TestOverloadOfWritesFailsNoRead(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		s := newLoadedStore(t, sim.Config{Writes: capacityOf(20, 2*time.Second)})
		clients := s.clients("c", 1, mode...)
		writes, reads := s.load(clients, loadWriteTwo).offer(50, 0, 5), s.load(clients, loadGet).offer(100, 0, 5)
		s.finish()
		require.Positive(t, writes.failures(0))
		require.Zero(t, reads.failures(0))
	})
}

func TestOverloadLeavesAShareBesideAClientThatDoesNotAdapt(t *testing.T) {
	s := newLoadedStore(t, sim.Config{Reads: capacityOf(200, 200*time.Millisecond)})
	l := s.load(s.clients("adapts", 1), loadGet).offer(200, 0, 12)
	other := s.load(s.clients("other", 1, app.WithoutOverloadControl()), loadGet).offer(200, 0, 12)
	s.finish()
	t.Logf("share of the capacity %.2f", l.goodput(2, 12)/200)
	require.Greater(t, l.goodput(2, 12), 200.0/4)
	require.Zero(t, other.clients[0].Health().Stores[0].Reads)
}

func TestOverloadByABurstWithLongDeadlinesFailsNoneOfIt(t *testing.T) {
	for _, opt := range []app.ClientOption{app.WithStoreLimit(0), app.WithStoreLimit(8)} {
		for _, timeout := range []time.Duration{time.Second, 10 * time.Second} {
			s := newLoadedStore(t, sim.Config{Reads: capacityOf(100, 0)})
			clients := s.clients("c", 1, opt)
			burst, steady := s.load(clients, loadGet).offer(700, 1, 2), s.load(clients, loadGet).offer(80, 0, 12)
			burst.timeout, steady.timeout = 10*time.Second, timeout
			s.finish()
			require.Zero(t, burst.failures(0))
		}
	}
}

func TestOverloadUnderAFixedLimitKeepsGoodput(t *testing.T) {
	s := newLoadedStore(t, sim.Config{Reads: capacityOf(100, 0)})
	l := s.load(s.clients("c", 1, app.WithStoreLimit(10), app.WithoutOverloadControl()), loadReadEach(2)).offer(150, 0, 8)
	s.finish()
	require.Greater(t, l.goodput(4, 8), 0.9*50)
}
