package judge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// exhaust runs a program on the real client, and returns the outcomes that the search finds.
func exhaust(t *testing.T, p program, bounds sim.Bounds) (outcomes map[string]bool, runs int) {
	cfg := sim.Config{RawKeys: p.raw}
	if p.split {
		cfg.Splits = [][]byte{keyOf(1)}
	}
	outcomes = map[string]bool{}
	simtest.Exhaust(t, cfg, bounds, func(w *simtest.World, db *app.Client) {
		runs++
		w.NoErr(load(w.Context(), db, p.raw))
		logs := make([]string, len(p.tasks))
		for i := range p.tasks {
			name := fmt.Sprint("task-", i)
			main := func(ctx context.Context, db *app.Client) error {
				if p.fast {
					db = w.Client(name+"-fast", app.FastCommits())
				}
				r := runner{program: p, db: db}
				return r.run(ctx, p.tasks[i], &logs[i])
			}
			if bounds.Kills > 0 {
				w.Process(name, main)
			} else {
				w.Go(name, func(ctx context.Context) error { return main(ctx, db) })
			}
		}
		w.Wait()
		data, err := finalData(w.Context(), db, p.raw)
		w.NoErr(err)
		outcomes[outcome(logs, data)] = true
	})
	return outcomes, runs
}

func keyOf(key int) []byte { return []byte{keys[key]} }

func load(ctx context.Context, db *app.Client, raw bool) error {
	var pairs []app.KV
	for key, value := range []byte(initial) {
		if value != absent {
			pairs = append(pairs, app.KV{Key: keyOf(key), Value: []byte{value}})
		}
	}
	if raw {
		return db.Raw(app.Atomic()).BatchPut(ctx, pairs)
	}
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
		for _, kv := range pairs {
			err = errors.Join(err, tx.Put(kv.Key, kv.Value))
		}
		return err
	})
}

func finalData(ctx context.Context, db *app.Client, raw bool) (string, error) {
	var n notes
	var err error
	if raw {
		err = n.scanned(db.Raw().Scan(ctx))
	} else {
		err = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error { return n.scanned(s.Scan(ctx)) })
	}
	return n.last, err
}

func (n *notes) got(value []byte, err error) error {
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	if len(value) == 0 {
		value = []byte{absent}
	}
	n.read(string(value))
	return nil
}

func (n *notes) swapped(s app.Swap, err error) error { return n.got(s.Previous, err) }

func (n *notes) scanned(pairs iter.Seq2[app.KV, error]) error {
	values := bytes.Repeat([]byte{absent}, len(keys))
	for kv, err := range pairs {
		if err != nil {
			return err
		}
		values[strings.Index(keys, string(kv.Key))] = kv.Value[0]
	}
	n.read(string(values))
	return nil
}

// A runner runs one task, from its start to its end or its kill.
type runner struct {
	notes
	program  program
	db       *app.Client
	snapshot *app.Snapshot
}

// run appends to log after each op, so that the log survives a kill.
func (r *runner) run(ctx context.Context, t task, log *string) error {
	*log += started
	r.log = *log
	time.Sleep(t.offset) // virtual time
	call := r.call
	if r.program.raw {
		call = r.callRaw
	}
	for _, o := range t.ops {
		if !o.when.holds(r.last) {
			continue
		}
		if err := call(ctx, o); err != nil {
			return err
		}
		*log = r.log
	}
	return nil
}

func (r *runner) callRaw(ctx context.Context, o op) error {
	raw, key, value := r.db.Raw(app.Atomic()), keyOf(o.key), []byte{o.value}
	switch {
	case o.verb == get:
		return r.got(raw.Get(ctx, key))
	case o.verb == scan:
		return r.scanned(raw.Scan(ctx))
	case o.verb == swap && o.old == absent:
		return r.swapped(raw.PutIfAbsent(ctx, key, value))
	case o.verb == swap:
		return r.swapped(raw.CompareAndSwap(ctx, key, []byte{o.old}, value))
	case o.value == absent:
		return raw.Delete(ctx, key)
	default:
		return raw.Put(ctx, key, value)
	}
}

func (r *runner) call(ctx context.Context, o op) (err error) {
	switch o.verb {
	case get:
		err = r.got(r.db.Get(ctx, keyOf(o.key)))
	case snapshot:
		r.snapshot, err = r.db.Snapshot(ctx)
	case snapshotGet:
		err = r.got(r.snapshot.Get(ctx, keyOf(o.key)))
	case snapshotScan:
		err = r.scanned(r.snapshot.Scan(ctx))
	case update, begin:
		err = r.transact(ctx, o)
	case scan, put, swap:
		err = fmt.Errorf("%v is not a call of a transactional client", o)
	}
	return err
}

func (r *runner) options(o op) (opts []app.TxnOption) {
	if o.serializable {
		opts = append(opts, app.Serializable())
	}
	if r.program.pessimistic {
		opts = append(opts, app.Pessimistic())
	}
	return opts
}

func (r *runner) transact(ctx context.Context, o op) error {
	before := r.notes
	if o.verb == update {
		return r.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			r.notes = before
			return r.runBody(ctx, tx, o.body)
		}, r.options(o)...)
	}
	for {
		err := r.attempt(ctx, o)
		if !errors.Is(err, app.ErrConflict) {
			return err
		}
		r.notes = before
		if !r.program.retry {
			r.log += aborted
			return nil
		}
	}
}

// attempt runs a transaction once, with Begin and Commit.
func (r *runner) attempt(ctx context.Context, o op) error {
	tx, err := r.db.Begin(ctx, r.options(o)...)
	if err != nil {
		return err
	}
	if err := r.runBody(ctx, tx, o.body); err != nil || o.rollback {
		return errors.Join(err, tx.Rollback(ctx))
	}
	_, err = tx.Commit(ctx)
	return err
}

func (r *runner) runBody(ctx context.Context, tx *app.Txn, body []op) (err error) {
	for _, o := range body {
		switch {
		case !o.when.holds(r.last):
		case o.verb == get:
			err = r.got(tx.Get(ctx, keyOf(o.key)))
		case o.verb == scan:
			err = r.scanned(tx.Scan(ctx))
		default:
			err = r.write(ctx, tx, o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) write(ctx context.Context, tx *app.Txn, o op) error {
	key := keyOf(o.key)
	if r.program.pessimistic {
		if _, err := tx.Lock(ctx, [][]byte{key}); err != nil {
			return err
		}
	}
	if o.value == absent {
		return tx.Delete(key)
	}
	return tx.Put(key, []byte{o.value})
}
