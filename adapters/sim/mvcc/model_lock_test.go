package mvcc

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// lockModel is a reference model for pessimistic transactions, which take exclusive or shared locks before they write.
// Their primary is a key outside the model, so no rollback is protected.
type lockModel struct {
	model
	// held holds the locks by key and start_ts. closed marks the keys whose shared lock is shrink-only.
	held   map[string]map[ports.Timestamp]*modelLock
	closed map[string]bool
	tikv85 bool
}

type modelLock struct {
	start, forUpdate    ports.Timestamp
	shared, pessimistic bool
	kind                ports.LockKind
	value               string
}

// holders returns the locks on a key, the oldest first.
func (m *lockModel) holders(key string) []*modelLock {
	var list []*modelLock
	for _, h := range m.held[key] {
		list = append(list, h)
	}
	slices.SortFunc(list, func(a, b *modelLock) int { return int(a.start.Physical() - b.start.Physical()) })
	return list
}

func (m *lockModel) hold(key string, h *modelLock) string {
	if m.held[key] == nil {
		m.held[key] = map[ports.Timestamp]*modelLock{}
	}
	m.held[key][h.start] = h
	return "ok"
}

func (m *lockModel) unlock(key string, start ports.Timestamp) {
	delete(m.held[key], start)
	if len(m.held[key]) == 0 {
		delete(m.closed, key)
	}
}

func (m *lockModel) newestRecordTS(key string) ports.Timestamp {
	if r := m.records(key); len(r) > 0 {
		return r[0].recordTS()
	}
	return 0
}

func (m *lockModel) lock(key string, start, forUpdate ports.Timestamp, shared bool) string {
	holders := m.holders(key)
	own := m.held[key][start]
	switch {
	case len(holders) == 0:
	case !m.tikv85 && own != nil && (!own.pessimistic || own.shared && !shared):
		return "abort"
	case !m.tikv85 && own != nil && shared && !own.shared && forUpdate < own.forUpdate && m.commitAfter(key, forUpdate):
		return "conflict"
	case !m.tikv85 && own != nil:
		own.forUpdate = max(own.forUpdate, forUpdate)
		return "ok"
	case holders[0].shared != shared && !m.tikv85:
		return "waits"
	case holders[0].shared != shared:
		if shared || m.closed[key] {
			return "waits"
		}
		m.closed[key] = true
		return "closes"
	case own != nil && !shared && !own.pessimistic:
		return "abort"
	case own != nil:
		if forUpdate > own.forUpdate {
			own.forUpdate, own.pessimistic = forUpdate, true
		}
		return "ok"
	case !shared || m.closed[key]:
		return "waits"
	}
	switch f := m.statesOf(key)[start]; {
	case m.newestRecordTS(key) > forUpdate:
		return "conflict"
	case f != nil && f.rolledBack:
		return "abort"
	}
	return m.hold(key, &modelLock{start: start, forUpdate: forUpdate, shared: shared, pessimistic: true})
}

func (m *lockModel) commitAfter(key string, ts ports.Timestamp) bool {
	return slices.ContainsFunc(m.records(key), func(r *txnKeyState) bool { return r.commit > ts })
}

// upgrade is lock for an upgrade on master.
func (m *lockModel) upgrade(key string, start, forUpdate ports.Timestamp) string {
	switch own := m.held[key][start]; {
	case own == nil || !own.pessimistic || forUpdate < own.forUpdate || !own.shared && forUpdate != own.forUpdate:
		return "lost"
	case len(m.held[key]) > 1:
		return "waits"
	default:
		own.shared = false
		own.forUpdate = forUpdate
		return "ok"
	}
}

func (m *lockModel) write(key string, start, forUpdate ports.Timestamp, kind ports.LockKind, value string) string {
	holders := m.holders(key)
	own := m.held[key][start]
	shared := kind == ports.KindSharedLock
	if shared {
		kind = ports.KindLock
	}
	switch {
	case len(holders) == 0 && (shared || m.newestRecordTS(key) >= start):
		return "abort"
	case len(holders) == 0:
		return m.hold(key, &modelLock{start: start, forUpdate: forUpdate, kind: kind, value: value})
	case m.tikv85 && (shared && !holders[0].shared || !shared && holders[0].shared && own == nil):
		return "locked"
	case own == nil || own.shared && !shared || shared && !own.pessimistic && own.kind != ports.KindLock:
		return "abort"
	case own.pessimistic:
		own.pessimistic, own.forUpdate, own.kind, own.value = false, max(own.forUpdate, forUpdate), kind, value
	}
	return "ok"
}

func (m *lockModel) commitKey(key string, start, commit ports.Timestamp) string {
	h := m.held[key][start]
	switch {
	case h == nil:
		return m.commit([]string{key}, start, commit)
	case !h.pessimistic:
		m.statesOf(key)[start] = &txnKeyState{start: start, commit: commit, kind: h.kind, value: h.value}
		m.overwrite(key, m.statesOf(key)[start])
	}
	m.unlock(key, start)
	return "ok"
}

