package app

import (
	"bytes"
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// hookLog implements every hook, and logs each event with the path of the calls that enclose it.
type hookLog struct {
	mu    sync.Mutex
	lines []string
	costs map[string]Cost
}

type pathKey struct{}

func (h *hookLog) add(ctx context.Context, format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	path, _ := ctx.Value(pathKey{}).(string)
	h.lines = append(h.lines, path+" "+fmt.Sprintf(format, args...))
}

func (h *hookLog) OnCallStart(ctx context.Context, c CallStart) context.Context {
	path, _ := ctx.Value(pathKey{}).(string)
	return context.WithValue(ctx, pathKey{}, path+"/"+c.Op)
}

func (h *hookLog) OnCallEnd(ctx context.Context, c CallEnd) {
	h.add(ctx, "ends: %v", c.Err)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.costs[c.Op] = c.Cost
}

func (h *hookLog) OnCommitEnd(ctx context.Context, c CommitEnd) {
	h.add(ctx, "commit %s %s keys=%d bytes=%d", c.Outcome, c.Commit.Mode, c.Keys, c.Bytes)
}

func (h *hookLog) OnRequestStart(ctx context.Context, r ports.RequestStart) context.Context {
	path, _ := ctx.Value(pathKey{}).(string)
	return context.WithValue(ctx, pathKey{}, fmt.Sprint(path, ">", r.Store))
}

func (h *hookLog) OnRequestEnd(ctx context.Context, r ports.RequestEnd) {
	h.add(ctx, "%s cause=%d", r.Attempt.Verb.Command().Name, r.Attempt.Cause)
}

func (h *hookLog) OnLockMet(ctx context.Context, l ports.LockMet) {
	h.add(ctx, "lock resolved=%t waited=%t", l.Resolved, l.Waited > 0)
}

func (h *hookLog) OnPause(ctx context.Context, p ports.Pause) { h.add(ctx, "pause %s", p.Reason) }

func (h *hookLog) OnBackground(ctx context.Context, b ports.Background) {
	h.add(ctx, "work %s items=%d failed=%t", b.Job, b.Items, b.Err != nil)
}

// stallCommits keeps transactions from committing, and gives them locks whose min_commit_ts readers cannot push.
func stallCommits(req ports.Request) behavior {
	switch r := req.(type) {
	case *ports.PrewriteRequest:
		r.MinCommitTS = 0
	case *ports.CommitRequest:
		return unsent
	}
	return served
}

// The seed is fixed: with other backoffs, the reader could also wait for the store's health probe after the commit's
// failed request.
func TestHooksSeeCallsRequestsAndLocks(t *testing.T) {
	seen := &hookLog{costs: map[string]Cost{}}
	var spent Cost
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *Txn) error {
			_, err := tx.Get(ctx, b("k"))
			require.ErrorIs(t, err, ErrNotFound)
			return tx.Put(b("k"), b("v"))
		}, ReportCost(&spent)))
		require.Equal(t, []string{
			" work load regions items=1 failed=false",
			"/update/get>1 Get cause=0", "/update/get ends: " + ErrNotFound.Error(),
			"/update>1 Prewrite cause=0", "/update>1 Commit cause=0",
			"/update commit committed two-phase keys=1 bytes=2", "/update ends: <nil>",
		}, seen.lines)
		require.Equal(t, 3, seen.costs["update"].Requests, "with those of the calls inside it")
		require.Equal(t, 1, seen.costs["get"].Requests)
		require.GreaterOrEqual(t, seen.costs["update"].Elapsed, 5*latency)
		require.Equal(t, connectTime+3*(latency+executeTime), seen.costs["update"].Network)
		require.Equal(t, seen.costs["update"], spent, "the transaction's calls add up to it")

		// A reader waits for a live transaction's lock, if it has no min_commit_ts, until that transaction commits.
		seen.lines = nil
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("k"), b("w")))
		c.setBehavior(stallCommits)
		done := make(chan error)
		go func() {
			_, err := tx.Commit(context.Background())
			done <- err
		}()
		time.Sleep(100 * latency)
		read := make(chan error)
		go func() {
			snap, err := db.Snapshot(context.Background())
			if err == nil {
				_, err = snap.Get(context.Background(), b("k"))
			}
			read <- err
		}()
		time.Sleep(100 * latency)
		c.setBehaviorForAll(served)
		require.NoError(t, <-done)
		require.NoError(t, <-read)
		require.Contains(t, seen.lines, "/commit pause tikvRPC")
		require.Contains(t, seen.lines, "/get lock resolved=false waited=true")
		require.Positive(t, seen.costs["get"].Locks)
		require.Positive(t, seen.costs["get"].Paused)
		require.Equal(t, Pauses{Locks: seen.costs["get"].Paused}, seen.costs["get"].Pauses)
		require.Positive(t, seen.costs["commit"].Retries)
		require.Equal(t, Pauses{Stores: seen.costs["commit"].Paused}, seen.costs["commit"].Pauses)
		require.Equal(t, 1, seen.costs["commit"].Replicas)

		// A scan loop is one call, which also ends on break.
		seen.lines = nil
		for range db.SnapshotAt(1).Scan(t.Context()) {
			break
		}
		for _, err := range db.SnapshotAt(0).Scan(t.Context()) {
			require.ErrorIs(t, err, ErrMisuse)
		}
		require.Equal(t, "/scan ends: <nil>", seen.lines[1])
		require.Contains(t, seen.lines[2], "/scan ends: tikvx: scan: ")
	}, WithSeed(2), WithHooks(nil, seen))
}

