package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// action is one step of a pessimistic transaction, or a concurrent event.
type action struct {
	verb string
	key  string
}

// actions generates lists of actions with the given verbs. The keys "s" and "t" are locked only with [app.Shared].
func actions(verbs ...string) *rapid.Generator[[]action] {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) action {
		a := action{verb: rapid.SampledFrom(verbs).Draw(t, "verb")}
		if a.key = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key"); a.verb == "share" {
			a.key = rapid.SampledFrom([]string{"s", "t"}).Draw(t, "shared")
		}
		return a
	}), 1, 9)
}

// absent stands for the value of a key that does not exist.
const absent = "-"

// txnView is a transaction's view of its keys: its own writes, the values that its locks have returned, its locks and
// its assertions.
type txnView struct {
	own, lockedValues map[string]string
	held, asserted    map[string]bool
	// inserted holds the keys that must not have existed before the transaction.
	inserted map[string]bool
}

func (k *txnView) clone() txnView {
	return txnView{
		maps.Clone(k.own), maps.Clone(k.lockedValues), maps.Clone(k.held), maps.Clone(k.asserted), maps.Clone(k.inserted),
	}
}

// statementModel runs a transaction, and compares its reads with snapshots.
type statementModel struct {
	ctx    context.Context
	world  *sim.World
	task   *sim.Task
	others *app.Client
	tx     *app.Txn
	txnView
	// before is the transaction's view before the current statement.
	before txnView
	// read is true once the transaction has read outside a statement. base is the timestamp of those reads.
	read bool
	base ports.Timestamp
	// changed holds the keys that other transactions have written since start_ts. lockMayBeLost is true if a store may
	// have lost a lock.
	changed       map[string]bool
	lockMayBeLost bool
	// dropsNextReply is true if the reply to the next lock request will be lost.
	dropsNextReply bool
	writes         int
	failure        string
}

func (s *statementModel) fail(format string, args ...any) {
	if s.failure == "" {
		s.failure = fmt.Sprintf(format, args...)
	}
}

// at returns the value of a key at a timestamp.
func (s *statementModel) at(ts ports.Timestamp, key string) string {
	return textAt(s.ctx, s.others.SnapshotAt(ts), key)
}

func textAt(ctx context.Context, r interface {
	Get(context.Context, []byte) ([]byte, error)
}, key string) string {
	return textOf(r.Get(ctx, []byte(key)))
}

func textOf(v []byte, err error) string {
	switch {
	case errors.Is(err, app.ErrNotFound):
		return absent
	case err != nil:
		return err.Error()
	}
	return string(v)
}

// readTS returns the transaction's current read timestamp.
func (s *statementModel) readTS() ports.Timestamp {
	none, err := s.tx.Lock(s.ctx, nil)
	if err != nil {
		s.fail("no read timestamp: %v", err)
	}
	return none.TS
}

// isLostLockError reports whether err says that the transaction cannot commit because a store has lost its lock.
func (s *statementModel) isLostLockError(err error) bool {
	return s.lockMayBeLost && (errors.Is(err, app.ErrConflict) || errors.Is(err, app.ErrTxnAborted))
}

// get reads a key, and expects the transaction's own write, else the locked value, else the value at the read
// timestamp.
func (s *statementModel) get(key string) {
	v, err := s.tx.Get(s.ctx, []byte(key))
	if s.isLostLockError(err) {
		return
	}
	got := textOf(v, err)
	want, known := s.own[key]
	if !known {
		want, known = s.lockedValues[key]
	}
	if !known {
		want = s.at(s.readTS(), key)
	}
	if got != want {
		s.fail("%s is %s, not %s", key, got, want)
	}
}

// getForUpdate locks keys, and compares the returned values with the newest versions.
func (s *statementModel) getForUpdate(keys []string, opts ...app.LockOption) error {
	var list [][]byte
	for _, k := range keys {
		list = append(list, []byte(k))
	}
	began, checked := s.world.Now(), !s.lockMayBeLost
	pairs, err := s.tx.BatchGetForUpdate(s.ctx, list, opts...)
	if s.world.Now().Sub(began) > 10*time.Second {
		s.lockMayBeLost = true // a lock may expire before the client gets the reply
	}
	switch {
	case errors.Is(err, app.ErrConflict) || s.lockMayBeLost && errors.Is(err, app.ErrTxnAborted):
		return err
	case errors.Is(err, app.ErrKeyExists) && slices.ContainsFunc(keys, s.mayExist):
		return err
	case err != nil:
		s.fail("%q cannot be locked: %v", keys, err)
		return err
	}
	for _, k := range keys {
		if s.inserted[k] && checked && s.at(ports.MaxTimestamp, k) != absent {
			s.fail("%s was inserted, exists, and is locked without an error", k)
		}
		s.held[k] = true
		got := absent
		if v, err := pairs.Get([]byte(k)); err == nil {
			got = string(v)
		}
		want, own := s.own[k]
		if !own {
			want = s.at(ports.MaxTimestamp, k)
			s.lockedValues[k] = got
		}
		if got != want && checked {
			s.fail("%s is locked with the version %s, not %s", k, got, want)
		}
	}
	return nil
}