func (m *lockModel) rollbackKey(key string, start ports.Timestamp) string {
	f := m.statesOf(key)[start]
	if f != nil && f.commit != 0 {
		return "committed"
	}
	m.unlock(key, start)
	if f == nil || !f.rolledBack {
		m.writeRollback(key, start, false, true)
	}
	return "ok"
}

// lockComparison runs every command on both the engine and the model, and compares the results.
type lockComparison struct {
	engine Engine
	model  lockModel
	// wasLocked marks the keys that were locked before the command.
	wasLocked map[string]bool
}

type lockParams struct {
	key              string
	start, forUpdate ports.Timestamp
}

// draw picks a command's key and transaction. committed is true if the transaction has committed the key. Such a
// transaction sends no lock or prewrite requests.
func (w *lockComparison) draw(t *rapid.T) (l lockParams, committed bool) {
	l = lockParams{key: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key"), start: drawTS(t, "start")}
	l.forUpdate = l.start + ports.ComposeTimestamp(int64(rapid.IntRange(0, 8).Draw(t, "for update")), 0)
	w.wasLocked = map[string]bool{}
	for _, key := range []string{"a", "b"} {
		w.wasLocked[key] = len(w.model.held[key]) > 0
	}
	w.engine.Released()
	f := w.model.statesOf(l.key)[l.start]
	return l, f != nil && f.commit != 0
}

func (w *lockComparison) lock(t *rapid.T) {
	l, committed := w.draw(t)
	shared := rapid.Bool().Draw(t, "shared")
	upgrade := !shared && rapid.Bool().Draw(t, "upgrade")
	if committed {
		return
	}
	kind := ports.KindPessimisticLock
	if shared {
		kind = ports.KindSharedPessimisticLock
	}
	req := &lockRequest{
		Mutations: []ports.Mutation{{Kind: kind, Key: []byte(l.key)}}, Primary: []byte("p"), StartTS: l.start,
		ForUpdateTS: l.forUpdate, Upgrade: upgrade,
	}
	var reply ports.PessimisticLockReply
	waits := w.engine.PessimisticLock(req, &reply)
	got := "ok"
	if len(reply.Errors) > 0 {
		got = map[ports.KeyErrorKind]string{
			ports.KeyLocked: "closes", ports.KeyWriteConflict: "conflict", ports.KeyAbort: "abort",
			ports.KeySharedLockLost: "lost",
		}[reply.Errors[0].Kind]
	}
	if waits {
		got = "waits"
	}
	if upgrade && !w.model.tikv85 {
		require.Equal(t, w.model.upgrade(l.key, l.start, l.forUpdate), got)
		return
	}
	require.Equal(t, w.model.lock(l.key, l.start, l.forUpdate, shared), got)
}

func (w *lockComparison) prewrite(t *rapid.T) {
	l, committed := w.draw(t)
	kind := rapid.SampledFrom([]ports.LockKind{
		ports.KindPut, ports.KindDelete, ports.KindLock, ports.KindSharedLock,
	}).Draw(t, "kind")
	value := rapid.StringN(0, 3, 3).Draw(t, "value")
	if committed {
		return
	}
	if kind != ports.KindPut {
		value = ""
	}
	var reply ports.PrewriteReply
	w.engine.Prewrite(&ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Kind: kind, Key: []byte(l.key), Value: []byte(value)}}, Primary: []byte("p"),
		StartTS: l.start, ForUpdateTS: l.forUpdate, Actions: []ports.PessimisticAction{ports.DoPessimisticCheck},
	}, &reply)
	got := "ok"
	if len(reply.Errors) > 0 {
		got = map[ports.KeyErrorKind]string{
			ports.KeyLocked: "locked", ports.KeyAbort: "abort",
		}[reply.Errors[0].Kind]
	}
	require.Equal(t, w.model.write(l.key, l.start, l.forUpdate, kind, value), got)
}

func (w *lockComparison) commit(t *rapid.T) {
	l, _ := w.draw(t)
	commit := l.start + ports.ComposeTimestamp(int64(rapid.IntRange(1, 5).Draw(t, "after")), 0)
	if f := w.model.commitAt(l.key, commit); f != nil && f.start != l.start {
		return // commit timestamps from PD are unique
	}
	want := w.model.commitKey(l.key, l.start, commit)
	keys := asBytes([]string{l.key})
	if rapid.Bool().Draw(t, "resolve") {
		var reply ports.ResolveLockReply
		w.engine.ResolveLock(&ports.ResolveLockRequest{StartTS: l.start, CommitTS: commit, Keys: keys}, Extent{}, &reply)
		require.Equal(t, want, formatResolveError(t, reply.Err))
		return
	}
	var reply ports.CommitReply
	w.engine.Commit(&ports.CommitRequest{StartTS: l.start, CommitTS: commit, Keys: keys}, &reply)
	require.Equal(t, want, formatResolveError(t, reply.Err))
}

