package txn

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// This test runs commits against a cluster that randomly drops, delays and rejects requests. Once all requests have
// arrived, the reported outcome must match the stored data.
func TestReportedOutcomeMatchesStoredData(t *testing.T) {
	outcomes, modes, pessimistic := map[OutcomeKind]int{}, map[Mode]int{}, map[Mode]int{}
	rapid.Check(t, func(t *rapid.T) {
		for range 10 { // ten calls of Check would draw the same cases if the seed is fixed
			c := runRandomCommit(t, drawParams(t))
			o := c.Outcome()
			outcomes[o.Kind]++
			switch {
			case o.Kind != Committed:
			case c.common.pessimistic():
				pessimistic[o.Mode]++
			default:
				modes[o.Mode]++
			}
		}
	})
	if !testing.Short() { // a short run has too few cases
		for kind := Unknown; kind <= Aborted; kind++ {
			if outcomes[kind] == 0 {
				t.Errorf("no caller got outcome %d: the test shows nothing about it", kind)
			}
		}
		for mode := TwoPhase; mode <= OnePhase; mode++ {
			if modes[mode] == 0 || pessimistic[mode] == 0 {
				t.Errorf("no transaction was committed in mode %d: the test shows nothing about it", mode)
			}
		}
	}
}

// The primary of an async commit expires while another key has only its pessimistic lock. That key's prewrite arrives
// after the lock resolution, and must not commit the transaction.
func TestPrewriteAfterResolutionDoesNotCommit(t *testing.T) {
	p := params(view(t, "put a v", "put d v"))
	p.Fast, p.Causal, p.Deadline = true, true, began.Add(time.Minute)
	p.Locks = Locks{Keys: coretest.Keys("a", "d"), Primary: []byte("a"), ForUpdateTS: ms(1000)}
	rapid.Check(t, func(t *rapid.T) {
		w := newCommitCluster(t, p, drawBatchBytes(t))
		for w.Start(w.c); !w.Data.Lock(w.primary).AsyncCommit; {
			w.performNext()
		}
		require.Equal(t, ports.KindPessimisticLock, w.Data.Lock(w.last).Kind)
		w.Now = w.Now.Add(4 * time.Second)
		w.resolveExpiredPrimary()
		w.runToEnd()
		require.Equal(t, Aborted, w.c.Outcome().Kind)
		require.Zero(t, w.commitTS(w.primary)+w.commitTS(w.last))
	})
}

func drawBatchBytes(t *rapid.T) int { return rapid.SampledFrom([]int{3, 100}).Draw(t, "batch") }

func runRandomCommit(t *rapid.T, p Params) *Commit {
	w := newCommitCluster(t, p, drawBatchBytes(t))
	w.Env.Knobs.MaxCommitAge = rapid.SampledFrom([]time.Duration{24 * time.Hour, 3 * time.Second}).Draw(t, "greatest age")
	w.drawForeign()
	w.dropCommitReplies = w.Draw(0, 7, "deaf") == 0
	w.Start(w.c)
	for steps := w.Draw(0, 40, "steps"); steps > 0 && !w.c.Done(); steps-- {
		w.randomStep()
	}
	w.runToEnd()
	if w.c.Outcome().Kind != Unknown && w.c.Trouble() == nil && len(w.Late) == 0 {
		require.Empty(t, w.lockedKeys(), "locks were left behind")
	}
	for _, e := range w.inFlight() {
		w.Deliver(e)
	}
	w.resolveAll()
	w.verify()
	return w.c
}

func drawParams(t *rapid.T) Params {
	var b buffer.Buffer
	for i := range rapid.IntRange(1, 5).Draw(t, "keys") {
		k := []byte(fmt.Sprint(string(rune('a'+rapid.IntRange(0, 7).Draw(t, "key"))), i))
		switch rapid.IntRange(0, 3).Draw(t, "verb") {
		case 0, 1:
			b.Put(k, []byte("v"))
		case 2:
			b.Insert(k, []byte("v"))
		case 3:
			b.Delete(k)
		}
	}
	p := params(b.View())
	p.Fast, p.Causal = rapid.Bool().Draw(t, "fast"), rapid.Bool().Draw(t, "causal")
	p.Deadline = began.Add(time.Duration(rapid.IntRange(1, 8).Draw(t, "seconds")) * time.Second)
	if rapid.Bool().Draw(t, "pessimistic") {
		p.Locks = drawLocks(t, &p.View)
	}
	return p
}

// drawLocks draws pessimistic locks on some written keys, and on one key that is not written.
func drawLocks(t *rapid.T, v *buffer.View) Locks {
	keys := [][]byte{[]byte("a")}
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		if rapid.Bool().Draw(t, "locked") {
			keys = append(keys, c.Key())
		}
	}
	return Locks{Keys: keys, Primary: rapid.SampledFrom(keys).Draw(t, "primary"), ForUpdateTS: ms(1000)}
}

