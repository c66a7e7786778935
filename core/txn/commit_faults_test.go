package txn

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// This test runs commits against a cluster that randomly drops, delays and rejects requests. Once all requests have
// arrived, the reported outcome must match the stored data.
func TestReportedOutcomeMatchesStoredData(t *testing.T) {
	outcomes, modes, pessimistic := map[OutcomeKind]int{}, map[Mode]int{}, map[Mode]int{}
	for range 10 {
		rapid.Check(t, func(t *rapid.T) {
			c := runRandomCommit(t)
			o := c.Outcome()
			outcomes[o.Kind]++
			switch {
			case o.Kind != Committed:
			case c.common.pessimistic():
				pessimistic[o.Mode]++
			default:
				modes[o.Mode]++
			}
		})
	}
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

// The primary of an async commit expires while another key has only its pessimistic lock. That key's prewrite arrives
// after the lock resolution, and must not commit the transaction.
func TestPrewriteAfterResolutionDoesNotCommit(t *testing.T) {
	var b buffer.Buffer
	first, last := []byte("a"), []byte("d")
	b.Put(first, []byte("v"))
	b.Put(last, []byte("v"))
	p := params(b.View())
	p.Fast, p.Causal, p.Deadline = true, true, began.Add(time.Minute)
	p.Locks = Locks{Keys: [][]byte{first, last}, Primary: first, ForUpdateTS: ms(1000)}
	w := newFakeCluster(p, 100)
	w.addPessimisticLocks(&p)
	w.feed(ports.Event{Kind: ports.EventStart})
	for !w.locks["a"].async {
		w.answer(slices.IndexFunc(w.pending, func(p pendingEffect) bool { return p.kind != sm.EffectArm }))
	}
	require.True(t, w.locks["d"].pessimistic)
	w.now = w.now.Add(4 * time.Second)
	w.resolveExpiredPrimary()
	require.True(t, w.runToEnd())
	require.Equal(t, Aborted, w.c.Outcome().Kind)
	require.Empty(t, w.commits)
}

func runRandomCommit(t *rapid.T) *Commit {
	p := drawParams(t)
	w := newFakeCluster(p, rapid.SampledFrom([]int{3, 100}).Draw(t, "batch"))
	w.addPessimisticLocks(&p)
	w.env.Knobs.MaxCommitAge = rapid.SampledFrom([]time.Duration{24 * time.Hour, 3 * time.Second}).Draw(t, "greatest age")
	drawForeign(t, w)
	w.dropCommitReplies = rapid.IntRange(0, 7).Draw(t, "deaf") == 0
	w.feed(ports.Event{Kind: ports.EventStart})
	cancelled := false
	for range rapid.IntRange(0, 40).Draw(t, "steps") {
		if w.c.Done() {
			break
		}
		randomStep(t, w, &cancelled)
	}
	if !w.runToEnd() {
		t.Fatalf("not done: %s, %d pending", w.c, len(w.pending))
	}
	if own := w.countOwnLocks(); own > 0 && w.c.Outcome().Kind != Unknown && w.c.Trouble() == nil && len(w.late) == 0 {
		t.Fatalf("%d locks were left behind", own)
	}
	for i := range w.pending {
		if w.pending[i].kind == sm.EffectSend {
			w.late = append(w.late, w.pending[i])
		}
	}
	for i := range w.late {
		w.deliver(&w.late[i])
	}
	w.resolve()
	verify(t, w)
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

// drawForeign sometimes leaves a lock or a record of another transaction on one of the keys.
func drawForeign(t *rapid.T, w *fakeCluster) {
	k := string(w.c.writes.keys[len(w.c.writes.keys)-1])
	if _, locked := w.locks[k]; locked {
		return
	}
	switch rapid.IntRange(0, 5).Draw(t, "foreign") {
	case 0: // an expired lock
		w.locks[k] = fakeLock{start: ms(500), ttl: 100, primary: "p"}
	case 1: // a live lock that expires later
		w.locks[k] = fakeLock{start: ms(900), ttl: 1000, primary: "p"}
		w.locks["p"] = w.locks[k]
	case 2: // a secondary lock of a committed transaction
		w.locks[k] = fakeLock{start: ms(900), ttl: 1000, primary: "p"}
		w.finish("p", ms(900), ms(950))
	case 3: // a version after start_ts
		w.finish(k, ms(1001), ms(1002))
	default:
	}
}

// randomStep performs one random event: a fault, another client's action, or a response.
func randomStep(t *rapid.T, w *fakeCluster, cancelled *bool) {
	switch rapid.IntRange(0, 13).Draw(t, "what") {
	case 13:
		w.losePessimisticLock()
	case 12:
		w.toggleCompetingLock()
	case 11:
		w.forceTwoPhase = !w.forceTwoPhase
	case 10:
		w.runGC()
	case 0:
		w.now = w.now.Add(time.Duration(rapid.IntRange(1, 2000).Draw(t, "ms")) * time.Millisecond)
	case 1:
		w.split(string(rune('a' + rapid.IntRange(1, 7).Draw(t, "at"))))
	case 2:
		w.pushMinCommitTS()
	case 3:
		w.resolveExpiredPrimary()
	case 4:
		if n := len(w.late); n > 0 {
			i := rapid.IntRange(0, n-1).Draw(t, "late")
			w.deliver(&w.late[i])
			w.late = append(w.late[:i], w.late[i+1:]...)
		}
	case 5:
		if !*cancelled && rapid.IntRange(0, 3).Draw(t, "cancel") == 0 {
			*cancelled = true
			w.mayBeUnknown = w.mayBeUnknown || w.c.Committing()
			w.feed(ports.Event{Kind: ports.EventCancel})
		}
	default:
		if n := len(w.pending); n > 0 {
			respond(t, w, rapid.IntRange(0, n-1).Draw(t, "pending"))
		}
	}
}

// respond completes pending effect i, normally or with a random fault.
func respond(t *rapid.T, w *fakeCluster, i int) {
	p := w.pending[i]
	if p.kind != sm.EffectSend {
		if p.kind == sm.EffectTimestamp && rapid.IntRange(0, 9).Draw(t, "refused") == 9 {
			w.remove(i)
			w.feed(ports.Event{Kind: ports.EventRefused, Tok: p.tok, Cause: ports.Cause{Kind: ports.CauseConnection}})
			return
		}
		w.answer(i)
		return
	}
	lost := ports.Event{Kind: ports.EventLost, Tok: p.tok, Cause: ports.Cause{Kind: ports.CauseConnection}}
	fault := rapid.IntRange(0, 11).Draw(t, "fault")
	if w.mayBeUnknown && p.canDecide() && rapid.Bool().Draw(t, "refused") {
		fault = 10 // an error after a lost request must not hide that the request may have been applied
	}
	switch fault {
	case 10: // TiKV returns a transient Abort error
		if p.canDecide() {
			w.remove(i)
			abort := ports.KeyError{Kind: ports.KeyAbort}
			var r ports.Reply = &ports.CommitReply{Err: &abort}
			if p.request.Verb() == ports.VerbPrewrite {
				r = &ports.PrewriteReply{Errors: []ports.KeyError{abort}}
			}
			w.feed(ports.Event{Kind: ports.EventReply, Tok: p.tok, Reply: r})
			return
		}
		w.answer(i)
	case 0: // the request is lost
		w.mayBeUnknown = w.mayBeUnknown || p.canDecide()
		w.remove(i)
		w.feed(lost)
	case 1: // the reply is lost
		w.mayBeUnknown = w.mayBeUnknown || p.canDecide()
		w.remove(i)
		w.deliver(&p)
		w.feed(lost)
	case 2: // the request arrives late
		w.mayBeUnknown = w.mayBeUnknown || p.canDecide()
		w.remove(i)
		w.late = append(w.late, p)
		w.feed(lost)
	case 3:
		w.remove(i)
		w.feed(ports.Event{Kind: ports.EventUnsent, Tok: p.tok, Cause: ports.Cause{Kind: ports.CauseConnection}})
	case 4:
		w.remove(i)
		w.feedRegionError(p.tok, ports.FaultMaxTimestampNotSynced)
	case 5: // the leader stopped tracking the proposal, which is applied later
		w.mayBeUnknown = w.mayBeUnknown || p.canDecide()
		w.remove(i)
		w.late = append(w.late, p)
		w.feedRegionError(p.tok, ports.FaultStaleCommand)
	case 6:
		w.mayBeUnknown = w.mayBeUnknown || p.canDecide()
		w.remove(i)
		w.deliver(&p)
		w.feedRegionError(p.tok, ports.FaultUndeterminedResult)
	case 11: // the peer was destroyed, and the other peers may have committed the proposal
		w.mayBeUnknown = w.mayBeUnknown || p.canDecide()
		w.remove(i)
		if rapid.Bool().Draw(t, "applied") {
			w.deliver(&p)
		}
		w.feedRegionError(p.tok, ports.FaultRegionNotFound)
	default:
		w.answer(i)
	}
}

func (w *fakeCluster) feedRegionError(tok ports.Tok, kind ports.FaultKind) {
	f := &ports.RegionFault{Kind: kind}
	w.feed(ports.Event{
		Kind: ports.EventReply, Tok: tok, Reply: &ports.CommitReply{ReplyHeader: ports.ReplyHeader{Fault: f}},
	})
}

// verify compares the outcome that the caller got with the state of the store.
func verify(t *rapid.T, w *fakeCluster) {
	o, start := w.c.Outcome(), w.c.common.startTS
	if w.violation != "" {
		t.Fatal(w.violation)
	}
	if w.answers != 1 || !w.c.Answered() {
		t.Fatalf("answered %d times", w.answers)
	}
	committed, at := 0, ports.Timestamp(0)
	for _, k := range w.c.writes.locked {
		if ts, ok := w.commits[string(k)][start]; ok {
			if committed > 0 && ts != at {
				t.Fatalf("committed at %d and at %d", at, ts)
			}
			committed, at = committed+1, ts
		}
	}
	if committed != 0 && committed != len(w.c.writes.locked) {
		t.Fatalf("%d of %d keys are committed", committed, len(w.c.writes.locked))
	}
	switch o.Kind {
	case Committed:
		if o.CommitTS != at {
			t.Fatalf("reported as committed at %d, is %d", o.CommitTS, at)
		}
	case Aborted:
		if committed > 0 {
			t.Fatalf("reported as aborted (%s), is committed", failureText(&o.Failure))
		}
	case Unknown:
		if !w.mayBeUnknown {
			t.Fatalf("reported as unknown (%s), though no request that decides was lost", failureText(&o.Failure))
		}
	}
	if o.Kind != Committed && !o.Failure.Failed() {
		t.Fatal("no reason given")
	}
}