func (w *lockComparison) rollback(t *rapid.T) {
	l, _ := w.draw(t)
	var reply ports.BatchRollbackReply
	w.engine.BatchRollback(&ports.BatchRollbackRequest{StartTS: l.start, Keys: asBytes([]string{l.key})}, &reply)
	require.Equal(t, w.model.rollbackKey(l.key, l.start), formatResolveError(t, reply.Err))
}

// release rolls back a transaction's pessimistic locks, on one key or on all.
func (w *lockComparison) release(t *rapid.T) {
	l, _ := w.draw(t)
	keys := rapid.SampledFrom([][]string{{l.key}, nil}).Draw(t, "keys")
	w.engine.PessimisticRollback(&ports.PessimisticRollbackRequest{
		Keys: asBytes(keys), StartTS: l.start, ForUpdateTS: l.forUpdate,
	}, Extent{}, nil)
	if keys == nil {
		keys = []string{"a", "b"}
	}
	for _, key := range keys {
		if h := w.model.held[key][l.start]; h != nil && h.pessimistic && h.forUpdate <= l.forUpdate {
			w.model.unlock(key, l.start)
		}
	}
}

// checkStatus sends CheckTxnStatus and TxnHeartBeat to a key with a shared lock. On TiKV 8.5 both must fail, because
// such a key is never a primary.
func (w *lockComparison) checkStatus(t *rapid.T) {
	l, _ := w.draw(t)
	holders := w.model.holders(l.key)
	if len(holders) == 0 || !holders[0].shared || !w.model.tikv85 {
		return
	}
	before := w.engine.AppendState(nil)
	var status ports.CheckTxnStatusReply
	w.engine.CheckTxnStatus(&ports.CheckTxnStatusRequest{
		Primary: []byte(l.key), LockTS: l.start, CurrentTS: ports.ComposeTimestamp(99, 0), RollbackIfNotExist: true,
	}, &status)
	require.Equal(t, ports.KeyPrimaryMismatch, status.Err.Kind)
	require.Len(t, status.Err.Lock.Shared, len(holders))
	var heartbeat ports.TxnHeartBeatReply
	w.engine.TxnHeartBeat(&ports.TxnHeartBeatRequest{Primary: []byte(l.key), StartTS: l.start}, &heartbeat)
	want := ports.KeyTxnNotFound
	if w.model.held[l.key][l.start] != nil {
		want = ports.KeyPrimaryMismatch
	}
	require.Equal(t, want, heartbeat.Err.Kind)
	require.Equal(t, before, w.engine.AppendState(nil))
}

// checkState compares every key's locks, the released keys and the results of reads with the model.
func (w *lockComparison) checkState(t *rapid.T) {
	released := map[string]bool{}
	for _, r := range w.engine.Released() {
		released[string(r.Key)] = true
	}
	for _, key := range []string{"a", "b"} {
		holders := w.model.holders(key)
		require.Equal(t, w.wasLocked[key] && len(holders) == 0, released[key], key)
		require.Equal(t, describeHolders(holders, w.model.closed[key]), describeLock(w.engine.Lock([]byte(key))), key)
		for ms := range int64(24) {
			ts := ports.ComposeTimestamp(ms, 5)
			want := "none"
			if v, ok := w.model.visible(key, ts); ok {
				want = "value " + v
			}
			for _, h := range holders {
				if !h.pessimistic && h.kind != ports.KindLock && h.start <= ts {
					want = "locked " + key
				}
			}
			var reply ports.GetReply
			w.engine.Get([]byte(key), &Snapshot{TS: ts}, &reply)
			require.Equal(t, want, formatRead(reply.Value, !reply.NotFound, reply.Err))
		}
	}
}

func describeHolders(list []*modelLock, closed bool) string {
	text := ""
	for _, h := range list {
		kind := h.kind
		if h.pessimistic {
			kind = ports.KindPessimisticLock
		}
		text += fmt.Sprintf("%d kind %d for update %d shared %t closed %t;", h.start, kind, h.forUpdate, h.shared, closed)
	}
	return text
}

func describeLock(l *Lock) string {
	if l == nil {
		return ""
	}
	members, shared := l.Shared(), l.Shared() != nil
	if !shared {
		members = []Lock{*l}
	}
	text := ""
	for i := range members {
		m := &members[i]
		text += fmt.Sprintf("%d kind %d for update %d shared %t closed %t;", m.StartTS, m.Kind, m.ForUpdateTS, shared,
			l.ShrinkOnly())
	}
	return text
}

func TestLocksAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &lockComparison{wasLocked: map[string]bool{}, model: lockModel{
			model:  model{states: map[string]map[ports.Timestamp]*txnKeyState{}},
			held:   map[string]map[ports.Timestamp]*modelLock{},
			closed: map[string]bool{},
		}}
		w.model.tikv85 = rapid.Bool().Draw(t, "8.5")
		w.engine.TiKV85 = w.model.tikv85
		t.Repeat(map[string]func(*rapid.T){
			"lock": w.lock, "lock more": w.lock, "prewrite": w.prewrite, "commit": w.commit, "rollback": w.rollback,
			"release": w.release, "ask": w.checkStatus, "": w.checkState,
		})
	})
}
