package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// batchTrouble is something that goes wrong in some calls.
type batchTrouble struct {
	name    string
	callers int
	want    error
	// fn runs after its call has written a key of its own.
	fn func(c *batchCluster, cancel func()) batchFunc
	// setUp, if not nil, prepares the cluster.
	setUp func(*batchCluster)
}

func batchTroubles() []batchTrouble {
	always := func(fn batchFunc) func(*batchCluster, func()) batchFunc {
		return func(*batchCluster, func()) batchFunc { return fn }
	}
	slow := func(c *batchCluster, _ func()) batchFunc {
		return func(context.Context, *app.Txn) error { c.sleep(2 * time.Second); return errOwn }
	}
	silent := func(from, to string, verb ports.Verb) func(*batchCluster) {
		return func(c *batchCluster) { c.silence(from, to, verb) }
	}
	return []batchTrouble{
		{"error", 2, errOwn, always(failWith(errOwn)), nil},
		{"panic", 2, errOwn, always(func(context.Context, *app.Txn) error { panic(errOwn) }), nil},
		{"cancellation", 2, app.ErrCancelled, func(_ *batchCluster, cancel func()) batchFunc {
			return func(context.Context, *app.Txn) error { cancel(); return nil }
		}, nil},
		{"duplicate", 2, app.ErrKeyExists, always(insertKey("exists")), func(c *batchCluster) { c.put("exists=1") }},
		{"slow function", 1, errOwn, slow, nil},
		{"many slow functions", 24, errOwn, slow, nil},
		{"held lock", 3, app.ErrConflict, always(setPairs("held=1")), func(c *batchCluster) {
			c.must(func(ctx context.Context) error { return errorOf(beginAndLock(ctx, c.db, "held")) })
		}},
		{"silent prewrites", 1, app.ErrUnavailable, always(setPairs("z=1")), silent("z", "", ports.VerbPrewrite)},
		{"silent region", 2, app.ErrUnavailable, always(setPairs("z=1")), silent("z", "", ports.VerbNone)},
		{"silent region of the primary", 2, app.ErrUnavailable, always(setPairs("a=1")), silent("a", "b", ports.VerbNone)},
		{"silent read beside a shared key", 1, app.ErrUnavailable, always(func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.BatchGet(ctx, keyList("shared", "z")))
		}), silent("z", "", ports.VerbNone)},
	}
}

// Good calls have half a second each. They increment a key of their own and a hot one, in the middle region. The calls
// in trouble write the hot key too, unless they need an unresponsive region.
func TestBatchTroubleFailsNoOtherCall(t *testing.T) {
	t.Parallel()
	for _, trouble := range batchTroubles() {
		t.Run(trouble.name, func(t *testing.T) { inBothModes(t, trouble.run) })
	}
}

func (trouble batchTrouble) run(t *testing.T, mode ...app.ClientOption) {
	const good, each = 16, 12
	c := newBatchCluster(t, mode...)
	if trouble.setUp != nil {
		trouble.setUp(c)
	}
	c.keepCalling(good+trouble.callers, 1, func(_ context.Context, caller, _ int) (errs error) {
		if caller >= good {
			c.sleep(2 * time.Millisecond)
			return errors.Join(trouble.call(c), trouble.call(c))
		}
		for range each {
			errs = errors.Join(errs, c.within(500*time.Millisecond, inSequence(addOne(fmt.Sprint("own", caller), "popular"),
				func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Exists(ctx, b("shared"))) }))(nil))
		}
		return errs
	})
	require.Equal(t, fmt.Sprintf("own0=%d own15=%d popular=%d", each, each, good*each), c.get("own0", "own15", "popular"))
	require.Less(t, c.prewritesOf("popular"), good*each/4, "the good calls must keep sharing commits")
}

// call makes one call in trouble, and returns an error unless it fails as expected.
func (trouble batchTrouble) call(c *batchCluster) error {
	ctx, cancel := embed.Context(c.w, 3*time.Second)
	defer cancel()
	own := fmt.Sprint("bad", c.w.Now())
	fn := inSequence(setPairs(own+"=1"), trouble.fn(c, cancel))
	if !strings.HasPrefix(trouble.name, "silent") {
		fn = inSequence(addOne("popular"), fn)
	}
	err := recovered(func() error { return c.batcher.Batch(ctx, fn) })
	if !errors.Is(err, trouble.want) {
		return fmt.Errorf("the call in trouble returned %v", err)
	}
	if app.OutcomeOf(err) == app.Aborted && len(c.w.Versions(b(own))) > 0 {
		return errors.New("an aborted call has written")
	}
	return nil
}