// drawForeign sometimes leaves a lock or a record of another transaction on the last key.
func (w *commitCluster) drawForeign() {
	if w.Data.Lock(w.last) != nil {
		return
	}
	l := mvcc.Lock{Primary: []byte("p"), StartTS: ms(900), TTL: 1000, TxnSize: 1}
	switch w.Draw(0, 5, "foreign") {
	case 0: // an expired lock
		l.StartTS, l.TTL = ms(500), 100
		w.Data.PutLock(w.last, l)
	case 1: // a live lock that expires later
		w.Data.PutLock(w.last, l)
		w.Data.PutLock(l.Primary, l)
	case 2: // a secondary lock of a committed transaction
		w.Data.PutLock(w.last, l)
		w.Put(l.Primary, "v", l.StartTS, ms(950))
	case 3: // a version after start_ts
		w.Put(w.last, "v", ms(1001), ms(1002))
	}
}

// randomStep performs one random event: a fault, another client's action, or a response.
func (w *commitCluster) randomStep() {
	switch w.Draw(0, 13, "what") {
	case 0:
		w.Now = w.Now.Add(time.Duration(w.Draw(1, 2000, "ms")) * time.Millisecond)
	case 1:
		w.Split([]byte{'a' + byte(w.Draw(1, 7, "at"))})
	case 2:
		w.pushMinCommitTS()
	case 3:
		w.resolveExpiredPrimary()
	case 4:
		if len(w.Late) > 0 {
			i := w.Draw(0, len(w.Late)-1, "late")
			w.Deliver(w.Late[i])
			w.Late = slices.Delete(w.Late, i, i+1)
		}
	case 5:
		if !w.cancelled && w.Draw(0, 3, "cancel") == 0 {
			w.cancelled, w.mayBeUnknown = true, w.mayBeUnknown || w.c.Committing()
			w.Feed(ports.Event{Kind: ports.EventCancel})
		}
	case 10:
		w.runGC()
	case 11:
		w.forceTwoPhase = !w.forceTwoPhase
	case 12:
		w.toggleCompetingLock()
	case 13:
		w.losePessimisticLock()
	default:
		if len(w.Pending) > 0 {
			e := w.Pick()
			ev := w.drawResponse(e)
			ev.Tok = e.Tok
			w.Feed(ev)
		}
	}
}

// commitFaults are the faults of a commit's requests. After those that are ambiguous, the client cannot know whether
// the request was applied.
var commitFaults = []struct {
	inject    coretest.Fault
	ambiguous bool
}{
	{coretest.Lost(coretest.NotExecuted), true},
	{coretest.Lost(coretest.Executed), true},
	{coretest.Lost(coretest.ExecutedLate), true},
	{coretest.Unsent(), false},
	{coretest.Rejected(ports.FaultMaxTimestampNotSynced, coretest.NotExecuted), false},
	{coretest.Rejected(ports.FaultStaleCommand, coretest.ExecutedLate), true}, // the leader stopped tracking the proposal
	{coretest.Rejected(ports.FaultUndeterminedResult, coretest.Executed), true},
	{}, {}, {}, {},
	{coretest.Rejected(ports.FaultRegionNotFound, coretest.MaybeExecuted), true}, // the peer was destroyed
}

// drawResponse performs an effect, normally or with a random fault.
func (w *commitCluster) drawResponse(e *sm.Effect) ports.Event {
	if e.Kind == sm.EffectTimestamp && w.Draw(0, 9, "refused") == 9 {
		return coretest.Disconnected(ports.EventRefused)
	}
	if e.Kind != sm.EffectSend {
		return w.Perform(e)
	}
	n := w.Draw(0, len(commitFaults)-1, "fault")
	// TiKV returns a transient Abort error. After a lost request, it must not hide that the request may have been applied.
	if canDecide(e) && (w.mayBeUnknown && w.Flip("abort") || n == len(commitFaults)-2) {
		abort := ports.KeyError{Kind: ports.KeyAbort}
		if e.Request.Verb() == ports.VerbPrewrite {
			return coretest.Reply(&ports.PrewriteReply{Errors: []ports.KeyError{abort}})
		}
		return coretest.Reply(&ports.CommitReply{Err: &abort})
	}
	if f := commitFaults[n]; f.inject != nil {
		w.mayBeUnknown = w.mayBeUnknown || f.ambiguous && canDecide(e)
		return f.inject(w.Cluster, e)
	}
	return w.perform(e)
}

// verify compares the outcome that the caller got with the state of the store.
func (w *commitCluster) verify() {
	t, o, at := w.T, w.c.Outcome(), w.commitTS(w.primary)
	require.True(t, w.Answers == 1 && w.c.Answered(), "answered %d times", w.Answers)
	for _, k := range w.c.writes.locked {
		require.Equal(t, at, w.commitTS(k), "the commit_ts of the primary and of %q", k)
	}
	switch o.Kind {
	case Committed:
		require.Equal(t, at, o.CommitTS, "the stored and the reported commit_ts")
	case Aborted:
		require.Zero(t, at, "reported as aborted (%s), is committed", failureText(&o.Failure))
	case Unknown:
		require.True(t, w.mayBeUnknown, "unknown (%s), though no request that decides was lost", failureText(&o.Failure))
	}
	require.True(t, o.Kind == Committed || o.Failure.Failed(), "no reason given")
}
