package proptest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func (s *step) pessimistic() bool { return strings.HasPrefix(s.who, "p") }

func (s *step) lockOptions() []app.LockOption {
	var opts []app.LockOption
	if s.wait > 0 {
		opts = append(opts, app.WaitUpTo(s.wait))
	}
	return append(opts, optionsFromFlags(s, map[string]app.LockOption{
		"no-wait": app.NoWait(), "values": app.ReturnValues(), "existence": app.CheckExistence(),
		"if-exists": app.OnlyIfExists(), "shared": app.Shared(),
	})...)
}

// optionsFromFlags returns the options that the step's flags select.
func optionsFromFlags[Option any](s *step, all map[string]Option) []Option {
	var opts []Option
	for _, f := range s.flags {
		if o, found := all[f]; found {
			opts = append(opts, o)
		}
	}
	return opts
}

// lock makes a call that locks keys, and then records the transaction's read timestamp.
func (tx *openTxn) lock(ctx context.Context, r *result) {
	s, opts := &r.step, r.step.lockOptions()
	switch s.verb {
	case "lock":
		var locked app.Locked
		locked, r.err = tx.Lock(ctx, bytesOf(s.args), opts...)
		r.pairs = locked.Pairs
	case "get-for-update":
		var value []byte
		if value, r.err = tx.GetForUpdate(ctx, []byte(s.args[0]), opts...); r.err == nil {
			r.pairs = []app.KV{{Key: []byte(s.args[0]), Value: value}}
		}
	case "batch-get-for-update":
		r.pairs, r.err = tx.BatchGetForUpdate(ctx, bytesOf(s.args), opts...)
	}
	if none, err := tx.Lock(context.Background(), nil); err == nil {
		r.readTS = none.TS
	}
}

// locks reports whether a call locks keys.
func (s *step) locks() bool {
	return s.verb == "lock" || s.verb == "get-for-update" || s.verb == "batch-get-for-update"
}

// isLockLost reports whether the call's error means that a store lost the transaction's first lock and the key was then
// written.
func (r *result) isLockLost() bool {
	return r.step.pessimistic() && r.step.verb != "commit" &&
		(errors.Is(r.err, app.ErrConflict) || errors.Is(r.err, app.ErrTxnAborted))
}

// checkLockLost checks a call that reported a lost lock.
func (ck *checker) checkLockLost(r *result, tx *txnModel) string {
	for k := range tx.locks {
		if ck.faults && ck.touchedByOthers(r.txn, tx.start, k) {
			ck.attempts = append(ck.attempts, tx.attempt(r))
			return ""
		}
	}
	return r.checkError()
}

// lockFailed reports whether the call failed to lock keys or reported a lost lock. The player then rolls the
// transaction back.
func (r *result) lockFailed() bool {
	if r.step.locks() {
		return r.err != nil && !errors.Is(r.err, app.ErrNotFound)
	}
	return r.isLockLost()
}

// lockedVersion is the version of a key at the time when a transaction locked it.
type lockedVersion struct {
	value string
	found bool
	at    ports.Timestamp
	// known is set once a store has returned the value or its existence to the client.
	known bool
}

// checkLock checks a call that locks keys, and applies it to the model.
func (ck *checker) checkLock(r *result, tx *txnModel) string {
	s := &r.step
	if s.pessimistic() {
		ck.attempts = append(ck.attempts, attempt{txn: r.txn, until: r.locksGoneBy(), has: s.hasArg})
	}
	before := tx.readTS
	if moved := tx.checkReadTS(r); moved != "" {
		return moved
	}
	if r.err != nil && !errors.Is(r.err, app.ErrNotFound) {
		return ck.checkLockError(r, tx)
	}
	for _, k := range s.args {
		if tx.changedSinceRead(k, before, r, ck) {
			return fmt.Sprintf("%q was locked, and has changed since the transaction read it", k)
		}
		tx.addLock(k, before, r, ck)
	}
	data := map[string]string{}
	for _, k := range s.args {
		if v := tx.locks[k]; v.found {
			data[k] = v.value
		}
	}
	switch {
	case s.verb != "lock":
		apply(data, tx.writes)
	case s.has("existence") && !s.wantsValues():
		for k := range data {
			data[k] = ""
		}
	case !s.wantsValues():
		clear(data)
	}
	return ck.checkRead(r, data)
}

