package lock

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// modelTxn is the state of one transaction in a modelServer.
type modelTxn struct {
	commit  ports.Timestamp // 0 if not committed
	alive   bool
	ttl     uint64
	pushed  bool
	primary string
	// primaryMissing is true if the primary has not been written. The transaction is then alive until its locks expire.
	primaryMissing bool
}

// modelServer responds to a resolver's requests from fixed transaction states. It records the removed locks with their
// commit_ts.
type modelServer struct {
	txns      map[ports.Timestamp]modelTxn
	currentTS ports.Timestamp
	removed   map[string]ports.Timestamp
	cached    map[ports.Timestamp]ports.Timestamp
	// earlyRollback is set by a request that rolls back a transaction that still has a live lock.
	earlyRollback *ports.CheckTxnStatusRequest
}

func (s *modelServer) serve(_ ports.KeyRange, e *sm.Effect) ports.Reply {
	req, ok := e.Request.(*ports.ResolveLockRequest)
	if !ok {
		return s.status(e.Request.(*ports.CheckTxnStatusRequest))
	}
	for _, k := range req.Keys {
		s.removed[fmt.Sprintf("%s@%d", k, req.StartTS)] = req.CommitTS
	}
	return &ports.ResolveLockReply{}
}

func (s *modelServer) status(req *ports.CheckTxnStatusRequest) ports.Reply {
	f := s.txns[req.LockTS]
	r := &ports.CheckTxnStatusReply{CommitTS: f.commit}
	switch {
	case f.primaryMissing && !req.RollbackIfNotExist:
		r.Err = &ports.KeyError{Kind: ports.KeyTxnNotFound, StartTS: req.LockTS}
	case f.primaryMissing && f.alive:
		s.earlyRollback = req
	case f.primaryMissing:
		r.Action = ports.ActionLockNotExistRollback
	case f.alive:
		r.TTL, r.Lock = f.ttl, &ports.Lock{}
		if f.pushed && req.CallerStartTS != 0 {
			r.Action = ports.ActionMinCommitTSPushed
		}
	}
	return r
}

// expect is the reference implementation: it computes the expected result of a round.
func (s *modelServer) expect(purpose Purpose, caller ports.Timestamp) (
	ignore, through []ports.Timestamp, wait time.Duration) {
	for start, f := range s.txns {
		switch {
		case f.alive && f.pushed && purpose == Read:
			ignore = append(ignore, start)
		case f.alive:
			left := max(ts.Until(start, f.ttl, s.currentTS), time.Millisecond)
			if wait == 0 || left < wait {
				wait = left
			}
		case purpose == Write:
		case f.commit != 0 && f.commit <= caller:
			through = append(through, start)
		default:
			ignore = append(ignore, start)
		}
	}
	slices.Sort(ignore)
	slices.Sort(through)
	return ignore, through, wait
}

func drawTxn(t *rapid.T, start ports.Timestamp) modelTxn {
	f := modelTxn{primary: rapid.SampledFrom([]string{"a", "n"}).Draw(t, "primary")}
	switch rapid.IntRange(0, 3).Draw(t, "fate") {
	case 3:
		f.primaryMissing = true
	case 0:
		f.commit = start + ports.Timestamp(rapid.Uint64Range(1, 200<<ports.LogicalBits).Draw(t, "commit"))
	case 1:
		f.alive, f.ttl, f.pushed = true, rapid.Uint64Range(0, 500).Draw(t, "ttl"), rapid.Bool().Draw(t, "pushed")
	}
	return f
}

