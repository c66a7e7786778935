package app

import (
	"bytes"
	"context"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// brokenObserver panics in every method.
type brokenObserver struct{}

func (brokenObserver) OnAttempt(ports.Attempt)             { panic("attempt") }
func (brokenObserver) OnBackoff(string, time.Duration)     { panic("backoff") }
func (brokenObserver) OnRegionLoad(int, time.Duration)     { panic("load") }
func (brokenObserver) OnCommit(string, int, time.Duration) { panic("commit") }

// brokenHandler panics at every record but the reports of panics, or at those, too.
type brokenHandler struct {
	slog.Handler
	always bool
}

func (h brokenHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.always || r.Message != "panic in a hook" {
		panic("handler")
	}
	return h.Handler.Handle(ctx, r)
}

// work uses a client in ways that reach every hook, on the goroutines of calls and on the
// client's own.
func work(t *testing.T, c *cluster, db *Client) {
	t.Helper()
	put(t, db, "k=1", "m=2")
	tx := begin(t, db)
	put(t, db, "k=3")
	require.NoError(t, tx.Put(b("k"), b("4")))
	_, err := tx.Commit(t.Context())
	require.ErrorIs(t, err, ErrConflict)
	c.on(ports.VerbGet, busy)
	_, err = begin(t, db).Get(t.Context(), b("k"))
	require.ErrorIs(t, err, ErrUnavailable)
	c.on(ports.VerbGet, served)
	v, err := begin(t, db).Get(t.Context(), b("k"))
	require.NoError(t, err)
	require.Equal(t, "3", string(v))
}

func TestPanicsInHooksAreReported(t *testing.T) {
	var text bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&text, nil))
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { work(t, c, db) },
		WithObserver(brokenObserver{}), WithLogger(logger), WithDefaultTimeout(time.Second))
	for _, hook := range []string{"Attempt", "Backoff", "RegionLoad", "Commit"} {
		first := "level=ERROR msg=\"panic in a hook\" hook=Observer.On" + hook + " panic="
		require.Contains(t, text.String(), first)
	}
	attempts := strings.Count(text.String(), "hook=Observer.OnAttempt")
	require.Less(t, attempts, 8, "a hook that always panics does not fill the log")
	require.Contains(t, text.String(), "panics=4")
}

func TestPanicsInLogHandlers(t *testing.T) {
	for _, always := range []bool{false, true} {
		var text bytes.Buffer
		h := slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug})
		withCluster(t, func(t *testing.T, c *cluster, db *Client) { work(t, c, db) },
			WithLogger(slog.New(brokenHandler{h, always})), WithDefaultTimeout(time.Second))
		require.Equal(t, !always, strings.Contains(text.String(), "hook=Logger panic=handler"))
	}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { work(t, c, db) }, WithLogger(&slog.Logger{}),
		WithDefaultTimeout(time.Second))
}

// A handler keeps its attributes and groups behind the wrapper.
func TestSafeLoggerIsTransparent(t *testing.T) {
	var text bytes.Buffer
	l := safeLogger(slog.New(slog.NewTextHandler(&text, nil)))
	l.With("a", 1).WithGroup("g").Info("m", "b", 2)
	l.Debug("below the level")
	require.Contains(t, text.String(), "level=INFO msg=m a=1 g.b=2\n")
	require.Equal(t, 1, strings.Count(text.String(), "\n"))
}

