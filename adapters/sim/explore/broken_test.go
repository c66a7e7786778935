package explore

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// injectedBug is a bug in a store or client, and the configuration in which the search must find it.
type injectedBug struct {
	config Config
	store  func(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply
	event  func(ev *ports.Event)
	// want is a substring of the expected violation.
	want string
}

// bugs lists the injected bugs. The transcript of each is testdata/<name>.txt.
var bugs = map[string]injectedBug{
	"store forgets rollbacks": {
		config: config(3, 0, Lose, Expire), store: forgetRollbacks, want: "a store has said that it is rolled back",
	},
	"store commits without a lock": {
		config: config(0, 0, Expire), store: commitAnyway, want: "is committed",
	},
	"store sees no conflicts": {config: config(0, 0), store: ignoreConflicts, want: "overlap"},
	"store takes the living for dead": {
		config: config(0, 0), store: expireAllLocks, want: "rolled back",
	},
	"store forgets reads": {config: named("one-phase writer and reader"), store: Execute, want: "read"},
	"store loses secondaries": {
		config: named("async and one-phase writer", Crash), store: reportSecondariesRolledBack,
		want: "a store has said that it is rolled back",
	},
	"store locks what has changed": {config: named("locks of two keys"), store: lockAnyway, want: "was committed after"},
	"store lets locks replace shared ones": {
		config: named("shared lock and lock"), store: replaceShared, want: "c1: aborted as if it had ended",
	},
	"reads pass every lock": {config: config(3, 0), store: readThrough, want: "read"},
	"store pushes in vain":  {config: config(3, 0), store: fakePush, want: "read"},
	"lost is taken for unsent": {
		config: config(0, 0, Lose, Cancel), event: unsent, want: "aborted, and it is committed",
	},
	"locks are forever":        {config: config(3, 0, Crash), store: neverExpire, want: "waits for ever"},
	"cleaner hears no answers": {config: config(3, 0), event: hideResolvedLocks, want: "c2's cleaner waits for ever"},
	"cleaner rolls everything back": {
		config: config(3, 0), event: cleanAsRolledBack, want: "the primary is committed, a secondary is lost",
	},
}

// lockAnyway grants pessimistic locks despite newer versions, and returns the older values.
func lockAnyway(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	q, ok := req.(*ports.PessimisticLockRequest)
	if !ok {
		return Execute(e, x, hdr, req)
	}
	reply := Execute(e, x, hdr, q).(*ports.PessimisticLockReply)
	if len(reply.Errors) == 0 || reply.Errors[0].Kind != ports.KeyWriteConflict {
		return reply
	}
	reply = &ports.PessimisticLockReply{}
	for _, m := range q.Mutations {
		var found ports.GetReply
		e.Get(m.Key, &mvcc.Snapshot{TS: q.ForUpdateTS}, &found)
		reply.Values, reply.NotFounds = append(reply.Values, found.Value), append(reply.NotFounds, found.NotFound)
		e.PutLock(m.Key, mvcc.Lock{
			Kind: ports.KindPessimisticLock, Primary: q.Primary, StartTS: q.StartTS, TTL: q.TTL, ForUpdateTS: q.ForUpdateTS,
		})
	}
	return reply
}

// replaceShared grants an exclusive lock on a key that has a shared lock.
func replaceShared(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	if q, ok := req.(*ports.PessimisticLockRequest); ok && q.Mutations[0].Kind == ports.KindPessimisticLock {
		if key := q.Mutations[0].Key; e.Lock(key).Shared() != nil {
			e.PutLock(key, mvcc.Lock{
				Kind: ports.KindPessimisticLock, Primary: q.Primary, StartTS: q.StartTS, TTL: q.TTL, ForUpdateTS: q.ForUpdateTS,
			})
		}
	}
	return Execute(e, x, hdr, req)
}

// reportSecondariesRolledBack responds to every CheckSecondaryLocks request as if the transaction were rolled back.
func reportSecondariesRolledBack(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	if _, ok := req.(*ports.CheckSecondaryLocksRequest); ok {
		return &ports.CheckSecondaryLocksReply{}
	}
	return Execute(e, x, hdr, req)
}

// forgetRollbacks executes a request and then rebuilds the data without rollback records.
func forgetRollbacks(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	reply := Execute(e, x, hdr, req)
	var fresh mvcc.Engine
	e.Walk(func(key []byte, lock *mvcc.Lock, writes []mvcc.Write) bool {
		for i := range writes {
			if w := &writes[i]; w.Kind != ports.KindRollback {
				put(&fresh, key, w.StartTS, w.CommitTS, w.Value)
			}
		}
		if lock != nil {
			fresh.PutLock(key, *lock)
		}
		return true
	})
	*e = fresh
	return reply
}

func put(e *mvcc.Engine, key []byte, start, commit ports.Timestamp, value []byte) {
	e.Prewrite(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Key: key, Value: value}}, Primary: key, StartTS: start,
	}, &ports.PrewriteReply{})
	e.Commit(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: start, CommitTS: commit}, &ports.CommitReply{})
}