// A commit takes 40 ms, and a call has 700.
func TestBatchKeepsAHotKeyTogetherBesideASilentRegion(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		const good, each = 16, 20
		c := newBatchCluster(t, mode...)
		intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
		c.must(c.within(time.Second, addOne("hot")))
		c.silence("z", "", ports.VerbNone)
		c.keepCalling(good+2, each, func(ctx context.Context, caller, n int) error {
			c.sleep(time.Duration((7*caller+13*n)%60) * time.Millisecond)
			if caller < good {
				return c.within(700*time.Millisecond, addOne("hot"))(ctx)
			}
			require.Error(t, c.within(700*time.Millisecond, setPairs(fmt.Sprint("z", caller, "=1")))(ctx))
			return nil
		})
		require.Equal(t, fmt.Sprint("hot=", good*each+1), c.get("hot"))
	})
}

// Calls arrive independently, as in a service, and each fourth writes to the blocked keys. A commit
// takes 40 ms, and a call has a second.
func TestBatchServesOtherCallsBesideAStreamOfBlockedOnes(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		block func(*batchCluster)
		key   func(n int) string
	}{
		"silent region": {
			func(c *batchCluster) { c.silence("z", "", ports.VerbNone) }, func(n int) string { return fmt.Sprint("z", n) },
		},
		"held lock": {
			func(c *batchCluster) {
				c.must(func(ctx context.Context) error { return errorOf(beginAndLock(ctx, c.db, "z")) })
			},
			func(int) string { return "z" },
		},
	} {
		for kind, good := range map[string]func(c *batchCluster, n int) batchFunc{
			"hot key": func(_ *batchCluster, n int) batchFunc {
				return inSequence(addOne("hot"), setPairs(fmt.Sprint("m", n, "=1")))
			},
			"slow functions": func(c *batchCluster, n int) batchFunc {
				return inSequence(c.pause(250*time.Millisecond), setPairs(fmt.Sprint("m", n, "=1")))
			},
		} {
			c := newBatchCluster(t)
			intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
			c.must(c.within(time.Second, setPairs("a=1", "m=1", "z=1")))
			tt.block(c)
			var calls []*sim.Task
			for n := range 240 {
				calls = append(calls, c.start(func(ctx context.Context) {
					c.sleep(time.Duration(n) * 12 * time.Millisecond)
					if n%4 == 3 {
						blocked := inSequence(good(c, n), setPairs(tt.key(n)+"=2"))
						if kind == "hot key" {
							blocked = setPairs(tt.key(n) + "=2")
						}
						require.Error(t, c.within(time.Second, blocked)(ctx))
						return
					}
					require.NoError(t, c.within(time.Second, good(c, n))(ctx), "%s, %s, call %d", name, kind, n)
				}))
			}
			c.await(calls...)
		}
	}
}

// One transaction holds many locks, and each fourth call writes to another locked key. A commit takes 40 ms.
func TestBatchServesAHotKeyBesideManyHeldLocks(t *testing.T) {
	t.Parallel()
	const calls = 400
	c := newBatchCluster(t)
	c.must(func(ctx context.Context) error {
		tx, err := beginAndLock(ctx, c.db, "z")
		for n := 3; n < calls && err == nil; n += 4 {
			err = lock(ctx, tx, fmt.Sprint("z", n))
		}
		return err
	})
	intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
	c.must(c.within(time.Second, setPairs("a=1")))
	var tasks []*sim.Task
	for n := range calls {
		tasks = append(tasks, c.start(func(ctx context.Context) {
			c.sleep(time.Duration(n) * 7 * time.Millisecond)
			if n%4 == 3 {
				require.Error(t, c.within(2*time.Second, setPairs(fmt.Sprint("z", n, "=1")))(ctx))
				return
			}
			require.NoError(t, c.within(2*time.Second, addOne("hot"))(ctx), "call %d", n)
		}))
	}
	c.await(tasks...)
}

// A commit takes 40 ms, and a call has 500. The calls of a locked key and of a hot one abort commits, and may fail.
func TestBatchConflictsFailNoCallOfAnotherKey(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
	c.must(c.within(time.Second, addOne("hot")))
	c.must(func(ctx context.Context) error { return errorOf(beginAndLock(ctx, c.db, "held")) })
	c.keepCalling(16, 100, func(ctx context.Context, caller, n int) error {
		c.sleep(time.Duration((7*caller+13*n)%60) * time.Millisecond)
		switch {
		case caller < 4:
			require.Error(t, c.within(500*time.Millisecond, setPairs("held=1"))(ctx))
		case caller < 10:
			_ = c.within(500*time.Millisecond, addOne("hot"))(ctx)
		default:
			return c.within(500*time.Millisecond, addOne(fmt.Sprint("own", caller)))(ctx)
		}
		return nil
	})
}

