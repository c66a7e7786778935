package explore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// data builds an engine from locks and versions. Transactions are identified by start_ts.
func data(x *Explorer, locks []lockInfo, versions []version) *engine {
	var e mvcc.Engine
	for _, v := range versions {
		e.PutLock([]byte(v.key), mvcc.Lock{Primary: []byte("a"), StartTS: v.start, Value: []byte(v.value)})
		e.Commit(&ports.CommitRequest{Keys: keyBytes([]string{v.key}), StartTS: v.start, CommitTS: v.commit},
			&ports.CommitReply{})
	}
	for _, l := range locks {
		e.PutLock([]byte(l.key), mvcc.Lock{Primary: []byte("a"), StartTS: l.start, MinCommitTS: l.minCommitTS, TTL: l.ttl})
	}
	return x.engine(&e)
}

func putAB(start, commit ports.Timestamp) []version {
	return []version{{key: "a", start: start, commit: commit}, {key: "b", start: start, commit: commit}}
}

// The check of stored data rejects invalid combinations of versions and accepts valid ones.
func TestStoredDataIsInspected(t *testing.T) {
	x := New(config(0, 0))
	for name, c := range map[string]struct {
		versions []version
		wrong    string
	}{
		"nothing":             {},
		"one after the other": {append(putAB(1, 2), putAB(3, 4)...), ""},
		"next to each other":  {append(putAB(1, 2), putAB(2, 4)...), ""},
		"overlap on different keys": {[]version{
			{key: "a", start: 1, commit: 3}, {key: "b", start: 2, commit: 4},
		}, ""},
		"overlap": {append(putAB(1, 3), putAB(2, 4)...), "T1 and T2 overlap, and both wrote a"},
		"two commit timestamps": {[]version{
			{key: "a", start: 1, commit: 3}, {key: "b", start: 1, commit: 4},
		}, "T1 is committed at T3 and at T4"},
	} {
		require.Equal(t, c.wrong, data(x, nil, c.versions).violation, name)
	}
	twice := &engine{versions: []version{{key: "a", start: 1, commit: 2}, {key: "a", start: 1, commit: 2}}}
	require.Equal(t, "T1 is committed twice on a", twice.checkInvariants())
}

// The check of transitions rejects each change that no request may make.
func TestRequestsAreInspected(t *testing.T) {
	x := New(config(0, 0))
	before := data(x, []lockInfo{{key: "b", start: 3, minCommitTS: 6}}, putAB(1, 2))
	require.Empty(t, checkTransition(before, before))
	require.Empty(t, checkTransition(before, data(x, nil, append(putAB(1, 2), version{key: "b", start: 3, commit: 6}))))
	require.Equal(t, "the commit of T1 on b is gone", checkTransition(before, data(x, nil, putAB(1, 2)[:1])))
	require.Equal(t, "the commit of T1 on a is gone", checkTransition(before, data(x, nil, putAB(1, 3))))
	require.Equal(t, "T3 is committed below its least timestamp",
		checkTransition(before, data(x, nil, append(putAB(1, 2), version{key: "b", start: 3, commit: 5}))))
	require.Equal(t, "T1 is committed on b, and locks it again",
		checkTransition(before, data(x, []lockInfo{{key: "b", start: 1}}, putAB(1, 2))))
}

func TestOutcomesAreReadFromReplies(t *testing.T) {
	commit, rollback := &ports.CommitRequest{StartTS: 1}, &ports.BatchRollbackRequest{StartTS: 1}
	status, failed := &ports.CheckTxnStatusRequest{LockTS: 1}, &ports.KeyError{}
	prewrite := &ports.PrewriteRequest{StartTS: 1, TryOnePC: true}
	secondaries := &ports.CheckSecondaryLocksRequest{StartTS: 1, Keys: keyBytes([]string{"b", "c"})}
	for _, c := range []struct {
		req  ports.Request
		body ports.Reply
		want outcomeSet
	}{
		{prewrite, &ports.PrewriteReply{OnePCCommitTS: 2}, reportedCommit},
		{prewrite, &ports.PrewriteReply{}, 0},
		{secondaries, &ports.CheckSecondaryLocksReply{Locks: make([]ports.Lock, 2)}, 0},
		{secondaries, &ports.CheckSecondaryLocksReply{Err: failed}, 0},
		{secondaries, &ports.CheckSecondaryLocksReply{CommitTS: 2}, reportedCommit},
		{secondaries, &ports.CheckSecondaryLocksReply{}, reportedRollback},
		{status, &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpirePessimisticRollback}, 0},
		{commit, &ports.CommitReply{}, reportedCommit},
		{commit, &ports.CommitReply{Err: failed}, 0},
		{rollback, &ports.BatchRollbackReply{}, reportedRollback},
		{rollback, &ports.BatchRollbackReply{Err: failed}, 0},
		{status, &ports.CheckTxnStatusReply{CommitTS: 2}, reportedCommit},
		{status, &ports.CheckTxnStatusReply{Lock: &ports.Lock{}}, 0},
		{status, &ports.CheckTxnStatusReply{Err: failed}, 0},
		{status, &ports.CheckTxnStatusReply{Action: ports.ActionLockNotExistDoNothing}, 0},
		{status, &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}, reportedRollback},
		{status, &ports.CheckTxnStatusReply{}, reportedRollback},
		{&ports.GetRequest{}, &ports.GetReply{}, 0},
	} {
		start, got := outcomeInReply(c.req, c.body)
		require.Equal(t, c.want, got)
		require.Equal(t, got != 0, start == 1)
	}
}