// orderHook adds its name to the context at each start, and logs the context that it receives at each end.
type orderHook struct {
	name  string
	lines *[]string
}

type orderKey struct{}

func (n orderHook) OnCallStart(ctx context.Context, _ CallStart) context.Context {
	outer, _ := ctx.Value(orderKey{}).(string)
	return context.WithValue(ctx, orderKey{}, outer+n.name)
}

func (n orderHook) OnCallEnd(ctx context.Context, _ CallEnd) {
	*n.lines = append(*n.lines, n.name+" ends "+ctx.Value(orderKey{}).(string))
}

func (n orderHook) OnRequestStart(ctx context.Context, _ ports.RequestStart) context.Context {
	return context.WithValue(ctx, orderKey{}, ctx.Value(orderKey{}).(string)+">"+n.name)
}

func (n orderHook) OnRequestEnd(ctx context.Context, _ ports.RequestEnd) {
	*n.lines = append(*n.lines, n.name+" served "+ctx.Value(orderKey{}).(string))
}

// The first hook is the outermost. Each end method receives the context that the hook's start method returned.
func TestHooksNest(t *testing.T) {
	var lines []string
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		_, err := db.SnapshotAt(1).Get(t.Context(), b("k"))
		require.ErrorIs(t, err, ErrNotFound)
	}, WithHooks(orderHook{"a", &lines}, orderHook{"b", &lines}))
	require.Equal(t, []string{"b served ab>a>b", "a served ab>a", "b ends ab", "a ends a"}, lines)
}

// Cleanup that continues after a commit has returned is reported with the commit's context.
func TestHooksSeeBackgroundWork(t *testing.T) {
	seen := &hookLog{costs: map[string]Cost{}}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("a"), b("v")))
		c.setBehaviorForAll(hung)
		_, err := tx.Commit(t.Context())
		require.Equal(t, Aborted, OutcomeOf(err))
		synctest.Wait()
		time.Sleep(3 * time.Minute)
		c.setBehaviorForAll(served)
	}, WithHooks(seen), WithDefaultTimeout(time.Second))
	require.Contains(t, seen.lines, "/commit work finish commit items=0 failed=true")
}

type brokenHook struct{}

func (brokenHook) OnCallStart(context.Context, CallStart) context.Context { panic("start") }
func (brokenHook) OnCallEnd(context.Context, CallEnd)                     { panic("end") }
func (brokenHook) OnPause(context.Context, ports.Pause)                   { panic("pause") }

func TestPanicsInCallHooksAreLogged(t *testing.T) {
	var text bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&text, nil))
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { triggerAllHooks(t, c, db) },
		WithHooks(brokenHook{}), WithLogger(logger), WithDefaultTimeout(time.Second))
	require.Contains(t, text.String(), "hook=app.brokenHook panic=start")
}

func TestValueWithoutHookIsRejected(t *testing.T) {
	_, err := New(newCluster(t).ports(), WithHooks(&hookLog{}, 7))
	require.ErrorIs(t, err, ErrMisuse)
	require.ErrorContains(t, err, "int")
}

type (
	callStarts    struct{}
	callEnds      struct{}
	requestStarts struct{}
	requestEnds   struct{}
	pauseEnds     struct{}
)

func (callStarts) OnCallStart(context.Context, CallStart) context.Context          { return nil }
func (callEnds) OnCallEnd(context.Context, CallEnd)                                {}
func (requestStarts) OnRequestStart(context.Context, RequestStart) context.Context { return nil }
func (requestEnds) OnRequestEnd(context.Context, RequestEnd)                       {}
func (pauseEnds) OnPause(context.Context, Pause)                                   {}

