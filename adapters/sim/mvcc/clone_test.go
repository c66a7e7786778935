package mvcc

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

func prewriteOne(e *Engine, key string, start ports.Timestamp) {
	e.Prewrite(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Key: []byte(key), Value: []byte("v")}}, Primary: []byte("a"), StartTS: start, TTL: 3,
	}, &ports.PrewriteReply{})
}

func populatedEngine() *Engine {
	e := &Engine{}
	prewriteOne(e, "a", 10)
	prewriteOne(e, "b", 10)
	e.Commit(&ports.CommitRequest{Keys: [][]byte{[]byte("a")}, StartTS: 10, CommitTS: 11}, &ports.CommitReply{})
	e.Raw(0).Put(&ports.RawPutRequest{Key: []byte("r"), Value: []byte("1")}, &ports.RawWriteReply{})
	return e
}

// A command on a clone does not affect the original, and vice versa.
func TestCloneIsIndependent(t *testing.T) {
	changes := map[string]func(e *Engine){
		"commit": func(e *Engine) {
			e.Commit(&ports.CommitRequest{Keys: [][]byte{[]byte("b")}, StartTS: 10, CommitTS: 11}, &ports.CommitReply{})
		},
		"rollback": func(e *Engine) {
			e.BatchRollback(&ports.BatchRollbackRequest{Keys: [][]byte{[]byte("b")}, StartTS: 10},
				&ports.BatchRollbackReply{})
		},
		"rollback that stays a mark": func(e *Engine) {
			e.BatchRollback(&ports.BatchRollbackRequest{Keys: [][]byte{[]byte("a")}, StartTS: 7},
				&ports.BatchRollbackReply{})
		},
		"prewrite of a new key":   func(e *Engine) { prewriteOne(e, "0", 12) },
		"prewrite over a version": func(e *Engine) { prewriteOne(e, "a", 12) },
		"heartbeat": func(e *Engine) {
			e.TxnHeartBeat(&ports.TxnHeartBeatRequest{Primary: []byte("b"), StartTS: 10, AdviseLockTTL: 99},
				&ports.TxnHeartBeatReply{})
		},
	}
	for name, change := range changes {
		e := populatedEngine()
		before := e.AppendState(nil)
		c := e.Clone()
		require.Equal(t, before, c.AppendState(nil), name)
		change(c)
		require.Equal(t, before, e.AppendState(nil), name)
		require.NotEqual(t, before, c.AppendState(nil), name)

		c = e.Clone()
		change(e)
		require.Equal(t, before, c.AppendState(nil), name)
	}
}

// In a family of clones, a random command on one engine never changes another engine.
func TestRandomCommandsAffectOneClone(t *testing.T) {
	first := &Engine{}
	for i := range 400 { // several chunks
		key := fmt.Appendf(nil, "%03d", i)
		first.Prewrite(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: key, Value: key}}, Primary: key, StartTS: 1, TTL: 1,
		}, &ports.PrewriteReply{})
		if i%4 > 0 {
			first.Commit(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: 1, CommitTS: 2}, &ports.CommitReply{})
		}
		first.Raw(0).Put(&ports.RawPutRequest{Key: key, Value: key}, &ports.RawWriteReply{})
	}
	state := dumpState(first)
	rapid.Check(t, func(t *rapid.T) {
		engines, states := []*Engine{first.Clone()}, []string{state}
		for ts := ports.Timestamp(10); ts < 160; ts += 10 {
			i := rapid.IntRange(0, len(engines)-1).Draw(t, "engine")
			if rapid.IntRange(0, 3).Draw(t, "clone") == 0 {
				engines, states = append(engines, engines[i].Clone()), append(states, states[i])
			} else {
				mutate(t, engines[i], ts)
				states[i] = dumpState(engines[i])
			}
			for j := range engines {
				require.Equal(t, states[j], dumpState(engines[j]), "engine %d, after a change of %d", j, i)
			}
		}
	})
}

// mutate applies a random command, leader change or GC to an engine.
func mutate(t *rapid.T, e *Engine, ts ports.Timestamp) {
	from := rapid.IntRange(0, 399).Draw(t, "from")
	key, end := fmt.Appendf(nil, "%03d", from), fmt.Appendf(nil, "%03d", from+rapid.IntRange(1, 300).Draw(t, "keys"))
	r, x := ports.KeyRange{Start: key, End: end}, Extent{Start: AppendEncoded(nil, key), End: AppendEncoded(nil, end)}
	switch rapid.IntRange(0, 8).Draw(t, "change") {
	case 0:
		prewriteOne(e, string(key), ts)
	case 1:
		prewriteOne(e, string(key)+"+", ts)
		e.Commit(&ports.CommitRequest{Keys: [][]byte{[]byte(string(key) + "+")}, StartTS: ts, CommitTS: ts + 1},
			&ports.CommitReply{})
	case 2:
		e.ResolveLock(&ports.ResolveLockRequest{StartTS: 1, CommitTS: 3}, x, &ports.ResolveLockReply{})
	case 3:
		e.Collect(x, ts, true)
	case 4:
		e.DeleteRange(r, Extent{})
	case 5:
		e.PessimisticLockKept(KeepInMemory, &ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Key: key, Kind: ports.KindPessimisticLock}}, Primary: key, StartTS: ts, ForUpdateTS: ts,
		}, &ports.PessimisticLockReply{})
	case 6:
		e.ReplicateLocks(x)
		e.LoseLocks(Extent{})
	case 7:
		e.Raw(0).Put(&ports.RawPutRequest{Key: key, Value: end}, &ports.RawWriteReply{})
	case 8:
		e.Raw(0).DeleteRange(&ports.RawDeleteRangeRequest{Range: r}, Extent{}, &ports.RawWriteReply{})
	}
}

