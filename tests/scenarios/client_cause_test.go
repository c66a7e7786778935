package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// libraryErrors returns every code, and the exported error values of the other packages except the causes of a lease.
func libraryErrors() []error {
	all := []error{
		table.ErrNotReady, table.ErrOutdated, table.ErrCorrupt, table.ErrCursor,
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
	if e, ok := errors.AsType[*app.Error](err); ok { // the label of metrics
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