// Outcomes that clients get must agree with what is stored.
func TestTransactionsAreInspected(t *testing.T) {
	x := New(config(0, 0))
	none, whole := data(x, nil, nil), data(x, nil, putAB(1, 2))
	half := data(x, []lockInfo{{key: "b", start: 1}}, putAB(1, 2)[:1])
	for name, c := range map[string]struct {
		engine *engine
		slot   slot
		wrong  string
	}{
		"not yet":             {none, slot{client: &client{}}, ""},
		"whole":               {whole, slot{client: &client{}}, ""},
		"secondary to come":   {half, slot{client: &client{}}, ""},
		"committed":           {half, answered(txn.Committed, 2), ""},
		"aborted":             {none, answered(txn.Aborted, 0), ""},
		"unknown":             {whole, slot{client: &client{answered: true, mayBeUnknown: true}}, ""},
		"said committed":      {whole, slot{&client{}, reportedCommit}, ""},
		"said rolled back":    {none, slot{&client{}, reportedRollback}, ""},
		"lost secondary":      {data(x, nil, putAB(1, 2)[:1]), slot{client: &client{}}, "a secondary is lost"},
		"secondary alone":     {data(x, nil, putAB(1, 2)[1:]), slot{client: &client{}}, "the primary is not"},
		"committed, yet not":  {none, answered(txn.Committed, 2), "told that it is committed"},
		"another timestamp":   {whole, answered(txn.Committed, 3), "told that it is committed"},
		"aborted, yet not":    {whole, answered(txn.Aborted, 0), "told that it is aborted"},
		"unknown for nothing": {whole, answered(txn.Unknown, 0), "unknown, although no answer was lost"},
		"said, yet not":       {none, slot{&client{}, reportedCommit}, "has said that it is committed"},
		"said dead, yet not":  {whole, slot{&client{}, reportedRollback}, "has said that it is rolled back"},
	} {
		c.slot.client.start, c.slot.client.program = 1, &x.config.Clients[0]
		c.slot.client.history.keys = []string{"a", "b"}
		s := state{engine: c.engine, clients: [maxMembers]slot{c.slot}}
		got := x.checkInvariants(&s)
		if c.wrong == "" {
			require.Empty(t, got, name)
			continue
		}
		require.Contains(t, got, "T1 (c1): ", name)
		require.Contains(t, got, c.wrong, name)
	}
}

func answered(outcome txn.OutcomeKind, commit ports.Timestamp) slot {
	return slot{client: &client{answered: true, outcome: outcome, commitTS: commit}}
}

func TestCachedStatusesMustBeTrue(t *testing.T) {
	x := New(config(0, 0))
	s := state{engine: data(x, nil, putAB(1, 2))}
	s.clients[0].client = &client{start: 1, program: &x.config.Clients[0]}
	require.Empty(t, x.checkCachedStatuses(&s, []ports.Fact{{StartTS: 1, CommitTS: 2}, {StartTS: 7}}))
	require.Contains(t, x.checkCachedStatuses(&s, []ports.Fact{{StartTS: 1}}),
		"believes that it was committed at T0, it was at T2")
}

// In a terminal state, locks are resolved according to their primaries. Transactions must then be atomic, and reads
// must have returned the visible versions.
func TestTerminalStatesAreChecked(t *testing.T) {
	x := New(config(3, 0))
	reader := func(a, b string) *client {
		return &client{start: 3, program: &x.config.Clients[1], history: history{
			reads: []observation{{"a", a, a != "", 3}, {"b", b, b != "", 3}},
		}}
	}
	versions := []version{{key: "a", start: 1, commit: 2, value: "v"}, {key: "b", start: 1, commit: 2, value: "v"}}
	lock := []lockInfo{{key: "b", start: 1}}
	for name, c := range map[string]struct {
		engine *engine
		reader *client
		wrong  string
	}{
		"nothing written, nothing read": {data(x, nil, nil), reader("", ""), ""},
		"all read":                      {data(x, nil, versions), reader("v", "v"), ""},
		"not all read":                  {data(x, nil, versions), reader("v", ""), `T3 (c2) read "" of b, which was "v"`},
		"read what never was":           {data(x, nil, nil), reader("v", ""), `T3 (c2) read "v" of a, which was ""`},
		"in part":                       {data(x, nil, versions[:1]), reader("v", ""), "T1 (c1) is committed in part"},
		"dead lock":                     {data(x, lock, nil), reader("", ""), ""},
		"resolved to a value that was not read": {
			data(x, lock, versions[:1]), reader("v", "v"), `T3 (c2) read "v" of b, which was ""`,
		},
	} {
		writer := &client{start: 1, program: &x.config.Clients[0], history: history{keys: []string{"a", "b"}}}
		s := state{engine: c.engine, clients: [maxMembers]slot{{client: writer}, {client: c.reader}}, spent: Budget{Crash: 1}}
		require.Equal(t, c.wrong, x.checkTerminal(&s), name)
	}
	require.Equal(t, "T1 has ended and left its lock on b", x.checkTerminal(&state{engine: data(x, lock, nil)}))
	overlap := data(x, nil, append(putAB(1, 3), putAB(2, 4)...))
	require.Contains(t, x.checkTerminal(&state{engine: overlap}), "overlap")
	require.Contains(t, x.checkInvariants(&state{engine: overlap}), "overlap")
}
