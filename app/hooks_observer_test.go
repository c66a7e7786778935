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

// recordingObserver records the events that it receives.
type recordingObserver struct{ attempts, backoffs, loads, commits []any }

func (n *recordingObserver) OnAttempt(a ports.Attempt) { n.attempts = append(n.attempts, a.Verb) }

func (n *recordingObserver) OnBackoff(kind string, _ time.Duration) {
	n.backoffs = append(n.backoffs, kind)
}

func (n *recordingObserver) OnRegionLoad(regions int, _ time.Duration) {
	n.loads = append(n.loads, regions)
}

func (n *recordingObserver) OnCommit(outcome string, keys int, _ time.Duration) {
	n.commits = append(n.commits, outcome, keys)
}

func TestObserverAndLoggerReceiveEvents(t *testing.T) {
	for _, level := range []slog.Level{slog.LevelDebug, slog.LevelWarn} {
		var text bytes.Buffer
		seen := &recordingObserver{}
		logger := slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: level}))
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			put(t, db, "secret=hidden")
			tx := begin(t, db)
			put(t, db, "secret=hidden")
			require.NoError(t, tx.Put(b("secret"), b("hidden")))
			_, err := tx.Commit(t.Context())
			require.ErrorIs(t, err, ErrConflict)
			tx = txnWithWrite(t, db)
			c.on(ports.VerbCommit, requestLost)
			_, err = tx.Commit(t.Context())
			require.Equal(t, Unknown, OutcomeOf(err))
			c.on(ports.VerbCommit, served)
		}, WithObserver(seen), WithLogger(logger), WithDefaultTimeout(time.Second))
		require.Equal(t, []any{"committed", 1, "committed", 1, "aborted", 1, "unknown", 1}, seen.commits)
		require.Contains(t, seen.attempts, any(ports.VerbPrewrite))
		require.Contains(t, seen.loads, any(1))
		require.NotEmpty(t, seen.backoffs)
		require.Contains(t, text.String(), "level=WARN msg=commit outcome=unknown keys=1")
		require.NotContains(t, text.String(), "secret")
		require.NotContains(t, text.String(), "hidden")
		for _, line := range []string{
			`msg="attempt failed" store=1 region=2 why="connection failed"`, "msg=backoff kind=",
			`msg="regions loaded" regions=1`,
			"msg=commit outcome=committed keys=1",
		} {
			require.Equal(t, level == slog.LevelDebug, bytes.Contains(text.Bytes(), []byte(line)), line)
		}
	}
}

// A commit whose rollback fails in the background logs exactly one warning.
func TestLocksLeftBehindAreLogged(t *testing.T) {
	var text bytes.Buffer
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("secret"), b("hidden")))
		c.setBehaviorForAll(hung)
		_, err := tx.Commit(t.Context())
		require.Equal(t, Aborted, OutcomeOf(err))
		time.Sleep(3 * time.Minute) // the rollback gives up
	}, WithLogger(slog.New(slog.NewTextHandler(&text, nil))), WithDefaultTimeout(time.Second))
	require.Equal(t, 1, bytes.Count(text.Bytes(), []byte("\n")), text.String())
	require.Contains(t, text.String(), `level=WARN msg="locks left behind" why="tikvx: clean up: unavailable: deadline`)
	require.NotContains(t, text.String(), "secret")
}

