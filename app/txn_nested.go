package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

const (
	// minNestedConflicts is the number of conflicts with its own function from which an Update reports them. A single one
	// is normal if the function initializes a key in a separate transaction.
	minNestedConflicts = 2
	// maxNestedCommits limits the start timestamps that are kept for one attempt.
	maxNestedCommits = 1024

	nestedConflictText = "the function of Update conflicts with a transaction that it commits itself, " +
		"and repeats that commit in each retry; pass tx on instead of nesting transactions"
)

// nestedConflicts detects that Update's function causes the conflicts of its own transaction, by committing another
// transaction with the context that it has received. The detection starts after a conflict, so a first attempt costs
// nothing. The zero value is ready.
type nestedConflicts struct {
	// commits collects the commits that the function makes in the current attempt. It is nil until a conflict has
	// occurred that the function may have caused.
	commits *nestedCommits
	// count is the number of conflicts that the function is known to have caused.
	count int
}

// nestedCommits describes the transactions that were committed with the context of one attempt of Update. Safe for
// concurrent use.
type nestedCommits struct {
	// outer belongs to an enclosing Update, or is nil.
	outer  *nestedCommits
	client *Client
	// key or keyRange is where the previous conflict occurred.
	key      []byte
	keyRange *KeyRange

	mu sync.Mutex
	// starts holds the start timestamps of the transactions.
	starts []ports.Timestamp
	// overlaps is set if a transaction of client has written key, or a key of keyRange.
	overlaps bool
}

// nestedCommitsKey is the context key of a *nestedCommits.
type nestedCommitsKey struct{}

func nestedCommitsOf(ctx context.Context) *nestedCommits {
	n, _ := ctx.Value(nestedCommitsKey{}).(*nestedCommits)
	return n
}

// afterFuncer is the method with which a context of a foreign type cancels derived contexts without a goroutine.
type afterFuncer interface {
	AfterFunc(func()) (stop func() bool)
}

// attemptContext returns the context for the function of the next attempt.
func (n *nestedConflicts) attemptContext(ctx context.Context) context.Context {
	if n.commits == nil {
		return ctx
	}
	derived := context.WithValue(ctx, nestedCommitsKey{}, n.commits)
	if after, ok := ctx.(afterFuncer); ok { // simulated runs need the method to be repeatable
		return struct {
			context.Context
			afterFuncer
		}{derived, after}
	}
	return derived
}

// attemptFailed examines the error of an attempt that Update may retry, and logs the client's warning if it is due.
func (n *nestedConflicts) attemptFailed(ctx context.Context, t *Txn, err error) {
	e := t.retryableErrorIn(err) // the function may return the error of a call that the conflict has cancelled
	if e == nil && !errors.As(err, &e) {
		return
	}
	if e.Code != ErrConflict || e.ConflictTS != 0 && e.ConflictTS < t.startTS {
		return
	}
	c := t.snapshot.client
	if n.commits.caused(e) {
		n.count++
	}
	n.commits = &nestedCommits{outer: nestedCommitsOf(ctx), client: c, key: e.Key, keyRange: e.Range}
	if n.count >= minNestedConflicts && c.settings.logger != nil && !c.warnedNested.Swap(true) {
		var callers [4]uintptr
		runtime.Callers(2, callers[:])
		c.settings.logger.WarnContext(ctx, nestedConflictText, slog.String("called at", location(callers[:])))
	}
}

// explain adds the conflicts that the function has caused to Update's final error, if that is a conflict, a timeout or
// a cancellation. Like withRetries, it wraps the error, and leaves an error of the application's own type as it is.
func (n *nestedConflicts) explain(err error) error {
	if n.count < minNestedConflicts || !errors.Is(err, ErrConflict) && !interrupted(err) {
		return err
	}
	if e, direct := err.(*Error); direct {
		explained := *e
		explained.Err = e
		explained.Text = strings.TrimPrefix(e.Text+"; "+nestedConflictText, "; ")
		return &explained
	}
	if name := fmt.Sprintf("%T", err); strings.HasPrefix(name, "*fmt.") || name == "*errors.joinError" {
		return fmt.Errorf("%w; %s", err, nestedConflictText)
	}
	return err
}

// add records a committed transaction, also for the enclosing calls of Update. n may be nil.
func (n *nestedCommits) add(t *Txn) {
	for ; n != nil; n = n.outer {
		overlaps := t.snapshot.client == n.client && n.writtenIn(&t.buffer)
		n.mu.Lock()
		n.overlaps = n.overlaps || overlaps
		if len(n.starts) < maxNestedCommits {
			n.starts = append(n.starts, t.startTS)
		}
		n.mu.Unlock()
	}
}

// writtenIn reports whether b has a write at the place of the previous conflict.
func (n *nestedCommits) writtenIn(b *buffer.Buffer) bool {
	if n.keyRange != nil {
		view := b.View()
		at := view.Ascend(*n.keyRange)
		return at.Valid()
	}
	_, found := b.Entry(n.key)
	return found
}

// caused reports whether one of the transactions has caused a conflict. A conflict that the client has found itself,
// such as a failed validation, names no transaction, and is attributed by the written keys. n may be nil.
func (n *nestedCommits) caused(conflict *Error) bool {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if conflict.ConflictTS == 0 {
		return n.overlaps
	}
	return slices.Contains(n.starts, conflict.ConflictTS)
}