// A value with only one of a hook's two methods is rejected, even if it implements another hook.
func TestIncompleteHookIsRejected(t *testing.T) {
	for _, c := range []struct {
		hook  Hook
		lacks string
	}{
		{callStarts{}, "OnCallEnd(context.Context, CallEnd)"},
		{callEnds{}, "OnCallStart(context.Context, CallStart) context.Context"},
		{requestStarts{}, "OnRequestEnd(context.Context, RequestEnd)"},
		{requestEnds{}, "OnRequestStart(context.Context, RequestStart) context.Context"},
		{struct {
			callEnds
			pauseEnds
		}{}, "OnCallStart("},
	} {
		db, err := New(newCluster(t).ports(), WithHooks(c.hook))
		if err == nil {
			assert.NoError(t, db.Close(t.Context()))
		}
		assert.ErrorIs(t, err, ErrMisuse)
		assert.ErrorContains(t, err, "lacks "+c.lacks)
	}
}

// errorKeeper retains the errors that hooks receive, each with its text at that time.
type errorKeeper struct {
	callStarts
	texts map[error]string
}

func (k errorKeeper) keep(err error) {
	if err != nil && k.texts[err] == "" {
		k.texts[err] = err.Error()
	}
}

func (k errorKeeper) OnCallEnd(_ context.Context, c CallEnd)     { k.keep(c.Err) }
func (k errorKeeper) OnCommitEnd(_ context.Context, c CommitEnd) { k.keep(c.Err) }

// A hook must not block, so it may pass errors to another goroutine. The client must not modify them afterwards.
func TestErrorsOfHooksDoNotChange(t *testing.T) {
	kept := errorKeeper{texts: map[error]string{}}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		runs := 0
		err := db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			if runs++; runs == 1 {
				put(t, db, "k=first")
			} else {
				c.on(ports.VerbCommit, requestLost)
			}
			return tx.Put(b("k"), b("second"))
		})
		require.ErrorContains(t, err, "ran 2 times")
		c.setBehaviorForAll(served)
	}, WithHooks(kept), WithDefaultTimeout(time.Second))
	require.NotEmpty(t, kept.texts)
	for err, text := range kept.texts {
		require.EqualError(t, err, text)
	}
}

// contextMaker is a hook that returns derive(ctx) from OnCallStart.
type contextMaker struct {
	callEnds
	derive func(context.Context) context.Context
}

func (m contextMaker) OnCallStart(ctx context.Context, _ CallStart) context.Context {
	return m.derive(ctx)
}

// The context that a hook returns changes neither the cost of a call nor the cause of its cancellation.
func TestContextsOfHooksChangeNothing(t *testing.T) {
	for name, derive := range map[string]func(context.Context) context.Context{
		"unrelated":      func(context.Context) context.Context { return context.Background() },
		"without cancel": context.WithoutCancel,
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster, db *Client) {
				var spent Cost
				_, err := db.SnapshotAt(1, ReportCost(&spent)).Get(t.Context(), b("k"))
				require.ErrorIs(t, err, ErrNotFound)
				assert.Equal(t, 1, spent.Requests)

				ctx, cancel := context.WithCancelCause(t.Context())
				cancel(assert.AnError)
				_, err = db.Timestamp(ctx)
				assert.ErrorIs(t, err, assert.AnError)
			}, WithHooks(contextMaker{derive: derive}))
		})
	}
}

// Every exported method that takes a context must report itself to the hooks. The test inspects the source.
func TestEveryCallIsObserved(t *testing.T) {
	unobserved := map[string]string{
		"Client.Close":  "it ends all others",
		"Admin.ServeGC": "a service; its rounds are background work",
		// Iterators have no end that could be reported.
		"Snapshot.Iterator": "", "Txn.Iterator": "", "Raw.Iterator": "",
		// These delegate to a function that calls observe.
		"Raw.CompareAndSwap": "swap", "Raw.PutIfAbsent": "swap", "Raw.CompareAndDelete": "swap",
		"Client.ResolveOutcome": "named", "Client.AbortTxn": "named",
		"Client.UpdateValue": "Update", "Client.ViewValue": "View", "Client.BatchValue": "Batch",
	}
	fset, missing := token.NewFileSet(), []string{}
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(fset, name, nil, 0)
		require.NoError(t, err)
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Recv == nil || !f.Name.IsExported() || !takesContext(f) {
				continue
			}
			star, ok := f.Recv.List[0].Type.(*ast.StarExpr)
			if !ok {
				continue
			}
			method := fmt.Sprint(star.X, ".", f.Name)
			if _, skip := unobserved[method]; !skip && ast.IsExported(fmt.Sprint(star.X)) && !observes(f) {
				missing = append(missing, method)
			}
		}
	}
	slices.Sort(missing)
	require.Empty(t, missing, "begin with: defer c.observe(&ctx, &err, op, keys, cost).end(&err)")
}