// What Update's function does to its goroutine reaches the program, and the client can be
// closed afterwards; the same for a scan's loop, and for a call that Goexit leaves.
func TestCloseAfterCallersHaveLeftInOtherWays(t *testing.T) {
	ways := map[string]func(*Client){
		"panic in Update": func(db *Client) {
			_ = db.Update(context.Background(), func(ctx context.Context, tx *Txn) error {
				_, _ = tx.Get(ctx, b("k"))
				panic("user")
			})
		},
		"Goexit in Update": func(db *Client) {
			_ = db.Update(context.Background(), func(ctx context.Context, tx *Txn) error {
				_, _ = tx.Get(ctx, b("k"))
				runtime.Goexit()
				return nil
			})
		},
		"panic in a scan": func(db *Client) {
			for range db.SnapshotAt(ports.MaxTimestamp).Scan(context.Background()) {
				panic("user")
			}
		},
		"panic in a context": func(db *Client) {
			_, _ = db.SnapshotAt(ports.MaxTimestamp).Get(&brokenContext{Context: context.Background(), after: 1}, b("k"))
		},
		"Goexit in a context": func(db *Client) {
			_, _ = db.SnapshotAt(ports.MaxTimestamp).Get(
				&brokenContext{Context: context.Background(), after: 1, exit: true}, b("k"))
		},
	}
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := newCluster().open(t)
				put(t, db, "k=1")
				var left sync.WaitGroup
				left.Add(1)
				go func() {
					defer left.Done()
					defer func() { _ = recover() }()
					way(db)
					t.Error("the caller was to leave in another way")
				}()
				left.Wait()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.NoError(t, db.Close(ctx))
			})
		})
	}
}

// brokenContext panics, or ends its goroutine, when its Err is asked for more often than
// after says.
type brokenContext struct {
	context.Context
	after int
	exit  bool
}

func (c *brokenContext) Err() error {
	if c.after--; c.after >= 0 {
		return nil
	}
	if c.exit {
		runtime.Goexit()
	}
	panic("context")
}

// exitingObserver ends the goroutine that tells it of an attempt, as a failed assertion of a test does.
type exitingObserver struct{ ports.Observer }

func (exitingObserver) OnAttempt(ports.Attempt) { runtime.Goexit() }

// Close returns after an observer has ended a caller's goroutine, also where it was called for a request that the
// caller had given up.
func TestCloseAfterGoexitInAnObserver(t *testing.T) {
	for name, f := range map[string]fate{"answered": served, "given up": hung} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster()
				db, err := New(c.ports(), WithObserver(exitingObserver{brokenObserver{}}))
				require.NoError(t, err)
				c.on(ports.VerbGet, f)
				var left sync.WaitGroup
				left.Go(func() {
					ctx, cancel := context.WithCancel(t.Context())
					defer time.AfterFunc(time.Second, cancel).Stop()
					_, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, b("k"))
					t.Errorf("the caller was to end in the observer: %v", err)
				})
				left.Wait()
				require.NoError(t, db.Close(t.Context()))
			})
		})
	}
}

// The ports are closed although an observer ends the goroutine of Close, when it is called for what Close gives up.
func TestGoexitInClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		observer := &exitingLate{}
		db, err := New(c.ports(), WithObserver(observer))
		require.NoError(t, err)
		put(t, db, "k=1")
		c.on(ports.VerbPrewrite, hung)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("k"), b("2")))
		_, err = tx.Commit(ctx)
		require.Error(t, err)
		observer.exits.Store(true)
		cancel()
		var left sync.WaitGroup
		left.Go(func() {
			_ = db.Close(ctx)
			t.Error("Close was to end in the observer")
		})
		left.Wait()
		require.True(t, c.closed)
	})
}

// exitingLate is an observer that ends goroutines from some moment on.
type exitingLate struct{ exits atomic.Bool }

func (o *exitingLate) OnAttempt(ports.Attempt) {
	if o.exits.Load() {
		runtime.Goexit()
	}
}
func (*exitingLate) OnBackoff(string, time.Duration)     {}
func (*exitingLate) OnRegionLoad(int, time.Duration)     {}
func (*exitingLate) OnCommit(string, int, time.Duration) {}

func TestNilOptionsChangeNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		put(t, db, "k=1")
		tx, err := db.Begin(t.Context(), nil)
		require.NoError(t, err)
		for _, err := range tx.Scan(t.Context(), nil) {
			require.NoError(t, err)
		}
		_, err = db.SnapshotAt(ports.MaxTimestamp, nil).Get(t.Context(), b("k"))
		require.NoError(t, err)
	}, nil)
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		require.NoError(t, db.Raw(nil).Put(t.Context(), b("k"), b("v"), nil))
	}, nil)
}
