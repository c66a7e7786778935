package simtest

import (
	"context"
	"errors"
	"iter"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// row is a tiny program with its outcomes while nothing expires, which are the same with and without Reduce, or the
// reason why a method needs no program.
type row struct {
	reason string

	cfg     sim.Config
	program action
	// outcomes are separated by spaces.
	outcomes string
	// obstacle begins the name of the feature that switches Reduce off, or is "" if Reduce stays on.
	obstacle string
}

func (r row) check(t *testing.T) {
	got := withAndWithoutReduce(t, r.cfg, sim.Bounds{NoExpiries: true}, func(w *World, db *app.Client) string {
		return r.program(scene{w.Context(), w, db})
	})
	require.ElementsMatch(t, strings.Fields(r.outcomes), got.outcomes)
	if r.obstacle == "" {
		require.NotContains(t, got.report, "not reduced")
	} else {
		require.Contains(t, got.report, "not reduced, because the test uses "+r.obstacle)
	}
}

// race returns the row of two tasks.
func race(setup func(scene), task, rival action, outcomes string) row {
	return row{outcomes: outcomes, program: func(s scene) string {
		setup(s)
		return s.run(task, rival)
	}}
}

// switchesOff returns the row of the task that prepare returns.
func switchesOff(obstacle string, prepare func(scene) (task func())) row {
	return row{obstacle: obstacle, outcomes: "done", program: func(s scene) string {
		task := prepare(s)
		return s.runWithReaders(func(scene) string {
			task()
			return "done"
		})
	}}
}

// runWithReaders runs a task and two readers, so that there are orders to search even if the task takes no step.
func (s scene) runWithReaders(task action) string {
	result, _, _ := strings.Cut(s.run(task, readX, readX), "/")
	return result
}

// scene is the context of a row's program.
type scene struct {
	context.Context
	w  *World
	db *app.Client
}

// action returns what it has seen.
type action func(scene) string

// run runs tasks, and joins their results with slashes.
func (s scene) run(tasks ...action) string {
	results := make([]string, len(tasks))
	for i, task := range tasks {
		s.w.Go("task", func(context.Context) error {
			results[i] = task(s)
			return nil
		})
	}
	s.w.Wait()
	return strings.Join(results, "/")
}

func (s scene) begin(opts ...app.TxnOption) *app.Txn { return must(s.db.Begin(s, opts...)) }
func (s scene) snapshot() *app.Snapshot              { return must(s.db.Snapshot(s)) }
func (s scene) raw() *app.Raw                        { return s.db.Raw(app.Atomic()) }

// tryPut writes a key, unless it is locked.
func (s scene) tryPut(key []byte, opts ...app.TxnOption) string {
	tx := s.begin(append(opts, app.FailOnLock())...)
	s.w.NoErr(tx.Put(key, newValue))
	return codeOf(errorOf(tx.Commit(s)))
}

func (s scene) putBoth(value []byte) error {
	return s.db.Update(s, func(_ context.Context, tx *app.Txn) error {
		return errors.Join(tx.Put(keyX, value), tx.Put(keyY, value))
	})
}

var (
	keyX, keyY, keyZ   = []byte("x"), []byte("y"), []byte("z")
	bothKeys           = [][]byte{keyX, keyY}
	oldValue, newValue = []byte("1"), []byte("2")
	byOne              = []app.ScanOption{app.PageSize(1), app.Limit(2)}
	twoRawRegions      = sim.Config{RawKeys: true, Splits: [][]byte{keyY}}
)

// txnData and rawData set x and y to 1.
func txnData(s scene) { s.w.NoErr(s.putBoth(oldValue)) }
func rawData(s scene) {
	s.w.NoErr(errors.Join(s.raw().Put(s, keyX, oldValue), s.raw().Put(s, keyY, oldValue)))
}

func readX(s scene) string     { return shown(s.db.Get(s, keyX)) }
func overwrite(s scene) string { return codeOf(s.putBoth(newValue)) }

func remove(s scene) string {
	return codeOf(s.db.Update(s, func(_ context.Context, tx *app.Txn) error { return tx.Delete(keyX) }))
}

func installPlugin(s scene) {
	s.w.Do(func(w *sim.World) {
		w.InstallPlugin("first", func(pairs []ports.Pair, _ []byte) ([]byte, error) { return pairs[0].Value, nil })
	})
}

// runPlugin returns the first value of each region.
func runPlugin(s scene) (values string) {
	for value, err := range s.db.Raw().Coprocessor(s, "first", "*", app.KeyRange{}, nil) {
		values += shown(value, err)
	}
	return values
}

// must fails the run after an error.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errorOf[T any](_ T, err error) error { return err }

// codeOf returns "ok", or the error's code as one word.
func codeOf(err error) string {
	var e *app.Error
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &e):
		err = e.Code
	}
	return strings.ReplaceAll(strings.TrimPrefix(err.Error(), "tikvx: "), " ", "-")
}

func shown(value []byte, err error) string {
	if err != nil {
		return codeOf(err)
	}
	return string(value)
}

func batch(pairs app.Pairs, err error) (values string) {
	for _, kv := range must(pairs, err) {
		values += string(kv.Value)
	}
	return values
}

func scanned(pairs iter.Seq2[app.KV, error]) (values string) {
	for kv, err := range pairs {
		values += shown(kv.Value, err)
	}
	return values
}

func iterated(i *app.Iterator) (values string) {
	for i.Next() {
		values += string(i.Value())
	}
	return must(values, i.Close())
}

// callCancelled calls a method with a cancelled context and zero arguments. If it returns a sequence, a loop begins.
func callCancelled(receiver any, name string) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	method := reflect.ValueOf(receiver).MethodByName(name)
	args := []reflect.Value{reflect.ValueOf(ctx)}
	for i := 1; i < method.Type().NumIn(); i++ {
		args = append(args, reflect.Zero(method.Type().In(i)))
	}
	if method.Type().IsVariadic() {
		args = args[:len(args)-1]
	}
	if result := method.Call(args)[0]; result.Kind() == reflect.Func {
		result.Seq2()(func(_, _ reflect.Value) bool { return false })
	}
}
