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
	return append(opts, flagged(s, map[string]app.LockOption{
		"no-wait": app.NoWait(), "values": app.ReturnValues(), "existence": app.CheckExistence(),
		"if-exists": app.OnlyIfExists(), "shared": app.Shared(),
	})...)
}

// flagged returns the options that the flags of a step name.
func flagged[Option any](s *step, all map[string]Option) []Option {
	var opts []Option
	for _, f := range s.flags {
		if o, found := all[f]; found {
			opts = append(opts, o)
		}
	}
	return opts
}

// lock makes a call that locks keys, and asks at which timestamp the transaction reads after it.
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
		r.reads = none.TS
	}
}

// locks reports whether a call locks keys.
func (s *step) locks() bool {
	return s.verb == "lock" || s.verb == "get-for-update" || s.verb == "batch-get-for-update"
}

// lost reports whether the call says that a store has lost the first lock of the transaction, and its key was written.
func (r *result) lost() bool {
	return r.step.pessimistic() && r.step.verb != "commit" &&
		(errors.Is(r.err, app.ErrConflict) || errors.Is(r.err, app.ErrTxnAborted))
}

// judgeLost judges such a call.
func (j *judge) judgeLost(r *result, tx *txnModel) string {
	for k := range tx.locks {
		if j.faults && j.touched(r.txn, tx.start, k) {
			j.attempts = append(j.attempts, tx.attempt(r))
			return ""
		}
	}
	return r.failed()
}

// lockFailed reports whether the call has failed to lock keys, or a lock is lost. The transaction is rolled back then.
func (r *result) lockFailed() bool {
	if r.step.locks() {
		return r.err != nil && !errors.Is(r.err, app.ErrNotFound)
	}
	return r.lost()
}

// version is what a transaction has locked: the version that a key had at a timestamp.
type version struct {
	value string
	found bool
	at    ports.Timestamp
	// known: the client has been told the value.
	known bool
}

// locked judges a call that locks keys, and applies it to the model.
func (j *judge) locked(r *result, tx *txnModel) string {
	s := &r.step
	if s.pessimistic() {
		j.attempts = append(j.attempts, attempt{txn: r.txn, until: r.busy(), has: s.names})
	}
	before := tx.reads
	if moved := tx.moved(r); moved != "" {
		return moved
	}
	if r.err != nil && !errors.Is(r.err, app.ErrNotFound) {
		return j.notLocked(r, tx)
	}
	for _, k := range s.args {
		if tx.outdated(k, before, r, j) {
			return fmt.Sprintf("%q was locked, and has changed since the transaction read it", k)
		}
		tx.take(k, before, r, j)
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
	return j.read(r, data)
}

// take adds a locked key to the model. A key that was locked without its value is read when a later call wants the
// value, at the timestamp at which the transaction has read before that call.
func (tx *txnModel) take(k string, reads ports.Timestamp, r *result, j *judge) {
	s := &r.step
	v, held := tx.locks[k]
	if held && v.known {
		return
	}
	at, data := r.ts, j.history
	switch {
	case held:
		at = reads
	case s.pessimistic():
		at, data = r.after, j.before(r)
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

// outdated reports whether a key that is locked now has got a version between the reads of the transaction and the
// lock, whatever its value, although the call does not return it or the transaction has written the key.
func (tx *txnModel) outdated(k string, reads ports.Timestamp, r *result, j *judge) bool {
	_, written := tx.writes[k]
	if _, held := tx.locks[k]; held || !written && r.step.wantsValues() || !tx.read || !r.step.pessimistic() {
		return false
	}
	newest, value := j.before(r).version(k, r.after)
	return newest > reads && (value != "" || !r.step.has("if-exists"))
}

// names reports whether a key is one of the operands.
func (s *step) names(k string) bool {
	return slices.Contains(s.args, k)
}

// moved judges the timestamp at which a transaction reads after it has locked keys: a later one only if it was
// pessimistic, and had read nothing.
func (tx *txnModel) moved(r *result) string {
	if r.reads == tx.reads {
		return ""
	}
	if !r.step.pessimistic() || tx.read || r.reads < tx.reads || r.reads > r.after {
		return fmt.Sprintf("it reads at %d, not %d", r.reads, tx.reads)
	}
	tx.reads = r.reads
	return ""
}

// notLocked judges the error of a call that has locked nothing.
func (j *judge) notLocked(r *result, tx *txnModel) string {
	touched := slices.ContainsFunc(r.step.args, func(k string) bool { return j.touched(r.txn, tx.reads, k) })
	waits := touched && r.step.pessimistic()
	written := slices.ContainsFunc(r.step.args, func(k string) bool { _, w := tx.writes[k]; return w })
	switch {
	case errors.Is(r.err, app.ErrConflict) && waits && (r.step.verb == "lock" || written),
		errors.Is(r.err, app.ErrLocked) && waits && r.step.has("no-wait"),
		errors.Is(r.err, app.ErrLockTimeout) && waits && r.step.wait > 0,
		errors.Is(r.err, app.ErrUnavailable) && waits,
		errors.Is(r.err, app.ErrDeadlock) && waits,
		errors.Is(r.err, app.ErrKeyExists) && r.step.pessimistic() && written && j.exists(tx),
		errors.Is(r.err, app.ErrTxnAborted) && j.faults:
		return ""
	case r.lost():
		return j.judgeLost(r, tx)
	}
	return r.failed()
}