// write makes another transaction write a key. That must fail immediately if the key is locked, and succeed otherwise.
func (s *statementModel) write(key string) {
	began := s.world.Now()
	s.writes++
	err := s.others.Update(s.ctx, func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{[]byte(key)}, app.NoWait()); err != nil {
			return err
		}
		return tx.Put([]byte(key), fmt.Append(nil, "other", s.writes))
	}, app.Pessimistic())
	switch took := s.world.Now().Sub(began); {
	case errors.Is(err, app.ErrLocked) && took > 200*time.Millisecond && !s.dropsNextReply:
		s.fail("a lock that does not wait has waited for %s", took)
	case err == nil && s.held[key] && !s.lockMayBeLost:
		s.fail("%s was locked, and another transaction has written it", key)
	case err == nil:
		s.changed[key] = true
	case !errors.Is(err, app.ErrLocked):
		s.fail("another transaction: %v", err)
	}
	s.dropsNextReply = false
}

// loseLockAndWrite locks a key, removes the lock as a failing store does, and makes another transaction write the key.
func (s *statementModel) loseLockAndWrite(key string) error {
	if err := s.getForUpdate([]string{key}); err != nil {
		return err
	}
	s.world.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
		Keys: [][]byte{[]byte(key)}, StartTS: s.tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
	}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
	s.lockMayBeLost = true
	s.write(key)
	return nil
}

// overtake makes another transaction write a key between a read and a lock of that key. This makes a statement retry.
func (s *statementModel) overtake(key string) error {
	s.get(key)
	s.write(key)
	return s.getForUpdate([]string{key})
}

// mayExist reports whether an inserted key may have had a value before.
func (s *statementModel) mayExist(key string) bool {
	return s.inserted[key] && (s.changed[key] || s.at(s.tx.StartTS(), key) != absent)
}

// insert inserts a key. That must fail if the transaction knows that the key has a value.
func (s *statementModel) insert(key string) {
	s.writes++
	value := fmt.Sprint("own", s.writes)
	_, own := s.own[key]
	switch err := s.tx.Insert([]byte(key), []byte(value)); {
	case err == nil && own:
		s.fail("%s was put by the transaction, and is inserted without an error", key)
	case err == nil:
		s.own[key], s.inserted[key] = value, true
	case errors.Is(err, app.ErrKeyExists) && (own || s.held[key]), errors.Is(err, app.ErrMisuse) && s.asserted[key]:
	case !s.isLostLockError(err):
		s.fail("insert: %v", err)
	}
}

// assert asserts whether a key exists. That must fail if it contradicts an earlier assertion.
func (s *statementModel) assert(key string, exists bool) {
	call := s.tx.AssertAbsent
	if exists {
		call = s.tx.AssertExists
	}
	before, claimed := s.asserted[key]
	err := call([]byte(key))
	if s.isLostLockError(err) {
		return
	}
	contradicts := claimed && before != exists || exists && s.inserted[key]
	if contradicts != errors.Is(err, app.ErrMisuse) {
		s.fail("an assertion about %s: %v", key, err)
	}
	if err == nil {
		s.asserted[key] = exists
	}
}

// act performs one action. It returns an error only if a statement must end.
func (s *statementModel) act(a action) error {
	switch a.verb {
	case "get":
		s.get(a.key)
	case "lock":
		return s.getForUpdate([]string{a.key})
	case "lock-two":
		return s.getForUpdate([]string{"a", "b"})
	case "put":
		s.writes++
		value := fmt.Sprint("own", s.writes)
		switch err := s.tx.Put([]byte(a.key), []byte(value)); {
		case err == nil:
			s.own[a.key] = value
		case !s.isLostLockError(err):
			s.fail("put: %v", err)
		}
	case "insert":
		s.insert(a.key)
	case "write":
		s.write(a.key)
	case "rob":
		return s.loseLockAndWrite(a.key)
	case "overtake":
		return s.overtake(a.key)
	case "exists", "absent":
		s.assert(a.key, a.verb == "exists")
	case "rest":
		s.task.Sleep(25 * time.Second)
	case "lose":
		s.dropsNextReply = true
		if err := s.world.Script("lose-reply verb=PessimisticLock"); err != nil {
			s.fail("script: %v", err)
		}
	}
	return nil
}