// A round gives up halfway to its calls' deadlines, and then lets the call of the silent region go alone.
func TestBatchCallOutlivesARoundBesideASilentRegion(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		c := newBatchCluster(t, append(mode, app.WithDefaultTimeout(4*time.Second))...)
		c.silence("z", turnKey, ports.VerbNone)
		call := func(fn batchFunc) func(context.Context) error {
			return func(context.Context) error { return c.batcher.Batch(context.Background(), queued(fn)) }
		}
		errs := c.behindLoneCall(call(addOne("a")), call(setPairs("z=1")))
		require.NoError(t, errs[0])
		require.ErrorContains(t, errs[1], "the default timeout is 4s")
	})
}

// The commit's response takes three seconds. Each call waits as long as its own deadline or the default timeout allows.
func TestBatchCallsKeepTheirOwnDeadlines(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits(), app.WithDefaultTimeout(2*time.Second))
	c.onPrewrite(func(x *sim.Exchange) {
		x.OnReply(func(ports.Reply) { holdFor(c.w, x, 3*time.Second, x.Release) })
	})
	began, took := c.w.Now(), [3]time.Duration{}
	timed := func(i int, call func(context.Context) error) func(context.Context) error {
		return func(context.Context) error {
			defer func() { took[i] = c.w.Now().Sub(began).Round(100 * time.Millisecond) }()
			return call(context.Background())
		}
	}
	errs := c.behindLoneCall(timed(0, c.within(time.Second, queued(addOne("a")))),
		timed(1, func(ctx context.Context) error { return c.batcher.Batch(ctx, queued(addOne("a"))) }),
		timed(2, c.within(time.Minute, queued(addOne("a")))))
	require.Equal(t, [3]time.Duration{time.Second, 2 * time.Second, 3 * time.Second}, took)
	require.Equal(t, []app.Outcome{app.Unknown, app.Unknown, app.Committed},
		[]app.Outcome{app.OutcomeOf(errs[0]), app.OutcomeOf(errs[1]), app.OutcomeOf(errs[2])})
	require.ErrorIs(t, errs[0], context.DeadlineExceeded)
	require.ErrorContains(t, errs[1], "the default timeout is 2s")
	require.Equal(t, "a=3", c.scan())
}

// The second call is cancelled after the third has seen its write, while the round waits for the fourth.
func TestBatchCallThatIsCancelledBeforeTheCommitHasNoEffect(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	var cancel context.CancelFunc
	errs := c.behindLoneCall(c.within(time.Second, queued(addOne("a"))), func(context.Context) error {
		var ctx context.Context
		ctx, cancel = embed.Context(c.w, time.Second)
		return c.batcher.Batch(ctx, queued(addOne("a", "b")))
	}, c.within(time.Second, queued(inSequence(c.pause(time.Millisecond), addOne("a")))),
		c.within(time.Second, queued(func(_ context.Context, tx *app.Txn) error {
			c.sleep(5 * time.Millisecond)
			cancel()
			c.sleep(time.Millisecond)
			return tx.Put(b("c"), b("1"))
		})))
	require.ErrorIs(t, errs[1], app.ErrCancelled)
	require.Equal(t, app.Aborted, app.OutcomeOf(errs[1]))
	require.NoError(t, errors.Join(errs[0], errs[2], errs[3]))
	require.Equal(t, "a=2 c=1", c.scan())
	require.Equal(t, [][]string{{"a"}, {"a"}, {"c"}}, c.prewrites)
}

// The read of the hot key is slow once, so its calls reach their commits at different times.
func TestBatchKeepsLateCallsOfAHotKeyTogether(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	slowUntil := c.w.Now().Add(30 * time.Millisecond)
	intercept(c.w, "batcher", ports.VerbGet, func(x *sim.Exchange) { x.Delay(max(slowUntil.Sub(c.w.Now()), 0)) })
	errs := c.together(append(slices.Repeat([]batchFunc{addOne("hot")}, 30), setPairs("a=1"))...)
	require.NoError(t, errors.Join(errs...))
	require.Equal(t, "a=1 hot=30", c.scan())
	require.LessOrEqual(t, c.prewritesOf("hot"), 6)
}

// Several clients compete for one counter. The calls of each stay together after a conflict.
func TestBatchesOfSeveralClientsShareAHotKey(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	other, _ := c.client("other", app.FastCommits())
	c.keepCalling(32, 10, func(ctx context.Context, caller, _ int) error {
		return []*app.Client{c.batcher, other}[caller%2].Batch(ctx, addOne("hot"))
	})
	require.Equal(t, "hot=320", c.scan())
	require.Less(t, len(c.prewrites), 40)
}

