package lease

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

type acquireFunc func(context.Context, *app.Client, []byte, ...Option) (*Lease, error)

func acquireFuncs() map[string]acquireFunc {
	return map[string]acquireFunc{"Acquire": Acquire, "TryAcquire": TryAcquire}
}

func TestAcquireWaitsForAReleaseOrItsContext(t *testing.T) {
	runBoth(t, func(w *world) {
		first := w.acquire(w.ada)
		ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
		defer cancel()
		polls := 0
		w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			if x.Client == "bob" {
				polls++
			}
		})
		_, err := Acquire(ctx, w.bob, []byte(leaseKey))
		require.ErrorIs(w, err, context.DeadlineExceeded)
		require.ErrorIs(w, err, ErrHeld)
		require.Equal(w, app.NotApplied, app.OutcomeOf(err))
		require.InDelta(w, 70, polls, 6)

		var released time.Time
		w.Go("ada", func(ctx context.Context) error {
			time.Sleep(time.Minute)
			released = time.Now()
			return first.Release(ctx)
		})
		second := w.acquire(w.bob)
		require.Less(w, time.Since(released), maxBackoff+100*time.Millisecond)
		require.Greater(w, second.Token(), first.Token())
		w.Wait()
		w.release(first) // leaves the successor's record alone
		h, err := w.holder()
		w.NoErr(err)
		require.Equal(w, second.Token(), h.Token)
		w.release(second)
	})
}

func TestAcquireWaitsThroughAnOutage(t *testing.T) {
	run(t, func(w *world) {
		w.Do(func(c *sim.World) { c.RestartPD(2 * app.DefaultTimeout) })
		_, err := TryAcquire(w.ctx, w.ada, []byte(leaseKey))
		require.ErrorIs(w, err, app.ErrUnavailable)
		w.release(w.acquire(w.ada))
	})
}

func TestTryAcquireTakesAnExpiredRecordAtFirstSight(t *testing.T) {
	runBoth(t, func(w *world) {
		w.acquire(w.ada)
		w.NoErr(w.ada.Close(w.ctx))
		time.Sleep(pastTTL)
		l, err := TryAcquire(w.ctx, w.bob, []byte(leaseKey))
		w.NoErr(err)
		w.release(l)
	})
}

func TestUnknownAcquisitionIsReplacedAtOnce(t *testing.T) {
	const long, timeout = time.Minute, 2 * time.Second
	for name, acquire := range acquireFuncs() {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				began := time.Now()
				var first ports.Timestamp
				w.intercept(func(x *sim.Exchange) {
					if r, ok := x.Request.(*ports.CommitRequest); ok && (first == 0 || first == r.StartTS) {
						first = r.StartTS
						x.OnReply(func(ports.Reply) { x.Drop() })
					}
				})
				l, err := acquire(w.ctx, w.ada, []byte(leaseKey), TTL(long))
				w.NoErr(err)
				require.Less(w, time.Since(began), long/2)
				require.Greater(w, l.Token(), first)
				require.Len(w, w.versions(leaseKey), 2)
				w.release(l)
			}, app.WithDefaultTimeout(timeout))
		})
	}
}

func TestCancelledAcquireReportsARecordThatItMayHaveLeft(t *testing.T) {
	run(t, func(w *world) {
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			x.OnReply(func(ports.Reply) { x.Delay(time.Second) })
			time.AfterFunc(100*time.Millisecond, cancel)
		})
		_, err := Acquire(ctx, w.ada, []byte(leaseKey))
		require.ErrorIs(w, err, context.Canceled)
		require.Equal(w, app.Unknown, app.OutcomeOf(err))
		require.NotContains(w, err.Error(), "ResolveOutcome", "the error has no transaction ID")
		require.Len(w, w.versions(leaseKey), 1)
	})
}

func TestHalfSpentLeaseIsAcquiredAgain(t *testing.T) {
	for name, acquire := range acquireFuncs() {
		for cause, spend := range map[string]func(*world){
			"slow": func(w *world) { // PD's time stands still meanwhile
				w.Do(func(c *sim.World) { c.StepClock(-ttl) })
				w.Script("delay by=2100ms verb=Prewrite")
			},
			"jump": func(w *world) {
				w.Script("delay by=200ms verb=Prewrite")
				w.Do(func(c *sim.World) { c.After(c.Now().Add(100*time.Millisecond), func() { c.StepClock(ttl / 2) }) })
			},
		} {
			t.Run(name+"/"+cause, func(t *testing.T) {
				run(t, func(w *world) {
					w.readData()
					spend(w)
					prewrites := map[ports.Timestamp]bool{}
					w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
						prewrites[x.Request.(*ports.PrewriteRequest).StartTS] = true
					})
					l, err := acquire(w.ctx, w.ada, []byte(leaseKey), TTL(ttl))
					w.NoErr(err)
					require.Len(w, prewrites, 2)
					w.release(l)
				})
			})
		}
	}
}