// addLock adds a locked key to the model. If a key was locked without its value, a later call that needs the value
// reads the value at the timestamp reads: the transaction's read timestamp before that later call.
func (tx *txnModel) addLock(k string, reads ports.Timestamp, r *result, ck *checker) {
	s := &r.step
	v, held := tx.locks[k]
	if held && v.known {
		return
	}
	at, data := r.ts, ck.history
	switch {
	case held:
		at = reads
	case s.pessimistic():
		at, data = r.after, ck.committedBefore(r)
	}
	v.known = s.wantsValues() || s.has("existence")
	if !held {
		v.at = at
	}
	if !held || v.known {
		v.value, v.found = data.at(at)[k]
	}
	if held || v.found || !s.has("if-exists") {
		tx.locks[k] = v
	}
}

// wantsValues reports whether a call that locks keys returns their values.
func (s *step) wantsValues() bool { return s.verb != "lock" || s.has("values") || s.has("if-exists") }

// changedSinceRead reports whether the newly locked key k got a new version, with any value, between the read timestamp
// and the lock. This matters only if the call does not return the value or the transaction has written k.
func (tx *txnModel) changedSinceRead(k string, reads ports.Timestamp, r *result, ck *checker) bool {
	_, written := tx.writes[k]
	if _, held := tx.locks[k]; held || !written && r.step.wantsValues() || !tx.hasRead || !r.step.pessimistic() {
		return false
	}
	newest, value := ck.committedBefore(r).version(k, r.after)
	return newest > reads && (value != "" || !r.step.has("if-exists"))
}

// hasArg reports whether k is one of the step's operands.
func (s *step) hasArg(k string) bool {
	return slices.Contains(s.args, k)
}

// checkReadTS checks the read timestamp after a lock call. It may advance only in a pessimistic transaction that has
// not read yet.
func (tx *txnModel) checkReadTS(r *result) string {
	if r.readTS == tx.readTS {
		return ""
	}
	if !r.step.pessimistic() || tx.hasRead || r.readTS < tx.readTS || r.readTS > r.after {
		return fmt.Sprintf("it reads at %d, not %d", r.readTS, tx.readTS)
	}
	tx.readTS = r.readTS
	return ""
}

// checkLockError checks the error of a failed lock call.
func (ck *checker) checkLockError(r *result, tx *txnModel) string {
	touched := slices.ContainsFunc(r.step.args, func(k string) bool { return ck.touchedByOthers(r.txn, tx.readTS, k) })
	waits := touched && r.step.pessimistic()
	written := slices.ContainsFunc(r.step.args, func(k string) bool { _, w := tx.writes[k]; return w })
	switch {
	case errors.Is(r.err, app.ErrConflict) && waits && (r.step.verb == "lock" || written),
		errors.Is(r.err, app.ErrLocked) && waits && r.step.has("no-wait"),
		errors.Is(r.err, app.ErrLockTimeout) && waits && r.step.wait > 0,
		errors.Is(r.err, app.ErrUnavailable) && waits,
		errors.Is(r.err, app.ErrDeadlock) && waits,
		errors.Is(r.err, app.ErrKeyExists) && r.step.pessimistic() && written && ck.insertedKeyExisted(tx),
		errors.Is(r.err, app.ErrTxnAborted) && ck.faults, ck.hidesChange(r, tx),
		tx.outlivedLimit(r) && (len(tx.locks) > 0 || len(r.step.args) > 1):
		return ""
	case r.isLockLost():
		return ck.checkLockLost(r, tx)
	}
	return r.checkError()
}
