package lease

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/internal/errscope"
)

// The errors of this package, for use with errors.Is. Errors of the cluster are those of package app. ErrLost and
// ErrReleased say why a context has ended, so the error of a call that they cancel matches them too.
var (
	// ErrHeld means that the lease has another holder.
	ErrHeld = errscope.New("tikvx: lease held")
	// ErrLost means that the lease has ended without [Lease.Release]. The error's text gives the reason. A transaction
	// that fails with it may have committed while the lease was live: see [app.OutcomeOf].
	ErrLost = errors.New("tikvx: lease lost")
	// ErrReleased means that [Lease.Release] has ended the lease.
	ErrReleased error = &errscope.Reason{Err: errors.New("tikvx: lease released")}
	// ErrFormat means that a key has a value that is not the record of a lease.
	ErrFormat = errscope.New("tikvx: not a lease: the key has other data")
)

// lost returns an [ErrLost] with a reason.
func lost(reason string) error { return &errscope.Reason{Err: fmt.Errorf("%w: %s", ErrLost, reason)} }

// lostByClose returns the [ErrLost] of a lease whose client is closed.
func lostByClose() error { return fmt.Errorf("%w: %w", ErrLost, app.ErrClosed) }

// textOf returns the text of an attempt's error, for use in another error. It omits the advice to call ResolveOutcome,
// because the other error has no transaction ID.
func textOf(err error) string {
	return strings.Replace(err.Error(), "; call ResolveOutcome before a retry", "", 1)
}

// checkCall checks the arguments that every call with a client has.
func checkCall(ctx context.Context, op string, db *app.Client) error {
	switch {
	case ctx == nil:
		return callerr.Misuse(op, "context", "must not be nil")
	case db == nil:
		return callerr.Misuse(op, "client", "must not be nil")
	}
	return nil
}