// A store that is far away must not make the rounds overlap or give up.
func TestBatchAdaptsToADistantStore(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) { x.Delay(150 * time.Millisecond) })
	c.keepCalling(16, 20, func(ctx context.Context, _, _ int) error { return c.batcher.Batch(ctx, addOne("hot", "n")) })
	require.Equal(t, "hot=320 n=320", c.scan())
	require.LessOrEqual(t, c.prewritesOf("hot"), 40)
}

func TestBatchSurvivesGoexitAndLeakedTransactions(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{}, func(t *testing.T, _ *sim.Wall, db *app.Client) {
		var wg sync.WaitGroup
		for caller := range 24 {
			wg.Go(func() {
				for range 5 {
					err := db.Batch(t.Context(), inSequence(addOne("hot"), func(ctx context.Context, tx *app.Txn) error {
						switch caller % 6 {
						case 0:
							runtime.Goexit()
						case 1:
							wg.Go(func() {
								time.Sleep(time.Second)
								require.ErrorIs(t, tx.Put(b("leaked"), b("1")), app.ErrFinished)
								require.ErrorIs(t, errorOf(tx.Get(ctx, b("hot"))), app.ErrFinished)
								require.NoError(t, db.Update(ctx, addOne("later")), "the run has ended")
							})
						}
						return nil
					}))
					require.NoError(t, err)
				}
			})
		}
		wg.Wait()
		value, err := db.Get(t.Context(), b("hot"))
		require.NoError(t, err)
		require.Equal(t, "100", string(value))
	})
}

// A function closes the client, at each of several moments. Calls fail with ErrClosed, and have true outcomes.
func TestCloseEndsBatches(t *testing.T) {
	t.Parallel()
	for delay := time.Duration(0); delay < 20*time.Millisecond; delay += sized(500*time.Microsecond, 3*time.Millisecond) {
		c := newBatchCluster(t)
		committed := 0
		c.keepCalling(9, 1, func(ctx context.Context, caller, _ int) (err error) {
			if caller == 8 {
				c.sleep(delay)
				return c.batcher.Batch(ctx, func(ctx context.Context, _ *app.Txn) error { return c.batcher.Close(ctx) })
			}
			for err == nil {
				if err = c.batcher.Batch(ctx, addOne("hot", "n")); err == nil {
					committed++
				}
			}
			if errors.Is(err, app.ErrClosed) && app.OutcomeOf(err) == app.Aborted {
				return nil
			}
			return err
		})
		require.Empty(t, c.w.Locks())
		if want := fmt.Sprintf("hot=%d n=%d", committed, committed); committed > 0 {
			require.Equal(t, want, c.scan())
		}
		require.Zero(t, c.batcher.Usage().Operations)
	}
}

// Calls fail during a stall of the stores. That must end soon after it.
func TestBatchRecoversFromAStall(t *testing.T) {
	t.Parallel()
	const callers, seconds = 64, 8
	key := func(i int) []byte { return fmt.Appendf(nil, "%02d", i) }
	var succeeded, failed [seconds + 1]atomic.Int64
	cfg := sim.Config{Splits: [][]byte{key(5), key(10), key(15)}}
	result := simtest.Try(t, cfg, 1, func(w *simtest.World, db *app.Client) {
		began := time.Now()
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			delay, elapsed := 20*time.Millisecond, time.Since(began)
			if elapsed > time.Second {
				delay += max(2500*time.Millisecond-elapsed, 0)
			}
			x.Delay(delay)
		})
		for caller := range callers {
			w.Go(fmt.Sprint(caller), func(ctx context.Context) error {
				for random := rand.New(rand.NewPCG(1, uint64(caller))); time.Since(began) < seconds*time.Second; {
					keys := [][]byte{key(random.IntN(20)), key(random.IntN(20))}[:1+caller%2]
					ctx, cancel := context.WithTimeout(ctx, time.Second)
					err := db.Batch(ctx, func(ctx context.Context, tx *app.Txn) error {
						_, err := tx.BatchGet(ctx, keys)
						return errors.Join(err, tx.Put(keys[0], b("v")), tx.Put(keys[len(keys)-1], b("v")))
					})
					cancel()
					counts := &succeeded
					if err != nil {
						counts = &failed
					}
					counts[min(time.Since(began)/time.Second, seconds)].Add(1)
				}
				return nil
			})
		}
		w.Wait()
	})
	require.False(t, result.Failed(), result.Failures)
	require.Positive(t, failed[1].Load()+failed[2].Load())
	require.Zero(t, failed[seconds-1].Load())
	require.Greater(t, succeeded[seconds-1].Load(), int64(3*callers))
}