// commitAnyway reports success for a commit whose lock is gone.
func commitAnyway(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	reply := Execute(e, x, hdr, req)
	if q, ok := req.(*ports.CommitRequest); ok {
		return &ports.CommitReply{CommitTS: q.CommitTS}
	}
	return reply
}

// ignoreConflicts checks every prewrite as if its transaction had the newest timestamp.
func ignoreConflicts(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	q, ok := req.(*ports.PrewriteRequest)
	if !ok {
		return Execute(e, x, hdr, req)
	}
	for i := range q.Mutations {
		m := &q.Mutations[i]
		locked := false
		e.Walk(func(key []byte, lock *mvcc.Lock, _ []mvcc.Write) bool {
			locked = locked || lock != nil && string(key) == string(m.Key)
			return true
		})
		if locked {
			return Execute(e, x, hdr, req)
		}
		e.PutLock(m.Key, mvcc.Lock{Primary: q.Primary, StartTS: q.StartTS, TTL: q.TTL, Value: m.Value})
	}
	return &ports.PrewriteReply{}
}

// expireAllLocks treats every lock as expired.
func expireAllLocks(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	if q, ok := req.(*ports.CheckTxnStatusRequest); ok {
		probe := e.Clone()
		reply := Execute(probe, x, hdr, q).(*ports.CheckTxnStatusReply)
		if reply.Err == nil && reply.Lock != nil {
			return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
		}
	}
	return Execute(e, x, hdr, req)
}

// readThrough lets reads bypass every lock.
func readThrough(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	open := *hdr
	e.Walk(func(_ []byte, lock *mvcc.Lock, _ []mvcc.Write) bool {
		if lock != nil {
			open.ResolvedLocks = append(open.ResolvedLocks[:len(open.ResolvedLocks):len(open.ResolvedLocks)], lock.StartTS)
		}
		return true
	})
	return Execute(e, x, &open, req)
}

// fakePush reports that min_commit_ts was pushed above the reader but leaves the lock unchanged.
func fakePush(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	if q, ok := req.(*ports.CheckTxnStatusRequest); ok {
		probe := e.Clone()
		reply := Execute(probe, x, hdr, q).(*ports.CheckTxnStatusReply)
		if reply.Err == nil && reply.Lock != nil {
			reply.Action = ports.ActionMinCommitTSPushed
			return reply
		}
	}
	return Execute(e, x, hdr, req)
}

// neverExpire keeps locks from expiring.
func neverExpire(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	if q, ok := req.(*ports.PrewriteRequest); ok {
		long := *q
		long.TTL = math.MaxInt64 / 2
		return Execute(e, x, hdr, &long)
	}
	return Execute(e, x, hdr, req)
}

// unsent reports lost requests as never sent.
func unsent(ev *ports.Event) {
	if ev.Kind == ports.EventLost {
		ev.Kind = ports.EventUnsent
	}
}

// cleanAsRolledBack notifies cleaners that every transaction with leftover locks was rolled back.
func cleanAsRolledBack(ev *ports.Event) {
	if ev.Kind == ports.EventLearn {
		fact := *ev.Fact
		fact.CommitTS = 0
		ev.Fact = &fact
	}
}

// hideResolvedLocks hides from clients that a lock was resolved.
func hideResolvedLocks(ev *ports.Event) {
	if _, ok := ev.Reply.(*ports.ResolveLockReply); ok {
		ev.Kind = ports.EventStart
	}
}

func (b *injectedBug) open() *Explorer {
	c := b.config
	c.store, c.event = b.store, b.event
	return New(c)
}

// The search finds each injected bug, and the shortest path equals the committed transcript. UPDATE=1 writes the
// transcripts.
func TestBugsAreFound(t *testing.T) {
	for name, b := range bugs {
		t.Run(name, func(t *testing.T) {
			r := b.open().Run()
			require.NotEmpty(t, r.Violation)
			require.False(t, r.Exhausted)
			got := b.open().Shortest(1_000_000)
			require.Contains(t, got, b.want)
			path := filepath.Join("testdata", strings.ReplaceAll(name, " ", "-")+".txt")
			if os.Getenv("UPDATE") != "" {
				require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
			}
			want, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, string(want), got)
		})
	}
}

// Replaying a transcript reproduces its violation with the bug, and finds no violation without the bug.
func TestReplayReproducesViolations(t *testing.T) {
	for name, b := range bugs {
		t.Run(name, func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join("testdata", strings.ReplaceAll(name, " ", "-")+".txt"))
			require.NoError(t, err)
			violation, err := b.open().Replay(string(text))
			require.NoError(t, err)
			require.Contains(t, string(text), "violation: "+violation+"\n")
			violation, _ = New(b.config).Replay(string(text)) // some steps may not exist without the bug
			require.Empty(t, violation)
		})
	}
}
