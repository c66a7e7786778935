package exhaust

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
	for _, site := range bounds.Sites {
		cfg.Faults |= site.Faults()
	}
	outcomes = map[string]bool{}
	simtest.Exhaust(t, cfg, bounds, func(w *simtest.World, db *app.Client) {
		runs++
		w.NoErr(load(w.Context(), db, p.raw))
		logs := make([]string, len(p.tasks))
		variable := byte(absent)
		for i := range p.tasks {
			name := fmt.Sprint("task-", i)
			main := func(ctx context.Context, db *app.Client) error {
				if p.fast {
					db = w.Client(name+"-fast", app.FastCommits())
				}
				r := runner{program: p, db: db, variable: &variable}
				return r.run(ctx, p.tasks[i], &logs[i])
			}
			if bounds.Kills > 0 || p.ownClients {
				w.Process(name, main)
			} else {
				w.Go(name, func(ctx context.Context) error { return main(ctx, db) })
			}
		}
		if p.tick > time.Second && bounds.Most == 0 {
			w.WaitFor(simtest.Turmoil, 60*p.tick)
		} else {
			w.Wait()
		}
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
		if string(kv.Key) != leaseKey {
			values[strings.Index(keys, string(kv.Key))] = kv.Value[0]
		}
	}
	n.read(string(values))
	return nil
}
