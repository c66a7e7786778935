package scenarios_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// callScene is a cluster with the receivers and arguments for any public call.
type callScene struct {
	t      *testing.T
	db     *app.Client
	wall   *sim.Wall
	now    ports.Timestamp
	folder string
	region app.Region
	// leases is the number of leases acquired so far.
	leases int
}

// publicCall is a function, or a method of the result of receiver, whose first parameter is a context.
type publicCall struct {
	name     string
	function any
	receiver func(*callScene) any
	method   int
}

func (s *callScene) begin(opts ...app.TxnOption) *app.Txn {
	tx, err := s.db.Begin(s.t.Context(), opts...)
	require.NoError(s.t, err)
	require.NoError(s.t, tx.Put(b("written"), b("1")))
	return tx
}

var receivers = map[string]func(*callScene) any{
	"Client":          func(s *callScene) any { return s.db },
	"Admin":           func(s *callScene) any { return s.db.Admin() },
	"Raw":             func(s *callScene) any { return s.db.Raw(app.Atomic()) },
	"Snapshot":        func(s *callScene) any { return s.db.SnapshotAt(s.now) },
	"Direct":          func(s *callScene) any { return query.NewDirect(s.db) },
	"Txn":             func(s *callScene) any { return s.begin() },
	"pessimistic Txn": func(s *callScene) any { return s.begin(app.Pessimistic()) },
	"pipelined Txn":   func(s *callScene) any { return s.begin(app.Pipelined()) },
	"Hold": func(s *callScene) any {
		hold, err := s.db.SnapshotAt(s.now).Hold(s.t.Context())
		require.NoError(s.t, err)
		return hold
	},
	"Lease": func(s *callScene) any {
		s.leases++
		l, err := lease.Acquire(s.t.Context(), s.db, fmt.Append(nil, "lease", s.leases), lease.TTL(time.Hour))
		require.NoError(s.t, err)
		return l
	},
}

// publicCalls returns the public calls that take a context. It finds the methods by reflection.
func publicCalls(t *testing.T) (calls []publicCall) {
	for name, function := range map[string]any{
		"tikvx.Open": openUnreachable, "query.Coprocess": query.Coprocess, "dump.Write": dump.Write, "dump.Load": dump.Load,
		"lease.Acquire": lease.Acquire, "lease.TryAcquire": lease.TryAcquire, "lease.Lead": lease.Lead,
		"lease.Get": lease.Get, "lease.List": lease.List, "lease.ListRange": lease.ListRange,
		"lease.Prune": lease.Prune, "lease.PruneRange": lease.PruneRange,
		"backup.Run": backup.Run, "backup.Inspect": backup.Inspect, "backup.Changes": backup.Changes,
		"backup.Export": backup.Export, "backup.ExportToFile": backup.ExportToFile, "backup.OpenCopies": backup.OpenCopies,
		"backup.OpenExport": backup.OpenExport,
	} {
		calls = append(calls, publicCall{name: name, function: function})
	}
	inScene(t, "", "", func(s *callScene) {
		for _, name := range slices.Sorted(maps.Keys(receivers)) {
			typ := reflect.TypeOf(receivers[name](s))
			for i := range typ.NumMethod() {
				if m := typ.Method(i); m.Type.NumIn() > 1 && m.Type.In(1) == reflect.TypeFor[context.Context]() {
					calls = append(calls, publicCall{name: name + "." + m.Name, receiver: receivers[name], method: i})
				}
			}
		}
	})
	return calls
}

// inScene calls f in virtual time, on a new cluster with the kind of keys that the named call needs.
func inScene(t *testing.T, call, folder string, f func(*callScene)) {
	synctest.Test(t, func(t *testing.T) {
		isRaw := strings.HasPrefix(call, "Raw.")
		db, wall, err := embed.Open(sim.Config{RawKeys: isRaw})
		require.NoError(t, err)
		defer db.Close(context.Background()) // the call may have closed it
		if !isRaw {
			require.NoError(t, put(t.Context(), db, "k", "v"))
		}
		now, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		s := &callScene{t: t, db: db, wall: wall, now: now, folder: folder}
		for s.region, err = range db.Admin().Regions(t.Context(), app.KeyRange{}) {
			require.NoError(t, err)
		}
		f(s)
	})
}

