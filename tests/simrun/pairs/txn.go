package pairs

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// txn is one attempt of a caller's transaction, with its model.
type txn struct {
	*app.Txn
	undoable
	caller                 *caller
	start                  ports.Timestamp
	pessimistic, pipelined bool
	// twoPhases is set once Configure has added TwoPhaseOnly.
	twoPhases bool
	// seen has the value that a call has last returned for each key, while the manual protects it from lost updates.
	seen map[string]value
	// view has the reads without a lock since the read timestamp last moved, or is nil. floor is the least possible read
	// timestamp.
	view  *view
	floor ports.Timestamp
	// touched has the keys that calls have written, locked or asserted, or have tried to. inserts and claimed have those
	// of all inserts and assertions. maybeLocked has the keys that a call may have locked without saying so.
	touched, inserts, maybeLocked, shared map[string]bool
	claimed                               map[claim]bool
	savepoints                            []savepoint
	// serial counts the writes.
	serial int
	// lockAt is the argument of LockAt. approved, bound and memory are set by the callbacks of options.
	lockAt, approved, bound ports.Timestamp
	memory                  int
	// id is the result of ID, if the call has succeeded. checked is the last error that was checked.
	id      *app.TxnID
	checked *app.Error
	// outcome and commit are what the caller has been told. ended is set after a commit or a rollback, aborted if
	// AbortTxn has come before that, and queried once the caller asks for the outcome.
	outcome                 app.Outcome
	commit                  app.Commit
	ended, aborted, queried bool
}

// undoable is the state that a failed statement restores.
type undoable struct {
	writes map[string]write
	// locked has, for each locked key, the timestamp after which no other transaction may write it.
	locked map[string]ports.Timestamp
	// asserted has whether each asserted key must exist.
	asserted map[string]bool
}

func (u undoable) clone() undoable {
	return undoable{maps.Clone(u.writes), maps.Clone(u.locked), maps.Clone(u.asserted)}
}

// write is an entry of the write buffer.
type write struct {
	value
	inserted bool
	marks    app.Marks
	serial   int
	// basis is the value that the write must replace, or nil if the caller has not seen one.
	basis *value
}

// claim is an assertion that a key exists, or that it is absent.
type claim struct {
	key    string
	exists bool
}

func newTxn(c *caller, tx *app.Txn) *txn {
	return &txn{
		Txn: tx, caller: c, start: tx.StartTS(), floor: tx.StartTS(), outcome: app.Aborted,
		pessimistic: c.scopes.txn.has("Pessimistic"), pipelined: c.scopes.txn.has("Pipelined"),
		undoable: undoable{map[string]write{}, map[string]ports.Timestamp{}, map[string]bool{}},
		seen:     map[string]value{}, touched: map[string]bool{}, inserts: map[string]bool{},
		maybeLocked: map[string]bool{}, shared: map[string]bool{}, claimed: map[claim]bool{},
	}
}

// wrote records a write, unless it has failed with err. A write of a key with a shared lock is skipped.
func (t *txn) wrote(err error, k string, v value) error {
	t.touched[k] = true
	if t.shared[k] && errors.Is(err, app.ErrMisuse) {
		return errSkipped
	} else if err != nil {
		return err
	}
	t.serial++
	w := t.writes[k]
	w.value, w.serial, w.basis = v, t.serial, nil
	if basis, seen := t.seen[k]; seen {
		w.basis = &basis
	}
	t.writes[k] = w
	return nil
}

// unprotect forgets what the caller has seen of those keys that are not locked.
func (t *txn) unprotect(keys ...string) {
	for _, k := range keys {
		if _, locked := t.locked[k]; locked {
			continue
		}
		delete(t.seen, k)
		forget := func(writes map[string]write) {
			if w, written := writes[k]; written {
				w.basis = nil
				writes[k] = w
			}
		}
		forget(t.writes)
		for _, s := range t.savepoints {
			forget(s.writes)
		}
	}
}

func (c *caller) putKey(k string) error {
	v := value{true, c.newValue()}
	return c.txn.wrote(c.txn.Put([]byte(k), []byte(v.data)), k, v)
}

func (c *caller) put(s *step) error { return c.putKey(s.key()) }

func (c *caller) delete(s *step) error {
	return c.txn.wrote(c.txn.Delete([]byte(s.key())), s.key(), value{})
}

// likelyKey returns a shared key that the transaction has not touched, preferably one whose existence is as given.
// One step in eight takes any such key.
func (c *caller) likelyKey(s *step, exists bool) (string, bool) {
	for _, k := range slices.Concat(s.keys, sharedKeys) {
		if !c.txn.touched[k] && (c.newest(k).found == exists || s.arg%8 == 0) {
			return k, true
		}
	}
	return "", false
}

