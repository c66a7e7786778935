//go:build overlay

package overlay

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// receiver describes a value of the API on which a task makes calls.
type receiver struct {
	name string
	raw  bool
	// zero has the value's type. open returns the value, and a function that finishes it.
	zero any
	open func(ctx context.Context, w *simtest.World, db *app.Client) (value any, finish func())
}

func receivers() []receiver {
	txn := func(name string, opts ...app.TxnOption) receiver {
		return receiver{name, false, new(app.Txn), func(ctx context.Context, w *simtest.World, db *app.Client) (any, func()) {
			tx, err := db.Begin(ctx, opts...)
			w.NoErr(err)
			w.NoErr(tx.Put([]byte("y"), []byte("1")))
			return tx, func() { _, _ = tx.Commit(ctx) }
		}}
	}
	return []receiver{
		{"Client", false, new(app.Client), func(_ context.Context, _ *simtest.World, db *app.Client) (any, func()) {
			return db, func() {}
		}},
		{"Raw", true, new(app.Raw), func(_ context.Context, _ *simtest.World, db *app.Client) (any, func()) {
			return db.Raw(app.Atomic()), func() {}
		}},
		{"Snapshot", false, new(app.Snapshot), func(ctx context.Context, w *simtest.World, db *app.Client) (any, func()) {
			s, err := db.Snapshot(ctx)
			w.NoErr(err)
			return s, func() {}
		}},
		txn("Txn"), txn("PessimisticTxn", app.Pessimistic()), txn("SerializableTxn", app.Serializable()),
		txn("PipelinedTxn", app.Pipelined()),
	}
}

// argumentOf returns an ordinary argument of a type.
func argumentOf(ctx context.Context, t reflect.Type) reflect.Value {
	x := []byte("x")
	for _, v := range []any{
		ctx, "1", x, [][]byte{x}, []app.KV{{Key: x, Value: x}}, app.SingleKey(x), []app.KeyRange{app.SingleKey(x)},
	} {
		if reflect.TypeOf(v).AssignableTo(t) {
			return reflect.ValueOf(v)
		}
	}
	if t.Kind() != reflect.Func {
		return reflect.Zero(t)
	}
	return reflect.MakeFunc(t, func([]reflect.Value) (results []reflect.Value) {
		for i := range t.NumOut() {
			results = append(results, reflect.Zero(t.Out(i)))
		}
		return results
	})
}

// callMethod calls a method without options, reads the first item of a scan, and returns the error.
func callMethod(ctx context.Context, method reflect.Value) (err error) {
	var args []reflect.Value
	for i := range method.Type().NumIn() {
		if !method.Type().IsVariadic() || i < method.Type().NumIn()-1 {
			args = append(args, argumentOf(ctx, method.Type().In(i)))
		}
	}
	for _, result := range method.Call(args) {
		if result.Kind() == reflect.Func {
			for _, result = range result.Seq2() {
				break
			}
		}
		switch result := result.Interface().(type) {
		case error:
			err = result
		case *app.Iterator:
			result.Next()
			err = errors.Join(result.Err(), result.Close())
		}
	}
	return err
}

// needsTimestamps reports whether a call rules out Reduce, and with it the pass without times.
func needsTimestamps(method string) bool {
	return slices.Contains([]string{
		"AbortTxn", "Advance", "BatchGetVersions", "Follow", "GetVersion", "Hold", "Ping", "ResolveOutcome",
		"ScanVersions", "StaleTimestamp", "Timestamp", "TimestampBefore", "WaitForChange", "Watch",
	}, method)
}

// calls returns the methods that take a context, and that the pass without times allows.
func (r receiver) calls() (methods []string) {
	for i := range reflect.TypeOf(r.zero).NumMethod() {
		m := reflect.TypeOf(r.zero).Method(i)
		if m.Type.NumIn() > 1 && m.Type.In(1) == reflect.TypeFor[context.Context]() && !needsTimestamps(m.Name) {
			methods = append(methods, m.Name)
		}
	}
	return methods
}

// searchCall searches a process that opens its client, makes one call and closes the client, beside a reader of another
// key. It reports whether the client has accepted the call.
func searchCall(t *testing.T, r receiver, method string) (accepted bool) {
	cfg := sim.Config{RawKeys: r.raw}
	simtest.Exhaust(t, cfg, thoroughSearch, func(w *simtest.World, other *app.Client) {
		w.Go("reader", func(ctx context.Context) error {
			_, _ = other.Raw().Get(ctx, []byte("z"))
			return nil
		})
		w.Process("caller", func(ctx context.Context, _ *app.Client) error {
			db := w.Client("fast", app.FastCommits())
			value, finish := r.open(ctx, w, db)
			err := callMethod(ctx, reflect.ValueOf(value).MethodByName(method))
			accepted = accepted || !errors.Is(err, app.ErrMisuse)
			finish()
			return db.Close(ctx)
		})
	})
	return accepted
}

func TestNoCallOfTheClientCountsAsAUseOfTheClock(t *testing.T) {
	var calls []string
	search := map[string]func(*testing.T) bool{}
	for _, r := range receivers() {
		for _, method := range r.calls() {
			calls = append(calls, r.name+"."+method)
			search[r.name+"."+method] = func(t *testing.T) bool { return searchCall(t, r, method) }
		}
	}
	log := searchLog(t, func() {
		accepted := map[string]bool{}
		for _, call := range calls {
			_, method, _ := strings.Cut(call, ".")
			t.Run(call, func(t *testing.T) { accepted[method] = search[call](t) || accepted[method] })
		}
		for method, ok := range accepted {
			require.True(t, ok, "%s needs other arguments", method)
		}
	})
	if log == "" {
		return
	}
	searches := strings.Split(log, "=== RUN   "+t.Name()+"/")[1:]
	require.Len(t, searches, len(calls))
	for _, text := range searches {
		assert.Contains(t, text, "without times, since no run has used a clock")
	}
}
