package lease

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestLeaseOutlivesItsTTLAndTheContextOfAcquire(t *testing.T) {
	runBoth(t, func(w *world) {
		ctx, cancel := context.WithCancel(w.ctx)
		l, err := Acquire(ctx, w.ada, []byte(leaseKey), TTL(ttl))
		w.NoErr(err)
		cancel()
		time.Sleep(3 * ttl)
		w.NoErr(l.Update(w.ctx, writeToken(l)))
		require.InDelta(w, 20, len(w.versions(leaseKey)), 1, "six or seven renewals per TTL")
		w.release(l)
	})
}

func TestLateRenewalDoesNotReviveAToken(t *testing.T) {
	runBoth(t, func(w *world) {
		l := w.acquire(w.ada)
		deliver := w.holdPrewrite(leaseKey)
		time.Sleep(ttl / 5)
		h, err := w.holder()
		w.NoErr(err)
		w.stepClock(h.Expires.Time().Sub(w.snapshot().TS().Time()) + time.Millisecond)
		_, err = w.holder()
		require.ErrorIs(w, err, app.ErrNotFound)
		deliver()
		_, err = w.holder()
		require.ErrorIs(w, err, app.ErrNotFound)
		w.requireEnded(l, ErrLost, "expired")
		w.release(l)
	})
}

func TestContextEndsBeforeASuccessorBeginsDespiteAJumpOfTheClock(t *testing.T) {
	runBoth(t, func(w *world) {
		first := w.acquire(w.ada)
		restore := w.intercept((*sim.Exchange).Drop)
		w.stepClock(ttl/3 - time.Millisecond)
		time.Sleep(twoThirdsOfTTL - 50*time.Millisecond)
		for {
			second, err := TryAcquire(w.ctx, w.bob, []byte(leaseKey))
			if err == nil {
				w.requireEnded(first, ErrLost, "not renewed in time; last renewal: tikvx: get: unavailable")
				restore()
				w.release(first, second)
				return
			}
			require.ErrorIs(w, err, ErrHeld)
		}
	})
}

func TestLocalLifetimeCountsFromTheStartOfAnAttempt(t *testing.T) {
	for name, slow := range map[string]int{"acquisition": 1, "renewal": 2} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				var sent time.Time
				prewrites := 0
				restore := w.intercept(func(x *sim.Exchange) {
					if x.Request.Verb() != ports.VerbPrewrite {
						return
					}
					switch prewrites++; {
					case prewrites == slow:
						sent = time.Now()
						x.OnReply(func(ports.Reply) { x.Delay(700 * time.Millisecond) })
					case prewrites > slow:
						x.Drop()
					}
				})
				l := w.acquire(w.ada)
				<-l.Context().Done()
				require.WithinRange(w, time.Now(), sent.Add(twoThirdsOfTTL-50*time.Millisecond),
					sent.Add(twoThirdsOfTTL))
				restore()
				w.release(l)
			}, app.FastCommits())
		})
	}
}

func TestUnknownRenewalExtendsNothing(t *testing.T) {
	run(t, func(w *world) {
		began := time.Now()
		l := w.acquire(w.ada)
		acquired := time.Now()
		restore := w.intercept(func(x *sim.Exchange) {
			if x.Request.Verb() != ports.VerbGet {
				x.OnReply(func(ports.Reply) { x.Drop() })
			}
		})
		<-l.Context().Done()
		require.WithinRange(w, time.Now().Add(-twoThirdsOfTTL), began, acquired)
		require.Greater(w, len(w.versions(leaseKey)), 1, "the renewals were applied")
		require.Equal(w, later(l.Token(), ttl), l.expires)
		require.Equal(w, app.Aborted, app.OutcomeOf(l.Update(w.ctx, writeToken(l))), "not the renewal's outcome")
		restore()
		w.release(l)
	}, app.FastCommits())
}

func TestChangedRecordEndsTheLeaseAndStays(t *testing.T) {
	foreign := Holder{Token: 1 << 62, Expires: 1 << 62}
	for text, value := range map[string][]byte{
		"deleted": nil, "another holder": foreign.encode(), "overwritten": []byte("data"),
	} {
		t.Run(text, func(t *testing.T) {
			run(t, func(w *world) {
				l := w.acquire(w.ada)
				w.put(leaseKey, value)
				time.Sleep(ttl / 5)
				w.requireEnded(l, ErrLost, text)
				if err := l.Release(w.ctx); text == "overwritten" {
					require.ErrorIs(w, err, ErrFormat)
				} else {
					w.NoErr(err)
				}
				require.Len(w, w.versions(leaseKey), 2)
			})
		})
	}
}

func TestLeaseHasEndedWhenCloseReturns(t *testing.T) {
	run(t, func(w *world) {
		err := Lead(w.ctx, w.ada, []byte(leaseKey), func(ctx context.Context, _ *Lease) error {
			w.NoErr(w.ada.Close(w.ctx))
			require.ErrorIs(w, context.Cause(ctx), ErrLost)
			return nil
		})
		require.ErrorIs(w, err, app.ErrClosed)
	})
}

func TestCloseEndsLeasesAndCampaigns(t *testing.T) {
	runBoth(t, func(w *world) {
		l := w.acquire(w.ada)
		w.Go("candidate", func(ctx context.Context) error {
			_, err := Acquire(ctx, w.ada, []byte(leaseKey))
			require.ErrorIs(w, err, app.ErrClosed)
			return nil
		})
		w.Intercept(ports.VerbPrewrite, (*sim.Exchange).Drop)
		time.Sleep(ttl / 5) // a renewal is blocked
		closed := time.Now()
		w.Go("closer", w.ada.Close)
		<-l.Context().Done()
		require.Zero(w, time.Since(closed))
		w.requireEnded(l, ErrLost, "client closed")
		require.ErrorIs(w, l.Update(w.ctx, writeToken(l)), app.ErrClosed)
		require.ErrorIs(w, l.Release(w.ctx), app.ErrClosed)
		w.Wait()
	})
}