func (c *caller) insert(s *step) error {
	t, v := c.txn, value{true, c.newValue()}
	k, ok := s.key(), true
	if _, locked := t.locked[k]; !locked || t.writes[k].serial > 0 || t.claimed[claim{k, true}] || c.newest(k).found {
		if k, ok = c.likelyKey(s, false); !ok {
			return errSkipped
		}
	}
	t.inserts[k] = true
	if err := t.wrote(t.Insert([]byte(k), []byte(v.data)), k, v); err != nil {
		return err
	}
	w := t.writes[k]
	w.inserted = true
	t.writes[k] = w
	return nil
}

func (c *caller) assertExists(s *step) error { return c.assert(s, true, c.txn.AssertExists) }

func (c *caller) assertAbsent(s *step) error { return c.assert(s, false, c.txn.AssertAbsent) }

func (c *caller) assert(s *step, exists bool, assert func([]byte) error) error {
	t := c.txn
	k, ok := c.likelyKey(s, exists)
	if !ok {
		return errSkipped
	}
	if t.pipelined || s.arg%2 == 0 { // a pipelined transaction asserts only the key that it has just written
		if err := c.putKey(k); err != nil {
			return err
		}
	}
	t.touched[k], t.claimed[claim{k, exists}] = true, true
	err := assert([]byte(k))
	if err == nil {
		t.asserted[k] = exists
	}
	return err
}

// deleteRange reads the keys of a range, so that the model knows them, and deletes the range.
func (c *caller) deleteRange(s *step) error {
	t := c.txn
	r, keys := s.span()
	if slices.ContainsFunc(keys, func(k string) bool { return t.shared[k] }) {
		return errSkipped
	}
	pairs, err := t.BatchGet(c.ctx, byteKeys(keys))
	if err != nil {
		return err
	}
	c.saw(c.readsOfBatch(keys, pairs))
	for _, k := range keys {
		t.touched[k] = true
	}
	err = t.DeleteRange(c.ctx, r)
	for _, kv := range pairs {
		err = t.wrote(err, string(kv.Key), value{})
	}
	return err
}

// txnView returns the view of the transaction's reads without a lock.
func (c *caller) txnView() *view {
	t := c.txn
	if t.view == nil {
		if t.view = c.newView(t.start, t.start); t.pessimistic {
			t.view.from, t.view.to = t.floor, c.latest()
		}
	}
	return t.view
}

// saw checks the reads of the transaction.
func (c *caller) saw(reads []read) {
	t := c.txn
	for _, r := range reads {
		w, written := t.writes[r.key]
		_, locked := t.locked[r.key]
		switch {
		case written:
			if !r.is(w.value) {
				c.failf("wrong read: %q is %v, not the transaction's own write %v", r.key, r.value, w.value)
			}
			continue
		case t.pessimistic && (locked || t.maybeLocked[r.key]):
			c.sawLocked(r, locked)
		default:
			v := c.txnView()
			v.reads = append(v.reads, r)
		}
		if !r.unseen {
			t.seen[r.key] = r.value
		}
	}
}

// sawLocked checks the read of a key that a pessimistic transaction may have locked, or certainly has.
func (c *caller) sawLocked(r read, certain bool) {
	if !certain || !c.healthy() {
		c.newView(c.txn.start, c.latest(), r)
	} else if want := c.newest(r.key); !r.is(want) {
		c.failf("wrong read: the locked key %q is %v, not %v", r.key, r.value, want)
	}
}

func (c *caller) get(s *step) error {
	data, err := c.txn.Get(c.ctx, []byte(s.key()))
	reads, err := readOfGet(s.key(), data, err)
	c.saw(reads)
	return err
}

func (c *caller) exists(s *step) error {
	found, err := c.txn.Exists(c.ctx, []byte(s.key()))
	if err == nil {
		c.saw([]read{{key: s.key(), value: value{found: found}, unseen: true}})
	}
	return err
}

func (c *caller) batchGet(s *step) error {
	pairs, err := c.txn.BatchGet(c.ctx, byteKeys(s.keys))
	if err == nil {
		c.saw(c.readsOfBatch(s.keys, pairs))
	}
	return err
}

func (c *caller) scan(s *step) error {
	pairs, err := collect(c.txn.Scan(c.ctx, c.scanOptions(s)...))
	if err == nil {
		c.saw(c.readsOfScan(s, c.keys, pairs))
	}
	return err
}