func TestLoggerWorksWithoutObserver(t *testing.T) {
	var text bytes.Buffer
	j := loggingObserver{logger: slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	j.OnAttempt(ports.Attempt{})
	j.OnAttempt(ports.Attempt{Fault: ports.FaultNotLeader})
	j.OnBackoff("regionMiss", 1)
	j.OnRegionLoad(1, 1)
	j.OnCommit("committed", 1, 1)
	require.Equal(t, 4, bytes.Count(text.Bytes(), []byte("\n")), "a successful attempt is not logged")
	require.Contains(t, text.String(), `why="not leader"`)

	s := clientSettings{}
	require.Nil(t, s.buildObserver(), "silent by default")
	require.Nil(t, s.cleanupLogger(), "silent by default")
}

// brokenObserver panics in every method.
type brokenObserver struct{}

func (brokenObserver) OnAttempt(ports.Attempt)             { panic("attempt") }
func (brokenObserver) OnBackoff(string, time.Duration)     { panic("backoff") }
func (brokenObserver) OnRegionLoad(int, time.Duration)     { panic("load") }
func (brokenObserver) OnCommit(string, int, time.Duration) { panic("commit") }

// brokenHandler panics on every record except panic reports. If always is set, it panics on those, too.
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

// triggerAllHooks runs calls that trigger every hook, on callers' goroutines and on the client's own.
func triggerAllHooks(t *testing.T, c *cluster, db *Client) {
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
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { triggerAllHooks(t, c, db) },
		WithObserver(brokenObserver{}), WithLogger(logger), WithDefaultTimeout(time.Second))
	for _, hook := range []string{"Attempt", "Backoff", "RegionLoad", "Commit"} {
		first := "level=ERROR msg=\"panic in a hook\" hook=Observer.On" + hook + " panic="
		require.Contains(t, text.String(), first)
	}
	attempts := strings.Count(text.String(), "hook=Observer.OnAttempt")
	require.Less(t, attempts, 8, "a hook that always panics does not fill the log")
	require.Contains(t, text.String(), "panics=4")
}

func TestPanicsInLogHandlersAreRecovered(t *testing.T) {
	for _, always := range []bool{false, true} {
		var text bytes.Buffer
		h := slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug})
		withCluster(t, func(t *testing.T, c *cluster, db *Client) { triggerAllHooks(t, c, db) },
			WithLogger(slog.New(brokenHandler{h, always})), WithDefaultTimeout(time.Second))
		require.Equal(t, !always, strings.Contains(text.String(), "hook=Logger panic=handler"))
	}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { triggerAllHooks(t, c, db) }, WithLogger(&slog.Logger{}),
		WithDefaultTimeout(time.Second))
}

// A panic or runtime.Goexit in the function of Update, a scan loop or a context's method reaches the caller. The client
// can still be closed afterwards.
func TestCloseWorksAfterPanicOrGoexit(t *testing.T) {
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
				db := newCluster(t).open(t)
				put(t, db, "k=1")
				var exited sync.WaitGroup
				exited.Go(func() {
					defer func() { _ = recover() }()
					way(db)
					t.Error("expected a panic or Goexit")
				})
				exited.Wait()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.NoError(t, db.Close(ctx))
			})
		})
	}
}

// brokenContext is a context whose Err method works for the number of calls in the field after. The next call panics,
// or calls runtime.Goexit if exit is set.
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

// exitingObserver calls runtime.Goexit in OnAttempt, as a failed test assertion does.
type exitingObserver struct{ ports.Observer }

func (exitingObserver) OnAttempt(ports.Attempt) { runtime.Goexit() }

// Close returns after an observer has called runtime.Goexit on a caller's goroutine, for a served or an abandoned
// request.
func TestCloseWorksAfterGoexitInObserver(t *testing.T) {
	for name, f := range map[string]behavior{"answered": served, "given up": hung} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				db, err := New(c.ports(), WithObserver(exitingObserver{brokenObserver{}}))
				require.NoError(t, err)
				c.on(ports.VerbGet, f)
				var exited sync.WaitGroup
				exited.Go(func() {
					ctx, cancel := context.WithCancel(t.Context())
					defer time.AfterFunc(time.Second, cancel).Stop()
					_, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, b("k"))
					t.Errorf("expected Goexit in the observer: %v", err)
				})
				exited.Wait()
				require.NoError(t, db.Close(t.Context()))
			})
		})
	}
}

// Close closes the ports even if an observer calls runtime.Goexit while Close abandons a request.
func TestGoexitInCloseStillClosesPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		observer := &armedExitObserver{}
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
		var exited sync.WaitGroup
		exited.Go(func() {
			_ = db.Close(ctx)
			t.Error("expected Goexit in the observer")
		})
		exited.Wait()
		require.True(t, c.closed)
	})
}

// armedExitObserver calls runtime.Goexit in OnAttempt once exits is set.
type armedExitObserver struct{ exits atomic.Bool }

func (o *armedExitObserver) OnAttempt(ports.Attempt) {
	if o.exits.Load() {
		runtime.Goexit()
	}
}
func (*armedExitObserver) OnBackoff(string, time.Duration)     {}
func (*armedExitObserver) OnRegionLoad(int, time.Duration)     {}
func (*armedExitObserver) OnCommit(string, int, time.Duration) {}
