package clientgo_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func cancelled(w *simtest.World) context.Context {
	ctx, cancel := context.WithCancel(w.Context())
	cancel()
	return ctx
}

func TestRawWriteWithACancelledContextChangesNothing(t *testing.T) {
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		key, other, ctx := []byte("a"), []byte("b"), cancelled(w)
		w.NoErr(c.SetAtomicForCAS(true).Put(w.Context(), key, key))
		_, _, swapErr := c.CompareAndSwap(ctx, key, key, other)
		for name, err := range map[string]error{
			"CompareAndSwap": swapErr,
			"Put":            c.Put(ctx, key, other),
			"BatchPut":       c.BatchPut(ctx, [][]byte{key}, [][]byte{other}),
			"Delete":         c.Delete(ctx, key),
			"BatchDelete":    c.BatchDelete(ctx, [][]byte{key}),
			"DeleteRange":    c.DeleteRange(ctx, key, other),
		} {
			require.ErrorIs(w, err, context.Canceled, name)
		}
		require.Equal(w, key, must(c.Get(w.Context(), key)))
	})
}

func TestTransactionalWriteWithACancelledContextChangesNothing(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		start, end, ctx := []byte("a"), []byte("b"), cancelled(w)
		w.NoErr(write(w, c, "a").Commit(w.Context()))
		for name, err := range map[string]error{
			"Commit":             write(w, c, "b").Commit(ctx),
			"DeleteRange":        errOf(c.DeleteRange(ctx, start, end, 1)),
			"UnsafeDestroyRange": c.UnsafeDestroyRange(ctx, start, end),
		} {
			require.ErrorIs(w, err, context.Canceled, name)
		}
		w.NoErr(errOf(get(w.Context(), write(w, c), "a")))
		require.Equal(w, tikverr.ErrNotExist, errOf(get(w.Context(), write(w, c), "b")))
	})
}

// errorsOfOtherCalls returns each error that this module returns, and each code of tikvx with each outcome.
func errorsOfOtherCalls() []error {
	all := []error{
		tikverr.ErrNotExist, tikverr.ErrCannotSetNilValue, tikverr.ErrInvalidTxn, tikverr.ErrResultUndetermined,
		tikverr.ErrLockAcquireFailAndNoWaitSet, tikverr.ErrLockWaitTimeout, tikverr.ErrResolveLockTimeout,
		tikverr.ErrTiKVServerTimeout, tikverr.ErrTiKVServerBusy, tikverr.ErrTiKVDiskFull, tikverr.ErrRegionUnavailable,
		tikverr.ErrBodyMissing, tikverr.ErrUnknown, rawkv.ErrMaxScanLimitExceeded,
		tikverr.NewErrWriteConflictWithArgs(1, 2, 3, nil, 0), &tikverr.ErrKeyExist{}, &tikverr.ErrRetryable{},
		&tikverr.ErrDeadlock{}, &tikverr.ErrGCTooEarly{}, &tikverr.ErrAssertionFailed{}, &tikverr.ErrTxnTooLarge{},
		&tikverr.ErrEntryTooLarge{}, &tikverr.ErrKeyTooLarge{}, tikverr.NewErrPDServerTimeout(""),
	}
	for code := tikvx.ErrNotFound; code <= tikvx.ErrRefused; code++ {
		all = append(all, code)
		for _, outcome := range []tikvx.Outcome{tikvx.Unknown, tikvx.Committed, tikvx.Aborted} {
			all = append(all, &tikvx.Error{Code: code, Outcome: outcome})
		}
	}
	return all
}

// meaningOf lists all that a caller can conclude from err, given that another call has failed with cause.
func meaningOf(err, cause error) string {
	var e *tikvx.Error
	if errors.As(err, &e) {
		e = &tikvx.Error{Code: e.Code, Op: e.Op, Outcome: e.Outcome}
	}
	hasType := errors.As(err, reflect.New(reflect.TypeOf(cause)).Interface())
	isValue := reflect.Indirect(reflect.ValueOf(cause)).Kind() != reflect.Struct
	return fmt.Sprint(err, e, hasType, isValue && errors.Is(err, cause), errors.Is(err, context.Canceled),
		errors.Is(err, context.DeadlineExceeded), tikvx.OutcomeOf(err), tikvx.Retryable(err))
}

// requireMethodsIgnoreCauses calls each method with a context and a result, on a new receiver and with each cause.
func requireMethodsIgnoreCauses(w *simtest.World, receiver func() any) {
	values := []any{
		[]byte("a"), [][]byte{[]byte("a")}, 1, int64(1), uint64(1), []uint64{1}, kv.NewLockCtx(1, 1, time.Now()),
	}
	call := func(method int, cause error) error {
		ctx, cancel := context.WithCancelCause(w.Context())
		cancel(cause)
		f, args := reflect.ValueOf(receiver()).Method(method), []reflect.Value{reflect.ValueOf(ctx)}
		for i, key := 1, byte('a'); i < f.Type().NumIn(); i++ {
			typ := f.Type().In(i)
			if j := slices.IndexFunc(values, func(v any) bool { return reflect.TypeOf(v) == typ }); j == 0 {
				args = append(args, reflect.ValueOf([]byte{key})) // the bounds of a range ascend
				key++
			} else if j > 0 {
				args = append(args, reflect.ValueOf(values[j]))
			} else {
				args = append(args, reflect.Zero(typ))
			}
		}
		invoke := f.Call
		if f.Type().IsVariadic() {
			invoke = f.CallSlice
		}
		results := invoke(args)
		err, _ := results[len(results)-1].Interface().(error)
		return err
	}
	typ, cancelledCalls := reflect.TypeOf(receiver()), 0
	for i := range typ.NumMethod() {
		if m := typ.Method(i).Type; m.NumIn() < 2 || m.NumOut() == 0 || m.In(1) != reflect.TypeFor[context.Context]() {
			continue
		}
		plain := call(i, nil)
		if errors.Is(plain, context.Canceled) {
			cancelledCalls++
		}
		for _, cause := range errorsOfOtherCalls() {
			require.Equal(w, meaningOf(plain, cause), meaningOf(call(i, cause), cause), "%s after %T", typ.Method(i).Name, cause)
		}
	}
	require.NotZero(w, cancelledCalls, typ)
}

func TestCancelledCallIgnoresTheErrorsOfOtherCalls(t *testing.T) {
	runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
		requireMethodsIgnoreCauses(w, func() any { return c.SetAtomicForCAS(true) })
	})
	run(t, sim.Config{}, func(w *simtest.World, c *txnkv.Client) {
		now := must(c.GetTimestamp(w.Context()))
		requireMethodsIgnoreCauses(w, func() any { return c })
		requireMethodsIgnoreCauses(w, func() any { return c.GetPDClient() })
		requireMethodsIgnoreCauses(w, func() any { return c.GetSnapshot(now) })
		requireMethodsIgnoreCauses(w, func() any { return write(w, c, "z") })
	})
}