func TestOtherDataIsNeverOverwritten(t *testing.T) {
	record := (&Holder{Token: 1, Expires: 2}).encode()
	run(t, func(w *world) {
		for _, value := range []string{"", "data", string(record[:headerSize-1]), "lease\x02" + string(record[6:])} {
			w.put(leaseKey, []byte(value))
			for _, acquire := range acquireFuncs() {
				_, err := acquire(w.ctx, w.ada, []byte(leaseKey))
				require.ErrorIs(w, err, ErrFormat)
			}
			_, err := w.holder()
			require.ErrorIs(w, err, ErrFormat)
			_, err = Prune(w.ctx, w.ada, nil)
			require.ErrorIs(w, err, ErrFormat)
		}
		require.Len(w, w.versions(leaseKey), 4)
	}, app.WithEmptyValues())
}

func TestBadInputIsRejectedBeforeAnythingIsSent(t *testing.T) {
	run(t, func(w *world) {
		l, key := w.acquire(w.ada, nil, Value(make([]byte, maxValueSize))), []byte("k")
		latest, current := w.ada.SnapshotAt(ports.MaxTimestamp), w.snapshot()
		lead := func(ctx context.Context, db *app.Client, key []byte, opts ...Option) (*Lease, error) {
			return nil, Lead(ctx, db, key, func(context.Context, *Lease) error { return nil }, opts...)
		}
		var noContext context.Context
		began := time.Now()
		errs := []error{
			Lead(w.ctx, w.ada, key, nil), l.Update(w.ctx, nil), l.Update(noContext, writeToken(l)), l.Release(noContext),
			errorOf(Get(w.ctx, nil, key)), errorOf(Get(w.ctx, latest, key)), errorOf(Get(w.ctx, current, nil)),
			errorOf(Get(noContext, current, key)), errorOf(Prune(w.ctx, nil, key)), errorOf(Prune(noContext, w.ada, key)),
		}
		for _, err := range List(w.ctx, latest, key) {
			errs = append(errs, err)
		}
		for _, err := range List(noContext, current, key) {
			errs = append(errs, err)
		}
		for _, acquire := range []acquireFunc{Acquire, TryAcquire, lead} {
			errs = append(errs, errorOf(acquire(w.ctx, w.ada, nil)), errorOf(acquire(noContext, w.ada, key)),
				errorOf(acquire(w.ctx, nil, key)), errorOf(acquire(w.ctx, w.ada, key, TTL(minTTL-1))),
				errorOf(acquire(w.ctx, w.ada, key, Value(make([]byte, maxValueSize+1)))))
			require.ErrorIs(w, errorOf(acquire(w.ctx, w.ada, make([]byte, 8<<10))), app.ErrTooLarge)
		}
		require.Len(w, errs, 27)
		for i, err := range errs {
			require.ErrorIs(w, err, app.ErrMisuse, i)
		}
		require.Zero(w, time.Since(began), "a request takes time")
		w.NoErr(l.Context().Err())
		w.release(l)
	})
}

func errorOf[T any](_ T, err error) error { return err }

func TestLeadCampaignsAgainAfterALoss(t *testing.T) {
	runBoth(t, func(w *world) {
		done := errors.New("done")
		var tokens []ports.Timestamp
		require.Same(w, done, Lead(w.ctx, w.ada, []byte(leaseKey), func(ctx context.Context, l *Lease) error {
			w.NoErr(l.Update(ctx, writeToken(l)))
			if tokens = append(tokens, l.Token()); len(tokens) == 3 {
				return done
			}
			w.stepClock(pastTTL)
			<-ctx.Done()
			require.ErrorIs(w, context.Cause(ctx), ErrLost)
			return nil
		}, TTL(ttl)))
		require.IsIncreasing(w, tokens)
		require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound)
	})
}

func TestLeadReleasesHoweverItEnds(t *testing.T) {
	runBoth(t, func(w *world) {
		type name struct{}
		ctx, cancel := context.WithCancel(context.WithValue(w.ctx, name{}, "ada"))
		defer cancel()
		lead := func(fn func(context.Context, *Lease) error) error { return Lead(ctx, w.ada, []byte(leaseKey), fn) }
		w.NoErr(lead(func(_ context.Context, l *Lease) error { return l.Release(w.ctx) }))
		require.Panics(w, func() { _ = lead(func(context.Context, *Lease) error { panic("panic") }) })
		require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound)
		require.ErrorIs(w, lead(func(ctx context.Context, _ *Lease) error {
			require.Equal(w, "ada", ctx.Value(name{}))
			cancel()
			return ctx.Err()
		}), context.Canceled)
		require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound)
	})
}