func takesContext(f *ast.FuncDecl) bool {
	if f.Type.Params.NumFields() == 0 {
		return false
	}
	s, ok := f.Type.Params.List[0].Type.(*ast.SelectorExpr)
	return ok && s.Sel.Name == "Context"
}

func observes(f *ast.FuncDecl) (found bool) {
	ast.Inspect(f.Body, func(n ast.Node) bool {
		if c, ok := n.(*ast.CallExpr); ok {
			switch fn := c.Fun.(type) {
			case *ast.SelectorExpr:
				found = found || fn.Sel.Name == "observe"
			case *ast.Ident:
				found = found || fn.Name == "observeSeq" || fn.Name == "observeScan"
			}
		}
		return true
	})
	return found
}

// eventLog is a hook that records the events that it receives.
type eventLog struct {
	mu       sync.Mutex
	calls    map[string]CallEnd // the last call for each Op
	commits  []CommitEnd
	requests []ports.RequestEnd
	pauses   []ports.Pause
}

func (e *eventLog) withLock(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *eventLog) OnCallStart(context.Context, CallStart) context.Context { return nil }

func (e *eventLog) OnCallEnd(_ context.Context, c CallEnd) {
	e.withLock(func() {
		if e.calls == nil {
			e.calls = map[string]CallEnd{}
		}
		e.calls[c.Op] = c
	})
}

func (e *eventLog) OnCommitEnd(_ context.Context, c CommitEnd) {
	e.withLock(func() { e.commits = append(e.commits, c) })
}

func (e *eventLog) OnRequestStart(context.Context, ports.RequestStart) context.Context { return nil }

func (e *eventLog) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	e.withLock(func() { e.requests = append(e.requests, r) })
}

func (e *eventLog) OnPause(_ context.Context, p ports.Pause) {
	e.withLock(func() { e.pauses = append(e.pauses, p) })
}

// A request that is abandoned by a cancelled call is not reported as a timeout or a retry.
func TestCancelledIsNoTimeout(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v") // fills the region cache
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		seen.requests = nil
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(latency/2, cancel) // before the store's response
		_, err = s.Get(ctx, b("k"))
		require.ErrorIs(t, err, context.Canceled)
		require.Len(t, seen.requests, 1)
		require.NotEqual(t, "timeout", seen.requests[0].Attempt.Failure())
		require.Zero(t, seen.calls["get"].Cost.Retries)
	}, WithHooks(seen))
}

// Close interrupts a lock request that hangs. Hooks must not see that request as served.
func TestRequestEndedByCloseIsNotServed(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v")
		c.on(ports.VerbPessimisticLock, hung)
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		failed := make(chan error)
		go func() {
			_, err := tx.Lock(context.Background(), [][]byte{b("k")})
			failed <- err
		}()
		time.Sleep(100 * time.Millisecond)
		closed := make(chan error)
		go func() { closed <- db.Close(context.Background()) }()
		require.ErrorIs(t, <-failed, ErrClosed)
		require.NoError(t, <-closed)
		for _, r := range seen.requests {
			if r.Attempt.Verb == ports.VerbPessimisticLock {
				require.NotEmpty(t, r.Attempt.Failure(), "the store has never answered")
			}
		}
	}, WithHooks(seen))
}

// If the function of Update panics, OnCallEnd receives an error.
func TestHooksSeePanicAsError(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		require.Panics(t, func() {
			_ = db.Update(t.Context(), func(context.Context, *Txn) error { panic("broken") })
		})
		require.Error(t, seen.calls["update"].Err)
	}, WithHooks(seen))
}

// The commit hook is also called if a pessimistic commit fails to lock its written keys.
func TestCommitHookSeesFailedLocking(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		put(t, db, "a=other")
		_, err = tx.Lock(t.Context(), [][]byte{b("a")}) // advances the read timestamp
		require.NoError(t, err)
		require.NoError(t, tx.Put(b("z"), b("v")))
		c.on(ports.VerbPessimisticLock, busy)
		seen.commits = nil
		_, err = tx.Commit(t.Context())
		require.Error(t, err)
		c.setBehaviorForAll(served)
		require.Len(t, seen.commits, 1)
	}, WithHooks(seen), WithDefaultTimeout(time.Second))
}