// statement runs a statement. The first attempt performs the actions in first, and retries perform the actions in
// again.
func (s *statementModel) statement(first, again []action, fails bool) {
	s.before = s.clone()
	runs := 0
	err := s.tx.Statement(s.ctx, func(ctx context.Context) error {
		s.txnView = s.before.clone()
		list := again
		if runs++; runs == 1 {
			list = first
		}
		for _, a := range list {
			if runs > 2 && (a.verb == "write" || a.verb == "rob" || a.verb == "overtake") {
				continue
			}
			if err := s.act(a); err != nil || s.failure != "" {
				return err
			}
		}
		if fails {
			return errGivenUp
		}
		return nil
	})
	if err != nil {
		s.txnView = s.before
	}
	expected := errors.Is(err, errGivenUp) || errors.Is(err, app.ErrConflict) || errors.Is(err, app.ErrKeyExists)
	if err != nil && !expected && !s.lockMayBeLost {
		s.fail("statement: %v", err)
	}
}

// outside performs an action outside a statement, and checks that all such reads use one timestamp.
func (s *statementModel) outside(a action) {
	if a.verb == "share" {
		if len(s.held) > 0 {
			_ = s.getForUpdate([]string{a.key}, app.Shared())
		}
		return
	}
	_ = s.act(a)
	_, own := s.own[a.key]
	if a.verb != "get" || own || s.held[a.key] {
		return
	}
	now := s.readTS()
	if s.read && now != s.base {
		s.fail("the transaction reads at %d, and has read at %d before", now, s.base)
	}
	s.read, s.base = true, now
}

// commit commits the transaction. It may fail only because of other transactions, lost locks or false assertions.
func (s *statementModel) commit() {
	start := s.tx.StartTS()
	commit, err := s.tx.Commit(s.ctx)
	if err == nil {
		for k, v := range s.own {
			if got := s.at(commit.TS, k); got != v {
				s.fail("%s was committed as %s, not %s", k, got, v)
			}
		}
		for k := range s.inserted {
			if got := s.at(commit.TS-1, k); got != absent {
				s.fail("%s was inserted, and was %s before", k, got)
			}
		}
		for k, exists := range s.asserted {
			if got := s.at(commit.TS-1, k); (got != absent) != exists {
				s.fail("%s was asserted to exist: %v, and is %s", k, exists, got)
			}
		}
		return
	}
	if s.lockMayBeLost {
		return
	}
	excused := false
	for k := range s.own {
		excused = excused || errors.Is(err, app.ErrConflict) && s.changed[k] ||
			errors.Is(err, app.ErrKeyExists) && s.mayExist(k)
	}
	for k, exists := range s.asserted {
		excused = excused || s.changed[k] || (s.at(start, k) != absent) != exists
	}
	if !excused {
		s.fail("the commit has failed: %v", err)
	}
}

// Random actions run inside and outside a transaction's statements. Each read must return the transaction's own write,
// the locked version, or the version at the read timestamp. After a statement the read timestamp is the same as before,
// and a failed statement leaves no effect.
func TestStatementReadsMatchSnapshots(t *testing.T) {
	t.Parallel()
	inside := actions(
		"get", "get", "lock", "lock", "lock-two", "put", "insert", "insert", "write", "overtake", "rob", "exists", "absent",
		"rest")
	beside := actions("get", "get", "put", "insert", "write", "exists", "share", "share", "lose", "rest")
	rapid.Check(t, func(t *rapid.T) {
		wrong := ""
		config := sim.Config{Splits: keyList("b"), TiKV85: rapid.Bool().Draw(t, "TiKV 8.5")}
		runTask(t, config, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			require.NoError(t, put(ctx, db, "a", "first"))
			require.NoError(t, put(ctx, db, "s", "first"))
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			s := statementModel{ctx: ctx, world: w, task: task, others: db, tx: tx, changed: map[string]bool{}, txnView: txnView{
				map[string]string{}, map[string]string{}, map[string]bool{}, map[string]bool{}, map[string]bool{},
			}}
			for range rapid.IntRange(1, 3).Draw(t, "statements") {
				for _, a := range beside.Draw(t, "beside") {
					s.outside(a)
				}
				s.statement(inside.Draw(t, "first"), inside.Draw(t, "again"), rapid.IntRange(0, 2).Draw(t, "fails") == 0)
				if s.failure != "" {
					break
				}
			}
			if s.failure == "" {
				s.get("a")
				s.commit()
			}
			require.NoError(t, tx.Rollback(ctx))
			wrong = s.failure
		})
		require.Empty(t, wrong)
	})
}