// openUnreachable opens a real client whose connections never come about.
func openUnreachable(ctx context.Context) error {
	return errorOf(tikvx.Open(ctx, []string{"127.0.0.1:1"}, tikvx.WithDialer(
		func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})))
}

// causeStore is a store that fails with its context's cause, as one does that uses net/http.
type causeStore struct{ backup.Store }

func (causeStore) List(ctx context.Context, _ string) ([]backup.Object, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

// argument returns a valid argument of the type for the named call. A function argument returns nil.
func (s *callScene) argument(call string, typ reflect.Type) reflect.Value {
	switch {
	case typ.Kind() == reflect.Func:
		results := []reflect.Value{reflect.Zero(typ.Out(0))}
		return reflect.MakeFunc(typ, func([]reflect.Value) []reflect.Value { return results })
	case typ == reflect.TypeFor[string]() && call == "backup.Run":
		return reflect.ValueOf(s.t.TempDir())
	case typ == reflect.TypeFor[*os.File]():
		file, err := os.Create(filepath.Join(s.t.TempDir(), "export"))
		require.NoError(s.t, err)
		s.t.Cleanup(func() { require.NoError(s.t, file.Close()) })
		return reflect.ValueOf(file)
	case typ == reflect.TypeFor[string]() && strings.HasPrefix(call, "Direct."):
		return reflect.ValueOf("/tikvpb.Tikv/KvGet")
	}
	keys := keyRange("a", "z")
	for _, value := range []any{
		s.db, s.db.SnapshotAt(s.now), s.now, b("k"), keyList("k"), keys, []app.KeyRange{keys}, "name", 10 * time.Minute,
		[]app.KV{{Key: b("k"), Value: b("v")}}, app.TxnID{StartTS: s.now, Primary: b("k")},
		app.Barrier{Name: "name", TS: s.now, TTL: time.Hour},
		app.FlashbackJob{Range: keys, To: s.now, StartTS: s.now + 1, CommitTS: s.now + 2, Phase: 1}, app.KeyspaceState(1),
		s.region, ports.RegionID(1), ports.StoreID(1), query.Plan{Kind: query.PlanDAG, Data: b("plan")},
		query.Method{Name: "/tikvpb.Tikv/KvGet", Header: 1, Fault: 1},
		io.Discard, bytes.NewReader(b(`{"key":"x","value":"y"}`)), os.DirFS(s.folder), causeStore{},
	} {
		if reflect.TypeOf(value).AssignableTo(typ) {
			return reflect.ValueOf(value)
		}
	}
	return reflect.Zero(typ)
}

// prepare returns a function that makes the call, and returns its error or the first error of its sequence.
func (s *callScene) prepare(c publicCall) func(context.Context) error {
	f := reflect.ValueOf(c.function)
	if c.receiver != nil {
		f = reflect.ValueOf(c.receiver(s)).Method(c.method)
	}
	args := make([]reflect.Value, 1)
	for i := 1; i < f.Type().NumIn() && (i < f.Type().NumIn()-1 || !f.Type().IsVariadic()); i++ {
		args = append(args, s.argument(c.name, f.Type().In(i)))
	}
	if c.name == "Direct.Assign" { // without its variadic argument it does nothing
		args = append(args, s.argument(c.name, reflect.TypeFor[[]app.KeyRange]()))
	}
	return func(ctx context.Context) error {
		args[0] = reflect.ValueOf(ctx)
		results := f.Call(args)
		last := results[len(results)-1]
		if it, ok := last.Interface().(*app.Iterator); ok {
			defer it.Close()
			it.Next()
			return it.Err()
		}
		if last.Kind() == reflect.Func {
			for _, err := range last.Seq2() {
				if !err.IsNil() {
					return err.Interface().(error)
				}
			}
		}
		err, _ := last.Interface().(error)
		return err
	}
}

// backupFolder returns a folder with a backup.
func backupFolder(t *testing.T) string {
	folder := t.TempDir()
	inScene(t, "", "", func(s *callScene) {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		require.NoError(s.t, backup.Run(ctx, s.db, folder, backup.Options{}))
	})
	return folder
}