func (c *caller) iterate(s *step) error {
	pairs, err := drain(c.txn.Iterator(c.ctx, c.scanOptions(s)...))
	if err == nil {
		c.saw(c.readsOfScan(s, c.keys, pairs))
	}
	return err
}

func (c *caller) flush(*step) error { return c.txn.Flush(c.ctx) }

// configure rules out a fast commit, which checkCommit verifies.
func (c *caller) configure(*step) error {
	err := c.txn.Configure(app.TwoPhaseOnly())
	c.txn.twoPhases = c.txn.twoPhases || err == nil
	return err
}

// identify gets the transaction's ID. It is skipped if the transaction has no primary yet.
func (c *caller) identify(*step) error {
	t := c.txn
	id, err := t.ID()
	hasPrimary := len(t.locked) > 0 && t.pessimistic || t.hasWrites() && !t.pessimistic
	switch {
	case errors.Is(err, app.ErrMisuse) && !hasPrimary:
		return errSkipped
	case err != nil:
		return err
	case id.StartTS != t.start || !t.touched[string(id.Primary)]:
		c.failf("the ID is %v", id)
	}
	t.id, t.maybeLocked[string(id.Primary)] = &id, true
	return nil
}

// hasWrites reports whether the commit writes a version. A key that was inserted and deleted is only checked.
func (t *txn) hasWrites() bool {
	for _, w := range t.writes {
		if w.found || !w.inserted {
			return true
		}
	}
	return false
}

func (c *caller) commit(*step) error {
	t := c.txn
	commit, err := t.Commit(c.ctx)
	switch {
	case c.opener == "Client.Update":
		return err
	case t.ended:
		c.expect("whether a second end is ErrFinished", errors.Is(err, app.ErrFinished), true)
		return nil
	case t.aborted:
		t.ended = true
		if err == nil && t.hasWrites() {
			c.failf("an aborted transaction commits")
		} else if err != nil && !errors.Is(err, app.ErrTxnAborted) {
			_ = c.checkError(nil, err)
		}
		return nil
	}
	return c.checkCommit(commit, err)
}

// checkCommit records the result of a commit, and checks it against the transaction's options.
func (c *caller) checkCommit(commit app.Commit, err error) error {
	t, has := c.txn, c.scopes.txn.has
	if t.ended, t.outcome, t.commit = true, app.OutcomeOf(err), commit; err != nil {
		return c.checkError(nil, err)
	}
	c.Committed++
	c.acknowledged[""] = max(c.acknowledged[""], commit.TS)
	for k := range t.writes {
		c.acknowledged[k] = max(c.acknowledged[k], commit.TS)
	}
	for option, holds := range map[string]bool{
		"ReportCommit": c.reported == commit, "CommitAfter": commit.TS > c.commitAfter, "OnMemory": t.memory > 0,
		"CheckCommitTS": commit.TS == t.approved, "ValidUntil": commit.TS <= t.bound,
		"TwoPhaseOnly": commit.Mode != app.OnePhase && commit.Mode != app.AsyncCommit,
	} {
		if (has(option) || option == "TwoPhaseOnly" && t.twoPhases) && t.hasWrites() && !holds {
			c.failf("the commit %+v ignores %s", commit, option)
		}
	}
	return nil
}

func (c *caller) rollback(*step) error {
	c.txn.ended = true
	return c.txn.Rollback(c.ctx)
}

func (c *caller) closeClient(*step) error {
	c.txn.ended = true
	return c.db.Close(c.ctx)
}

func (c *caller) abort(s *step) error {
	if t := c.txn; !t.ended {
		if err := c.identify(s); err != nil {
			return err
		}
		t.aborted = true
	}
	return c.queryOutcome(c.db.AbortTxn)
}

func (c *caller) resolve(*step) error {
	if !c.txn.ended {
		return errSkipped
	}
	return c.queryOutcome(c.db.ResolveOutcome)
}

// queryOutcome checks that the cluster reports the outcome that the caller knows.
func (c *caller) queryOutcome(query func(context.Context, app.TxnID) (app.Commit, error)) error {
	t := c.txn
	if t.id == nil || t.outcome == app.Committed && !t.hasWrites() {
		return errSkipped
	}
	t.queried = true
	commit, err := query(c.ctx, *t.id)
	if outcome := app.OutcomeOf(err); c.healthy() || outcome != app.Unknown {
		c.expect("the outcome", []any{outcome, commit.TS}, []any{t.outcome, t.commit.TS})
	}
	return nil
}