// chainWriter is an application that writes each key based on the last value that it has read. A value holds the name
// of the transaction that wrote it, and the name of the version that it is based on.
type chainWriter struct {
	w        *simtest.World
	tx       *app.Txn
	name     string
	lastRead map[string]string
}

func (m *chainWriter) key() string { return fmt.Sprint("k", m.w.Choose(4)) }

// recordRead records the version that a call has returned for a key.
func (m *chainWriter) recordRead(key string, value []byte, err error) error {
	if err == nil {
		name, base, _ := strings.Cut(string(value), ">")
		if name == m.name {
			name = base
		}
		m.lastRead[key] = name
	}
	return err
}

func (m *chainWriter) get(ctx context.Context, key string) error {
	value, err := m.tx.Get(ctx, []byte(key))
	return m.recordRead(key, value, err)
}

// step randomly reads, locks or writes a key.
func (m *chainWriter) step(ctx context.Context) error {
	key := m.key()
	switch m.w.Choose(6) {
	case 0, 1:
		return m.get(ctx, key)
	case 2:
		return lock(ctx, m.tx, key)
	case 3:
		value, err := m.tx.GetForUpdate(ctx, []byte(key))
		return m.recordRead(key, value, err)
	case 4:
		value, err := m.tx.GetForUpdate(ctx, []byte(key), app.NoWait())
		if err = m.recordRead(key, value, err); errors.Is(err, app.ErrLocked) {
			return nil
		}
		return err
	}
	return m.put(key)
}

// put writes a key if the application has read a version of it.
func (m *chainWriter) put(key string) error {
	if known := m.lastRead[key]; known != "" {
		return m.tx.Put([]byte(key), []byte(m.name+">"+known))
	}
	return nil
}

// run reads a key, takes steps in one or two statements, and writes the key.
func (m *chainWriter) run(ctx context.Context) error {
	key := m.key()
	if err := m.get(ctx, key); err != nil {
		return err
	}
	time.Sleep(time.Duration(m.w.Choose(20)) * time.Millisecond)
	for range 1 + m.w.Choose(2) {
		before, fails := maps.Clone(m.lastRead), m.w.Choose(6) == 0
		err := m.tx.Statement(ctx, func(ctx context.Context) error {
			m.lastRead = maps.Clone(before)
			for range 1 + m.w.Choose(4) {
				if err := m.step(ctx); err != nil {
					return err
				}
			}
			if fails {
				return errGivenUp
			}
			return nil
		})
		if err != nil && !errors.Is(err, errGivenUp) {
			return err
		}
	}
	return m.put(key)
}

// Transactions read and lock keys at random, inside and outside statements. Each committed version must be based on the
// previous version.
func TestStatementsLoseNoUpdate(t *testing.T) {
	t.Parallel()
	committed := 0
	for seed := range sized[uint64](60, 15) {
		r := simtest.Try(t, sim.Config{Splits: [][]byte{[]byte("k2")}}, seed, func(w *simtest.World, db *app.Client) {
			require.NoError(w, put(w.Context(), db, "k0", "first>", "k1", "first>", "k2", "first>", "k3", "first>"))
			for i := range 3 {
				db := w.Client(fmt.Sprint("client", i))
				w.Go(fmt.Sprint("task", i), func(ctx context.Context) error {
					for j := range 6 {
						short, cancel := context.WithTimeout(ctx, 10*time.Second)
						tx, err := db.Begin(short, app.Pessimistic())
						require.NoError(w, err)
						m := chainWriter{w: w, tx: tx, name: fmt.Sprint(i, ".", j), lastRead: map[string]string{}}
						if err = m.run(short); err == nil {
							if _, err = tx.Commit(short); err == nil {
								committed++
							}
						}
						require.NoError(w, tx.Rollback(short))
						cancel()
					}
					return nil
				})
			}
			w.Wait()
			w.Do(func(s *sim.World) {
				for i := range 4 {
					key, last := fmt.Sprint("k", i), ""
					for _, v := range slices.Backward(s.Versions([]byte(key))) {
						if len(v.Value) == 0 {
							continue // the key was only locked
						}
						name, base, _ := strings.Cut(string(v.Value), ">")
						if base != last {
							w.Errorf("%s: transaction %s has overwritten %s, and knew %s", key, name, last, base)
						}
						last = name
					}
				}
			})
		})
		for _, f := range r.Failures {
			t.Errorf("seed %d: %s: %s", seed, f.Kind, f.Text)
		}
	}
	require.Greater(t, committed, sized(200, 50))
}
