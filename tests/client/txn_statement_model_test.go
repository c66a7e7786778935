package client_test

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

// action is one thing that happens in a pessimistic transaction, or beside it.
type action struct {
	verb string
	key  string
}

// The keys s and t are locked with [app.Shared] only.
func actions(verbs ...string) *rapid.Generator[[]action] {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) action {
		a := action{verb: rapid.SampledFrom(verbs).Draw(t, "verb")}
		if a.key = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key"); a.verb == "share" {
			a.key = rapid.SampledFrom([]string{"s", "t"}).Draw(t, "shared")
		}
		return a
	}), 1, 9)
}

// absent is a value that no key has.
const absent = "-"

// knowledge is what a transaction has of its keys: its own writes, its locks, the versions that these have told, and
// its assertions.
type knowledge struct {
	own, told      map[string]string
	held, asserted map[string]bool
	// inserted are keys that must have been absent before the transaction.
	inserted map[string]bool
}

func (k *knowledge) clone() knowledge {
	return knowledge{
		maps.Clone(k.own), maps.Clone(k.told), maps.Clone(k.held), maps.Clone(k.asserted), maps.Clone(k.inserted),
	}
}

// steps plays a transaction, and compares what it reads with snapshots of another client.
type steps struct {
	ctx    context.Context
	world  *sim.World
	task   *sim.Task
	others *app.Client
	tx     *app.Txn
	knowledge
	// before is what the transaction had before its statement.
	before knowledge
	// read: the transaction has read outside of statements, at the moment base.
	read bool
	base ports.Timestamp
	// changed are the keys that others have written since the transaction began; robbed: a lock may be lost.
	changed map[string]bool
	robbed  bool
	// loses: the answer to the next request for a lock is lost.
	loses  bool
	writes int
	wrong  string
}

func (s *steps) fail(format string, args ...any) {
	if s.wrong == "" {
		s.wrong = fmt.Sprintf(format, args...)
	}
}

// at returns the value of a key at a timestamp.
func (s *steps) at(ts ports.Timestamp, key string) string {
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

// moment returns the timestamp at which the transaction reads.
func (s *steps) moment() ports.Timestamp {
	none, err := s.tx.Lock(s.ctx, nil)
	if err != nil {
		s.fail("no moment: %v", err)
	}
	return none.TS
}

// doomed reports whether an error says that the transaction cannot be committed, since a store has lost its lock.
func (s *steps) doomed(err error) bool {
	return s.robbed && (errors.Is(err, app.ErrConflict) || errors.Is(err, app.ErrTxnAborted))
}

// get reads a key, which has the transaction's own value, or the locked one, or that of the moment.
func (s *steps) get(key string) {
	v, err := s.tx.Get(s.ctx, []byte(key))
	if s.doomed(err) {
		return
	}
	got := textOf(v, err)
	want, known := s.own[key]
	if !known {
		want, known = s.told[key]
	}
	if !known {
		want = s.at(s.moment(), key)
	}
	if got != want {
		s.fail("%s is %s, not %s", key, got, want)
	}
}

// getForUpdate locks keys that were drawn, and compares what that tells with the newest versions.
func (s *steps) getForUpdate(keys []string, opts ...app.LockOption) error {
	var list [][]byte
	for _, k := range keys {
		list = append(list, []byte(k))
	}
	began, judged := s.world.Now(), !s.robbed
	pairs, err := s.tx.BatchGetForUpdate(s.ctx, list, opts...)
	if s.world.Now().Sub(began) > 10*time.Second {
		s.robbed = true // a lock may expire before the client hears of it
	}
	switch {
	case errors.Is(err, app.ErrConflict) || s.robbed && errors.Is(err, app.ErrTxnAborted):
		return err
	case errors.Is(err, app.ErrKeyExists) && slices.ContainsFunc(keys, s.mayExist):
		return err
	case err != nil:
		s.fail("%q cannot be locked: %v", keys, err)
		return err
	}
	for _, k := range keys {
		if s.inserted[k] && judged && s.at(ports.MaxTimestamp, k) != absent {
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
			s.told[k] = got
		}
		if got != want && judged {
			s.fail("%s is locked with the version %s, not %s", k, got, want)
		}
	}
	return nil
}

// write lets another transaction write a key, which is refused at once when it is locked, and only then.
func (s *steps) write(key string) {
	began := s.world.Now()
	s.writes++
	err := s.others.Update(s.ctx, func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{[]byte(key)}, app.NoWait()); err != nil {
			return err
		}
		return tx.Put([]byte(key), fmt.Append(nil, "other", s.writes))
	}, app.Pessimistic())
	switch took := s.world.Now().Sub(began); {
	case errors.Is(err, app.ErrLocked) && took > 200*time.Millisecond && !s.loses:
		s.fail("a lock that does not wait has waited for %s", took)
	case err == nil && s.held[key] && !s.robbed:
		s.fail("%s was locked, and another transaction has written it", key)
	case err == nil:
		s.changed[key] = true
	case !errors.Is(err, app.ErrLocked):
		s.fail("another transaction: %v", err)
	}
	s.loses = false
}