// dumpState encodes an engine's transactional and raw data.
func dumpState(e *Engine) string {
	state := e.AppendState(nil)
	for i := range e.RawLen() {
		state = append(append(state, e.RawKeyAt(i)...), e.raw[0].nth(i).value.value...)
	}
	return string(state)
}

func TestCloneKeepsRawData(t *testing.T) {
	e := populatedEngine()
	c := e.Clone()
	c.Raw(0).Put(&ports.RawPutRequest{Key: []byte("r"), Value: []byte("2")}, &ports.RawWriteReply{})
	for engine, want := range map[*Engine]string{e: "1", c: "2"} {
		var reply ports.RawGetReply
		engine.Raw(0).Get(&ports.RawGetRequest{Key: []byte("r")}, &reply)
		require.Equal(t, want, string(reply.Value))
	}
}

// Every field of a lock and of a write record affects the encoded state, except lastChange, on which no command's
// effect depends. A key without a lock or records does not.
func TestAppendStateCoversEveryField(t *testing.T) {
	lock := Lock{Primary: []byte("a"), StartTS: 5, TTL: 3, Value: []byte("v")}
	locks := map[string]func(l *Lock){
		"kind": func(l *Lock) { l.Kind = ports.KindLock }, "primary": func(l *Lock) { l.Primary = []byte("b") },
		"start": func(l *Lock) { l.StartTS = 6 }, "for update": func(l *Lock) { l.ForUpdateTS = 6 },
		"least": func(l *Lock) { l.MinCommitTS = 6 }, "ttl": func(l *Lock) { l.TTL = 4 },
		"size": func(l *Lock) { l.TxnSize = 2 }, "value": func(l *Lock) { l.Value = []byte("w") },
		"async": func(l *Lock) { l.AsyncCommit = true }, "conflict": func(l *Lock) { l.WithConflict = true },
		"secondaries": func(l *Lock) { l.Secondaries = [][]byte{[]byte("b")} },
		"memory":      func(l *Lock) { l.inMemory = true },
		"generation":  func(l *Lock) { l.generation = 1 },
		"filtered":    func(l *Lock) { l.filtered = true },
		"shared":      func(l *Lock) { l.shared = l.shared.with(Lock{StartTS: 9}) },
		"rollbacks":   func(l *Lock) { l.rollbacks = []ports.Timestamp{4} },
	}
	require.Len(t, locks, reflect.TypeFor[Lock]().NumField()-1, "a field is not tested")
	state := func(l Lock) string {
		e := &Engine{}
		e.PutLock([]byte("a"), l)
		return string(e.AppendState(nil))
	}
	for name, change := range locks {
		changed := lock
		change(&changed)
		require.NotEqual(t, state(lock), state(changed), name)
	}
	shared := (*sharedLocks)(nil).with(Lock{StartTS: 9})
	closed := *shared
	closed.shrinkOnly = true
	require.NotEqual(t, state(shared.asLock()), state(closed.asLock()))
	require.NotEqual(t, state(shared.asLock()), state(shared.with(Lock{StartTS: 8}).asLock()))
	record := Write{CommitTS: 6, StartTS: 5, Value: []byte("v")}
	records := map[string]func(w *Write){
		"commit": func(w *Write) { w.CommitTS = 7 }, "start": func(w *Write) { w.StartTS = 4 },
		"kind": func(w *Write) { w.Kind = ports.KindDelete }, "value": func(w *Write) { w.Value = nil },
		"protected": func(w *Write) { w.Protected = true }, "mark": func(w *Write) { w.OverlappedRollback = true },
		"fenced": func(w *Write) { w.hasGCFence = true }, "fence": func(w *Write) { w.gcFence = 9 },
		"filtered": func(w *Write) { w.filtered = true },
	}
	require.Len(t, records, reflect.TypeFor[Write]().NumField()-1, "a field is not tested")
	for name, change := range records {
		changed := record
		change(&changed)
		require.NotEqual(t, record.appendState(nil), changed.appendState(nil), name)
	}
	e := &Engine{}
	e.keys.insert(&entry[columns]{key: []byte("k")})
	require.Empty(t, e.AppendState(nil))
}

func TestClonedEngineCanBeEmptiedAndRefilled(t *testing.T) {
	var e Engine
	put := func(key string) {
		var reply ports.RawWriteReply
		e.Raw(1).Put(&ports.RawPutRequest{Key: []byte(key), Value: []byte(key)}, &reply)
		require.Empty(t, reply.Text)
	}
	put("a")
	old := e.Clone()
	e.Raw(1).Delete(&ports.RawDeleteRequest{Key: []byte("a")}, &ports.RawWriteReply{})
	require.Zero(t, e.RawLen())
	put("b")
	put("c")
	require.Equal(t, 2, e.RawLen())
	require.Equal(t, 1, old.RawLen())
}
