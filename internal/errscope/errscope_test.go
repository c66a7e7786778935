package errscope_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/errscope"
)

func causeOf(err error) error {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(err)
	return errscope.Cause(ctx)
}

// list matches its first element without unwrapping to it, as github.com/hashicorp/go-multierror does.
type list []error

func (l list) Error() string        { return l[0].Error() }
func (l list) Is(target error) bool { return errors.Is(l[0], target) }
func (l list) As(target any) bool   { return errors.As(l[0], target) }

func TestCauseOfTheProgramIsUnchanged(t *testing.T) {
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	require.NoError(t, errscope.Cause(t.Context()))
	_, missing := os.Open(filepath.Join(t.TempDir(), "missing"))
	_, timeout := new(net.Dialer).DialContext(expired, "unix", filepath.Join(t.TempDir(), "socket"))
	for _, own := range []error{
		context.Canceled, context.DeadlineExceeded, fmt.Errorf("stop: %w", fs.ErrClosed),
		missing, timeout, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED},
	} {
		require.Error(t, own)
		require.True(t, causeOf(own) == own, own)
	}
}

func TestCauseHidesOnlyTheLibrarysErrors(t *testing.T) {
	sentinel, own := errscope.New("held"), &fs.PathError{Err: fs.ErrNotExist}
	call := &app.Error{Code: app.ErrUnavailable, Err: errors.Join(context.DeadlineExceeded, sentinel, own)}
	for name, cause := range map[string]error{
		"direct":   call,
		"wrapped":  fmt.Errorf("booking: %w", call),
		"list":     list{call},
		"embedded": struct{ list }{list{call}},
		"twice":    &app.Error{Code: app.ErrCancelled, Err: causeOf(call)},
	} {
		err := causeOf(cause)
		require.EqualError(t, err, cause.Error(), name)
		for _, hidden := range []error{app.ErrUnavailable, sentinel, context.DeadlineExceeded} {
			require.NotErrorIs(t, err, hidden, name)
		}
		require.NotErrorAs(t, err, new(*app.Error), name)
		require.ErrorIs(t, err, fs.ErrNotExist, name)
		require.ErrorIs(t, err, call, name)
		require.ErrorIs(t, err, context.Canceled, name)
		var found *fs.PathError
		require.ErrorAs(t, err, &found, name)
		require.Same(t, own, found, name)
	}
}

func TestCauseShowsOnlyTheProgramsErrorsToAnInterface(t *testing.T) {
	own := &fs.PathError{Err: fs.ErrNotExist}
	err := causeOf(&app.Error{Code: app.ErrUnavailable, Err: errors.Join(context.DeadlineExceeded, own)})
	require.NotErrorAs(t, err, new(interface{ Retryable() bool }))
	var timeout interface{ Timeout() bool }
	require.ErrorAs(t, err, &timeout)
	require.Same(t, own, timeout)
}

// missingRow is an error of the program that stands for a code.
type missingRow string

func (m missingRow) Error() string      { return string(m) }
func (missingRow) Is(target error) bool { return target == app.ErrNotFound }

func TestCauseHidesACodeThatAMethodMatches(t *testing.T) {
	for _, cause := range []error{missingRow("no such user"), list{app.ErrNotFound}} {
		require.ErrorIs(t, cause, app.ErrNotFound)
		require.NotErrorIs(t, causeOf(cause), app.ErrNotFound)
	}
}