// rob locks a key, takes the lock away, as a store does that fails, and lets another transaction write the key.
func (s *steps) rob(key string) error {
	if err := s.getForUpdate([]string{key}); err != nil {
		return err
	}
	s.world.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
		Keys: [][]byte{[]byte(key)}, StartTS: s.tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
	}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
	s.robbed = true
	s.write(key)
	return nil
}

// overtake lets another transaction write a key between a read and a lock of it. A statement runs again after that.
func (s *steps) overtake(key string) error {
	s.get(key)
	s.write(key)
	return s.getForUpdate([]string{key})
}

// mayExist reports whether an inserted key may have had a value before.
func (s *steps) mayExist(key string) bool {
	return s.inserted[key] && (s.changed[key] || s.at(s.tx.StartTS(), key) != absent)
}

// insert inserts a key, which is refused if the transaction knows of a value.
func (s *steps) insert(key string) {
	s.writes++
	value := fmt.Sprint("own", s.writes)
	_, own := s.own[key]
	switch err := s.tx.Insert([]byte(key), []byte(value)); {
	case err == nil && own:
		s.fail("%s was put by the transaction, and is inserted without an error", key)
	case err == nil:
		s.own[key], s.inserted[key] = value, true
	case errors.Is(err, app.ErrKeyExists) && (own || s.held[key]), errors.Is(err, app.ErrMisuse) && s.asserted[key]:
	case !s.doomed(err):
		s.fail("insert: %v", err)
	}
}

// assert states whether a key exists. What contradicts an earlier assertion is refused.
func (s *steps) assert(key string, exists bool) {
	call := s.tx.AssertAbsent
	if exists {
		call = s.tx.AssertExists
	}
	before, claimed := s.asserted[key]
	err := call([]byte(key))
	if s.doomed(err) {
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

// act does one thing. Its error is one after which a statement has to end.
func (s *steps) act(a action) error {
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
		case !s.doomed(err):
			s.fail("put: %v", err)
		}
	case "insert":
		s.insert(a.key)
	case "write":
		s.write(a.key)
	case "rob":
		return s.rob(a.key)
	case "overtake":
		return s.overtake(a.key)
	case "exists", "absent":
		s.assert(a.key, a.verb == "exists")
	case "rest":
		s.task.Sleep(25 * time.Second)
	case "lose":
		s.loses = true
		if err := s.world.Script("lose-reply verb=PessimisticLock"); err != nil {
			s.fail("script: %v", err)
		}
	}
	return nil
}

// statement plays a statement. Runs after the first do what is in again.
func (s *steps) statement(first, again []action, fails bool) {
	s.before = s.clone()
	runs := 0
	err := s.tx.Statement(s.ctx, func(ctx context.Context) error {
		s.knowledge = s.before.clone()
		list := again
		if runs++; runs == 1 {
			list = first
		}
		for _, a := range list {
			if runs > 2 && (a.verb == "write" || a.verb == "rob" || a.verb == "overtake") {
				continue
			}
			if err := s.act(a); err != nil || s.wrong != "" {
				return err
			}
		}
		if fails {
			return errGivenUp
		}
		return nil
	})
	if err != nil {
		s.knowledge = s.before
	}
	expected := errors.Is(err, errGivenUp) || errors.Is(err, app.ErrConflict) || errors.Is(err, app.ErrKeyExists)
	if err != nil && !expected && !s.robbed {
		s.fail("statement: %v", err)
	}
}

// outside does something outside of statements, where all reads are of one moment.
func (s *steps) outside(a action) {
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
	now := s.moment()
	if s.read && now != s.base {
		s.fail("the transaction reads at %d, and has read at %d before", now, s.base)
	}
	s.read, s.base = true, now
}

