package client_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// libraryErrors returns every code, and the exported error values of the other packages except the causes of a lease.
func libraryErrors() []error {
	all := []error{
		lease.ErrHeld, lease.ErrFormat, query.ErrRegionChanged, record.ErrSlow, tuple.ErrFormat, pd.ErrNoEndpoint,
		dump.ErrFormat, dump.ErrIncomplete, dump.ErrChecksum, dump.ErrAmbiguous, dump.ErrKind, dump.ErrNotEmpty,
		dump.ErrBarrierLost, backup.ErrOtherSource, backup.ErrInUse, backup.ErrNoBackup, backup.ErrFolderLost,
		backup.ErrGap, backup.ErrInexact, backup.ErrMismatch, backup.ErrDiverged, backup.ErrDamaged, backup.ErrStore,
		backup.ErrEncrypted, backup.ErrKey,
	}
	for code := app.Code(1); !strings.Contains(code.Error(), "invalid code"); code++ {
		all = append(all, code)
	}
	return all
}

// errorsOfOtherCalls returns libraryErrors, each code with each outcome, and an error of each other type.
func errorsOfOtherCalls() []error {
	all := libraryErrors()
	for _, err := range libraryErrors() {
		if code, ok := err.(app.Code); ok {
			for _, outcome := range []app.Outcome{app.Unknown, app.Committed, app.Aborted} {
				all = append(all, &app.Error{Code: code, Op: "other", Outcome: outcome})
			}
		}
	}
	return append(all,
		fmt.Errorf("booking: %w", &app.Error{Code: app.ErrUnavailable, Op: "other", Err: context.DeadlineExceeded}),
		&dump.LoadError{Written: 1, Err: &dump.NotEmptyError{}}, &dump.FormatError{Err: dump.ErrKind},
		&backup.FileError{Err: dump.ErrChecksum}, &pd.EndpointError{Malformed: true, Err: pd.ErrNoEndpoint})
}

// meaningOf lists all that a caller can conclude from err.
func meaningOf(err error, targets []error) string {
	if err == nil {
		return "success"
	}
	_, hasID := app.TxnIDOf(err)
	facts := []any{app.OutcomeOf(err), "retryable", app.Retryable(err), "ID", hasID}
	for _, target := range targets {
		if errors.Is(err, target) {
			facts = append(facts, target)
		}
	}
	if e := (*app.Error)(nil); errors.As(err, &e) { // the label of metrics
		facts = append(facts, e.Code, "of another call", e.Op == "other")
	}
	for _, target := range []any{
		new(app.Code), new(*dump.LoadError), new(*dump.NotEmptyError), new(*dump.FormatError), new(*backup.FileError),
		new(*pd.EndpointError),
	} {
		if errors.As(err, target) {
			facts = append(facts, reflect.TypeOf(target))
		}
	}
	return fmt.Sprintln(facts...)
}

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

func cancelledBy(cause error) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(cause)
	return ctx
}

func TestCallWithACancelledContextIgnoresTheErrorsOfOtherCalls(t *testing.T) {
	t.Parallel()
	folder, causes := backupFolder(t), errorsOfOtherCalls()
	targets := append(libraryErrors(), context.Canceled, context.DeadlineExceeded)
	if testing.Short() {
		causes = nil
	}
	causes = append(causes, errors.Join(errorsOfOtherCalls()...))
	var unaffected []string
	for _, c := range publicCalls(t) {
		inScene(t, c.name, folder, func(s *callScene) {
			plain := s.prepare(c)(cancelledBy(nil))
			if !errors.Is(plain, app.ErrCancelled) {
				unaffected = append(unaffected, c.name)
			}
			for _, cause := range causes {
				err := s.prepare(c)(cancelledBy(cause))
				require.Equal(s.t, meaningOf(plain, targets), meaningOf(err, targets), "%s after %#v", c.name, cause)
			}
		})
	}
	require.ElementsMatch(t, []string{
		"backup.Run", "Client.Close", "Txn.Rollback", "pessimistic Txn.Rollback", "pipelined Txn.Rollback",
		"Txn.Advance", "Txn.Statement", "pipelined Txn.Advance", "pipelined Txn.Statement",
		"pipelined Txn.Iterator", "pipelined Txn.Scan",
	}, unaffected, "these calls succeed, or fail before they look at the context")
}