// The test runs one round over random locks, with reordered, lost and duplicated responses. The round must finish with
// the reference result. Exactly the locks of finished transactions must be removed, each with its own transaction's
// outcome.
func TestRoundMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		purpose := rapid.SampledFrom([]Purpose{Read, Write}).Draw(t, "purpose")
		root := &resolverRoot{spec: Spec{Purpose: purpose, CallerTS: ms(100), Deadline: ports.Never}}
		s := &modelServer{
			txns: map[ports.Timestamp]modelTxn{}, currentTS: ms(300), removed: map[string]ports.Timestamp{},
			cached: map[ports.Timestamp]ports.Timestamp{},
		}
		for range rapid.IntRange(1, 8).Draw(t, "locks") {
			start := ms(int64(rapid.IntRange(10, 14).Draw(t, "start")))
			if _, known := s.txns[start]; !known {
				s.txns[start] = drawTxn(t, start)
			}
			l := prewriteLock(rapid.SampledFrom([]string{"a", "b", "n", "z"}).Draw(t, "key"))
			l.StartTS, l.Primary = start, []byte(s.txns[start].primary)
			l.TTL = rapid.SampledFrom([]uint64{100, 280, 300, 3000}).Draw(t, "life")
			if f := s.txns[start]; f.primaryMissing {
				f.ttl = max(f.ttl, l.TTL)
				f.alive = !ts.Expired(start, f.ttl, s.currentTS)
				s.txns[start] = f
			}
			root.locks = append(root.locks, l)
		}
		c := newLossyCluster(t, s.currentTS, s.learn)
		c.Env.Knobs.Workers, c.Serve = c.Draw(1, 4, "workers"), s.serve
		runRound(c, root)
		s.check(t, root, purpose)
	})
}

// newLossyCluster returns a cluster of two regions, split at m, that loses some requests and replies. Its clock stands
// at now. learn gets the facts that the machine reports.
func newLossyCluster(t *rapid.T, now ports.Timestamp, learn func(f *ports.Fact)) *coretest.Cluster {
	c := coretest.NewCluster(t, "m")
	c.LastTS, c.Frozen, c.FaultsLeft = now, true, math.MaxInt
	c.Faults = append(make([]coretest.Fault, 18), coretest.Lost(coretest.Executed), coretest.Lost(coretest.NotExecuted))
	c.Observe = func(e *sm.Effect) {
		if e.Kind == sm.EffectLearn {
			learn(e.Fact)
		}
	}
	return c
}

// runRound responds to a resolver's effects until none is outstanding.
func runRound(c *coretest.Cluster, root *resolverRoot) {
	for c.Start(root); len(c.Pending) > 0; {
		c.Step()
	}
}

// learn records a status reported to the cache, or locks handed to the cleaner.
func (s *modelServer) learn(fact *ports.Fact) {
	switch fact.Kind {
	case ports.FactTxn:
		s.cached[fact.StartTS] = fact.CommitTS
	case ports.FactLocksLeft:
		for _, k := range fact.Left.Keys {
			s.removed[fmt.Sprintf("%s@%d", k, fact.StartTS)] = fact.CommitTS
		}
	default:
	}
}

func (s *modelServer) check(t *rapid.T, root *resolverRoot, purpose Purpose) {
	if s.earlyRollback != nil {
		t.Fatalf("T%d is rolled back although one of its locks lives", s.earlyRollback.LockTS.Physical())
	}
	r := &root.resolver
	if !r.Resolved() || r.Result().Failure.Failed() {
		t.Fatalf("%s: %+v", r, r.Result())
	}
	ignore, through, wait := s.expect(purpose, root.spec.CallerTS)
	gotIgnore := slices.Sorted(slices.Values(r.ResolvedLocks()))
	gotThrough := slices.Sorted(slices.Values(r.CommittedLocks()))
	if !slices.Equal(gotIgnore, ignore) || !slices.Equal(gotThrough, through) || r.Result().Wait != wait {
		t.Fatalf("ignore %v, read through %v, wait %v; want %v, %v, %v", gotIgnore, gotThrough, r.Result().Wait,
			ignore, through, wait)
	}
	for start, commit := range s.cached {
		if f := s.txns[start]; f.alive || f.commit != commit {
			t.Fatalf("T%d is remembered as committed at %d; it is %+v", start.Physical(), commit, f)
		}
	}
	met := map[ports.Timestamp]map[string]bool{}
	for _, l := range root.locks {
		if met[l.StartTS] == nil {
			met[l.StartTS] = map[string]bool{}
		}
		met[l.StartTS][string(l.Key)] = true
	}
	for start, keys := range met {
		f := s.txns[start]
		for k := range keys {
			commit, gone := s.removed[fmt.Sprintf("%s@%d", k, start)]
			onlyPrimary := len(keys) == 1 && k == f.primary
			if want := !f.alive && !onlyPrimary; gone != want || gone && commit != f.commit {
				t.Fatalf("lock %s of T%d: removed %v at %d, want %v at %d", k, start.Physical(), gone, commit,
					want, f.commit)
			}
		}
	}
}