// commit ends the transaction. It may fail because of what others have done, and of assertions that are wrong.
func (s *steps) commit() {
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
	if s.robbed {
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

// TestStatementsAgainstSnapshots: whatever happens in the statements of a transaction and beside it, each read returns
// the transaction's own write, or the version that it has locked, or that of the moment at which it reads. After a
// statement the transaction reads where it has read before, and of a statement that fails nothing is left.
func TestStatementsAgainstSnapshots(t *testing.T) {
	t.Parallel()
	inside := actions(
		"get", "get", "lock", "lock", "lock-two", "put", "insert", "insert", "write", "overtake", "rob", "exists", "absent",
		"rest")
	beside := actions("get", "get", "put", "insert", "write", "exists", "share", "share", "lose", "rest")
	rapid.Check(t, func(t *rapid.T) {
		wrong := ""
		runTask(t, sim.Config{Splits: keyList("b")}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			require.NoError(t, put(ctx, db, "a", "first"))
			require.NoError(t, put(ctx, db, "s", "first"))
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			s := steps{ctx: ctx, world: w, task: task, others: db, tx: tx, changed: map[string]bool{}, knowledge: knowledge{
				map[string]string{}, map[string]string{}, map[string]bool{}, map[string]bool{}, map[string]bool{},
			}}
			for range rapid.IntRange(1, 3).Draw(t, "statements") {
				for _, a := range beside.Draw(t, "beside") {
					s.outside(a)
				}
				s.statement(inside.Draw(t, "first"), inside.Draw(t, "again"), rapid.IntRange(0, 2).Draw(t, "fails") == 0)
				if s.wrong != "" {
					break
				}
			}
			if s.wrong == "" {
				s.get("a")
				s.commit()
			}
			require.NoError(t, tx.Rollback(ctx))
			wrong = s.wrong
		})
		require.Empty(t, wrong)
	})
}

// memory is a program that writes keys from what it was told last of them. A value has the name of the transaction that
// wrote it, and that of the version on which it rests.
type memory struct {
	w     *simtest.World
	tx    *app.Txn
	name  string
	knows map[string]string
}

func (m *memory) key() string { return fmt.Sprint("k", m.w.Choose(4)) }

// told notes what a call has returned of a key.
func (m *memory) told(key string, value []byte, err error) error {
	if err == nil {
		name, rests, _ := strings.Cut(string(value), ">")
		if name == m.name {
			name = rests
		}
		m.knows[key] = name
	}
	return err
}

func (m *memory) get(ctx context.Context, key string) error {
	value, err := m.tx.Get(ctx, []byte(key))
	return m.told(key, value, err)
}

// step reads, locks or writes a key by chance.
func (m *memory) step(ctx context.Context) error {
	key := m.key()
	switch m.w.Choose(6) {
	case 0, 1:
		return m.get(ctx, key)
	case 2:
		return lock(ctx, m.tx, key)
	case 3:
		value, err := m.tx.GetForUpdate(ctx, []byte(key))
		return m.told(key, value, err)
	case 4:
		value, err := m.tx.GetForUpdate(ctx, []byte(key), app.NoWait())
		if err = m.told(key, value, err); errors.Is(err, app.ErrLocked) {
			return nil
		}
		return err
	}
	return m.put(key)
}

// put writes a key of which the program knows a version.
func (m *memory) put(key string) error {
	if known := m.knows[key]; known != "" {
		return m.tx.Put([]byte(key), []byte(m.name+">"+known))
	}
	return nil
}

// run reads a key, takes steps in one or two statements, and writes the key.
func (m *memory) run(ctx context.Context) error {
	key := m.key()
	if err := m.get(ctx, key); err != nil {
		return err
	}
	time.Sleep(time.Duration(m.w.Choose(20)) * time.Millisecond)
	for range 1 + m.w.Choose(2) {
		before, fails := maps.Clone(m.knows), m.w.Choose(6) == 0
		err := m.tx.Statement(ctx, func(ctx context.Context) error {
			m.knows = maps.Clone(before)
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

// TestStatementsLoseNoUpdate: whatever transactions read and lock in statements and around them, each version that they
// commit rests on the one before it.
func TestStatementsLoseNoUpdate(t *testing.T) {
	t.Parallel()
	committed := 0
	for seed := range uint64(60) {
		r := simtest.Try(t, sim.Config{Splits: [][]byte{[]byte("k2")}}, seed, func(w *simtest.World, db *app.Client) {
			require.NoError(w, put(w.Context(), db, "k0", "first>", "k1", "first>", "k2", "first>", "k3", "first>"))
			for i := range 3 {
				db := w.Client(fmt.Sprint("client", i))
				w.Go(fmt.Sprint("task", i), func(ctx context.Context) error {
					for j := range 6 {
						short, cancel := context.WithTimeout(ctx, 10*time.Second)
						tx, err := db.Begin(short, app.Pessimistic())
						require.NoError(w, err)
						m := memory{w: w, tx: tx, name: fmt.Sprint(i, ".", j), knows: map[string]string{}}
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
						name, rests, _ := strings.Cut(string(v.Value), ">")
						if rests != last {
							w.Errorf("%s: transaction %s has overwritten %s, and knew %s", key, name, last, rests)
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
	require.Greater(t, committed, 200)
}