// unannouncedDeadline hides a context's deadline, so that the client's own timer does not race with the context.
type unannouncedDeadline struct{ context.Context }

func (unannouncedDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

func TestCallInFlightIgnoresTheErrorsOfOtherCalls(t *testing.T) {
	t.Parallel()
	folder, cause := backupFolder(t), errors.Join(errorsOfOtherCalls()...)
	targets := append(libraryErrors(), context.Canceled, context.DeadlineExceeded)
	ends := map[string]func(time.Duration, error) (context.Context, context.CancelFunc){
		"deadline": func(d time.Duration, cause error) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithTimeoutCause(context.Background(), d, cause)
			return unannouncedDeadline{ctx}, cancel
		},
		"cancellation": func(d time.Duration, cause error) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancelCause(context.Background())
			timer := time.AfterFunc(d, func() { cancel(cause) })
			return ctx, func() { timer.Stop() }
		},
	}
	// Each request takes a step, so the context ends while the call waits for its first, second or third response.
	const step = 100 * time.Millisecond
	for _, c := range publicCalls(t) {
		for name, end := range ends {
			for responses := range time.Duration(sized(4, 1)) {
				meaningAfter := func(cause error) (meaning string) {
					inScene(t, c.name, folder, func(s *callScene) {
						call := s.prepare(c)
						s.wall.Do(func(w *sim.World) {
							w.DelayPD("", step)
							w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(step) })
						})
						ctx, stop := end(responses*step+step/2, cause)
						defer stop()
						meaning = meaningOf(call(ctx), targets)
					})
					return meaning
				}
				require.Equal(t, meaningAfter(nil), meaningAfter(cause), "%s, %s after %d responses", c.name, name, responses)
			}
		}
	}
}

func TestReadInAnErrgroupDoesNotTakeAnExistingKeyForMissing(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "balance", "100")
		tx := beginReading(w, db)
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return errorOf(tx.Get(ctx, b("coupon"))) })
		require.ErrorIs(w, g.Wait(), tikvx.ErrNotFound)
		_, err := tx.Get(ctx, b("balance"))
		require.ErrorIs(w, err, context.Canceled)
		require.NotErrorIs(w, err, tikvx.ErrNotFound)
	})
}

func TestCancelledCallMatchesTheProgramsCauseAndTheEndOfALease(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		noCoupon := &os.PathError{Op: "open", Path: "coupon", Err: tikvx.ErrNotFound}
		for _, own := range []error{noCoupon, context.DeadlineExceeded, lease.ErrLost, lease.ErrReleased} {
			_, err := db.Get(cancelledBy(own), b("k"))
			require.ErrorIs(w, err, own)
			require.NotErrorIs(w, err, tikvx.ErrNotFound)
		}
		l, err := lease.Acquire(ctx, db, b("lease"))
		w.NoErr(err)
		w.NoErr(l.Release(ctx))
		_, first := db.Get(l.Context(), b("k"))
		_, second := dump.Write(cancelledBy(first), db, io.Discard, dump.WriteOptions{})
		require.ErrorIs(w, second, lease.ErrReleased)
	})
}

// The function returns the error of a read that the conflict of its own transaction has cancelled.
func TestUpdateRetriesAConflictThatHasCancelledAnotherCall(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		runs, conflicts := 0, 1
		fn := func(txCtx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.Exists(txCtx, b("k")); err != nil {
				return err
			}
			if runs++; runs <= conflicts {
				commitPairs(w, db, "k", fmt.Sprint(runs))
			}
			if err := lock(txCtx, tx, "k"); err != nil {
				return errorOf(db.Get(cancelledBy(err), b("k")))
			}
			return nil
		}
		w.NoErr(db.Update(ctx, fn, tikvx.Pessimistic()))
		require.Equal(w, 2, runs)

		conflicts = 1 << 30
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(w, db.Update(ctx, fn, tikvx.Pessimistic()), tikvx.ErrConflict)
	})
}

// countdownContext is cancelled when its error has been checked a number of times.
type countdownContext struct {
	context.Context
	checks *atomic.Int64
	cancel func()
}

func (c countdownContext) Err() error {
	if c.checks.Add(-1) == 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// A goroutine of an errgroup often fails with io.EOF, which a reader must not take for the end of its own input.
func TestCauseOfACancellationIsNotTheEndOfAFile(t *testing.T) {
	t.Parallel()
	inScene(t, "", t.TempDir(), func(s *callScene) {
		for i := range 20 {
			require.NoError(s.t, put(s.t.Context(), s.db, fmt.Sprint("k", i), strings.Repeat("v", 8000)))
		}
		running, stop := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer stop()
		require.NoError(s.t, backup.Run(running, s.db, s.folder, backup.Options{}))
		var file bytes.Buffer
		require.NoError(s.t, errorOf(dump.Write(s.t.Context(), s.db, &file, dump.WriteOptions{})))

		for name, call := range map[string]func(context.Context) (keys int64, _ error){
			"export": func(ctx context.Context) (int64, error) {
				report, err := backup.Export(ctx, os.DirFS(s.folder), io.Discard, backup.ExportOptions{})
				return report.Keys, err
			},
			"load": func(ctx context.Context) (int64, error) {
				report, err := dump.Load(ctx, s.db, bytes.NewReader(file.Bytes()), dump.LoadOptions{})
				return report.Keys, err
			},
		} {
			cause := errors.Join(io.EOF, io.ErrUnexpectedEOF, gzip.ErrChecksum, os.ErrNotExist, os.ErrPermission)
			for checks := int64(1); checks <= 16; checks++ {
				ctx, cancel := context.WithCancelCause(s.t.Context())
				countdown := countdownContext{ctx, new(atomic.Int64), func() { cancel(cause) }}
				countdown.checks.Store(checks)
				keys, err := call(countdown)
				cancel(nil)
				if err == nil {
					require.EqualValues(s.t, 21, keys, name)
					continue
				}
				require.ErrorIs(s.t, err, app.ErrCancelled, name)
				require.ErrorIs(s.t, err, cause, name)
				require.NotErrorIs(s.t, err, dump.ErrFormat, name)
				require.NotErrorIs(s.t, err, os.ErrNotExist, name)
			}
		}
	})
}

// causeReader cancels its context, and fails with the cause, as the body of an HTTP response does.
type causeReader struct {
	cancel context.CancelCauseFunc
	cause  error
}

func (r causeReader) Read([]byte) (int, error) {
	r.cancel(r.cause)
	return 0, r.cause
}

func TestLoadIgnoresTheCauseThatItsReaderReturns(t *testing.T) {
	t.Parallel()
	inScene(t, "", "", func(s *callScene) {
		for _, cause := range []error{io.EOF, errorOf(s.db.Get(s.t.Context(), b("missing")))} {
			ctx, cancel := context.WithCancelCause(s.t.Context())
			_, err := dump.Load(ctx, s.db, causeReader{cancel, cause}, dump.LoadOptions{})
			require.ErrorIs(s.t, err, app.ErrCancelled)
			require.NotErrorIs(s.t, err, app.ErrNotFound)
		}
	})
}

// A dump stops its readers by cancelling them with the first one's error.
func TestDumpReportsTheFailureOfItsOwnReader(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{Splits: keyList("m")}, func(t *testing.T, wall *sim.Wall, db *tikvx.Client) {
		require.NoError(t, put(t.Context(), db, "a", "1", "z", "1"))
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbScan, (*sim.Exchange).AnswerMalformed) })
		_, err := dump.Write(t.Context(), db, io.Discard, dump.WriteOptions{})
		require.ErrorIs(t, err, tikvx.ErrProtocol)
		require.NotErrorIs(t, err, tikvx.ErrCancelled)
	})
}
