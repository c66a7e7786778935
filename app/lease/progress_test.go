package lease

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func delayReply(x *sim.Exchange, d time.Duration) { x.OnReply(func(ports.Reply) { x.Delay(d) }) }

// campaign runs Lead until the returned function is called. It counts the tenures in led.
func (w *world) campaign(db *app.Client, ttl time.Duration, led *int) (stop func()) {
	ctx, stop := context.WithCancel(w.ctx)
	w.Go("candidate", func(context.Context) error {
		err := Lead(ctx, db, []byte(leaseKey), func(ctx context.Context, _ *Lease) error {
			w.Do(func(*sim.World) { *led++ })
			<-ctx.Done()
			return nil
		}, TTL(ttl))
		if ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("the campaign has ended: %w", err)
	})
	return stop
}

func TestHealthyHolderKeepsItsLeaseDespiteSlowWrites(t *testing.T) {
	for _, c := range []struct {
		delay time.Duration
		lost  int
	}{{6 * time.Second, 0}, {11 * time.Second, 0}, {6 * time.Second, 1}, {0, 5}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			run(t, func(w *world) {
				l := w.acquire(w.ada, TTL(defaultTTL))
				prewrites := 0
				restore := w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
					prewrites++
					if prewrites > 3 && prewrites <= 3+c.lost {
						x.Drop()
						return
					}
					delayReply(x, c.delay)
				})
				time.Sleep(4 * defaultTTL)
				w.NoErr(context.Cause(l.Context()))
				restore()
				w.release(l)
			}, app.FastCommits())
		})
	}
}

// Each outage begins at the worst time, just before a renewal.
func TestLeaseSurvivesAnOutageOfTwoFifthsOfItsTTL(t *testing.T) {
	ttls := []time.Duration{minTTL, 15 * time.Second, defaultTTL}
	for name, begin := range map[string]func(*world, time.Duration){
		"lost requests": func(w *world, d time.Duration) {
			defer w.intercept((*sim.Exchange).Drop)()
			time.Sleep(d)
		},
		"lost prewrite replies": func(w *world, d time.Duration) {
			defer w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) })()
			time.Sleep(d)
		},
		"silent PD":    func(w *world, d time.Duration) { w.Do(func(c *sim.World) { c.SilencePD(d) }) },
		"restarted PD": func(w *world, d time.Duration) { w.Do(func(c *sim.World) { c.RestartPD(d) }) },
		"crashed stores": func(w *world, d time.Duration) {
			w.eachStore((*sim.World).Crash)
			time.Sleep(d)
			w.eachStore(func(c *sim.World, id ports.StoreID) { c.Restart(id, "") })
		},
		"hung stores": func(w *world, d time.Duration) {
			w.eachStore((*sim.World).Hang)
			time.Sleep(d)
			w.eachStore((*sim.World).Resume)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runBoth(t, func(w *world) {
				for _, ttl := range ttls {
					l := w.acquire(w.ada, TTL(ttl))
					time.Sleep(jitter(renewalInterval(ttl), l.Token()) - 10*time.Millisecond)
					begin(w, ttl*2/5)
					time.Sleep(localLifetime(ttl))
					w.NoErr(context.Cause(l.Context()))
					w.release(l)
				}
			})
		})
	}
}

func (w *world) eachStore(f func(*sim.World, ports.StoreID)) {
	w.Do(func(c *sim.World) {
		for _, s := range c.Stores() {
			f(c, s.ID)
		}
	})
}

func TestSlowCandidateDoesNotBlockTheElection(t *testing.T) {
	const ttl = 15 * time.Second
	for name, slow := range map[string]func(*sim.Exchange){
		"late replies":  func(x *sim.Exchange) { delayReply(x, ttl/5) },
		"late requests": func(x *sim.Exchange) { x.Delay(ttl / 5) },
		"lost replies": func(x *sim.Exchange) {
			if x.Request.Verb() == ports.VerbPrewrite {
				x.OnReply(func(ports.Reply) { x.Drop() })
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runBoth(t, func(w *world) {
				var slowLed, led int
				w.intercept(slow)
				for range 3 {
					defer w.campaign(w.ada, ttl, &slowLed)()
				}
				time.Sleep(ttl)
				defer w.campaign(w.bob, ttl, &led)()
				time.Sleep(3 * ttl)
				require.Equal(w, []int{0, 1}, []int{slowLed, led})
			})
		})
	}
}

func TestWaitersDoNotDisturbADistantHolder(t *testing.T) {
	run(t, func(w *world) {
		l := w.acquire(w.ada)
		restore := w.intercept(func(x *sim.Exchange) { x.Delay(300 * time.Millisecond) })
		led := 0
		for range 10 {
			defer w.campaign(w.bob, ttl, &led)()
			time.Sleep(100 * time.Millisecond)
		}
		for range 2 * ttl / (100 * time.Millisecond) {
			require.ErrorIs(w, errorOf(TryAcquire(w.ctx, w.bob, []byte(leaseKey))), ErrHeld)
			time.Sleep(100 * time.Millisecond)
		}
		w.NoErr(context.Cause(l.Context()))
		restore()
		w.release(l)
	})
}

// The deadline passes at each step of the call, while a request or its reply is in flight.
func TestCallThatGivesUpLeavesNoRecord(t *testing.T) {
	const delay = 10 * time.Millisecond
	calls := map[string]func(*world, time.Duration) error{
		"Release": func(w *world, timeout time.Duration) error {
			l := w.acquire(w.ada)
			ctx, cancel := context.WithTimeout(w.ctx, timeout)
			defer cancel()
			return l.Release(ctx)
		},
	}
	for name, acquire := range acquireFuncs() {
		calls[name] = func(w *world, timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(w.ctx, timeout)
			defer cancel()
			began := time.Now()
			l, err := acquire(ctx, w.ada, []byte(leaseKey))
			require.LessOrEqual(w, time.Since(began), timeout)
			if err == nil {
				w.release(l)
			}
			return err
		}
	}
	for name, call := range calls {
		for _, slow := range []func(*sim.Exchange){
			func(x *sim.Exchange) { delayReply(x, delay) },
			func(x *sim.Exchange) { x.Delay(delay) },
		} {
			t.Run(name, func(t *testing.T) {
				runBoth(t, func(w *world) {
					w.intercept(slow)
					unknown := 0
					for timeout := time.Duration(0); timeout < 6*delay; timeout += delay / 2 {
						if app.OutcomeOf(call(w, timeout)) == app.Unknown {
							unknown++
						}
						time.Sleep(time.Second)
						require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound, timeout)
					}
					require.NotZero(w, unknown)
				})
			})
		}
	}
}

func TestCleanupStopsAPrewriteThatArrivesAfterIt(t *testing.T) {
	run(t, func(w *world) {
		w.Script("delay by=2s verb=Prewrite")
		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		require.Equal(w, app.Unknown, app.OutcomeOf(errorOf(Acquire(ctx, w.ada, []byte(leaseKey)))))
		time.Sleep(2 * time.Second)
		require.ErrorIs(w, errorOf(w.holder()), app.ErrNotFound)
	}, app.FastCommits())
}

func TestCampaignWaitsThroughAFlashback(t *testing.T) {
	runBoth(t, func(w *world) {
		rejected := 0
		restore := w.intercept(func(x *sim.Exchange) {
			rejected++
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
		})
		led := 0
		defer w.campaign(w.ada, ttl, &led)()
		time.Sleep(ttl)
		restore()
		time.Sleep(2 * maxBackoff)
		require.Greater(w, rejected, 1)
		require.Equal(w, 1, led)
	})
}

// The flashback erases the record between two renewals, so the holder does not notice it at once.
func TestWaiterOutlastsAHolderWhoseRecordAFlashbackHasErased(t *testing.T) {
	runBoth(t, func(w *world) {
		before := w.snapshot().TS()
		first := w.acquire(w.ada, TTL(defaultTTL))
		w.Go("flashback", func(ctx context.Context) error {
			_, err := w.Client("operator").Admin().Flashback(ctx, app.PrefixRange([]byte(leaseKey)), before,
				func(job app.FlashbackJob) error {
					if job.Phase == app.FlashbackFinishing && len(job.Rest) > 0 {
						time.Sleep(2 * maxBackoff)
					}
					return nil
				})
			return err
		})
		second := w.acquire(w.bob, TTL(defaultTTL))
		require.ErrorIs(w, first.Update(w.ctx, writeToken(first)), ErrLost)
		require.Greater(w, second.Token(), later(first.Token(), defaultTTL))
		w.release(second)
	})
}

// The healthy candidate has failed in an outage, so it yields like the slow ones.
func TestCandidateThatYieldsLeadsBesideManySlowOnes(t *testing.T) {
	const ttl = 15 * time.Second
	for _, slow := range []int{3, 12} {
		run(t, func(w *world) {
			var slowLed, led int
			restore := w.Intercept(ports.VerbPrewrite, (*sim.Exchange).Drop)
			defer w.campaign(w.bob, ttl, &led)()
			time.Sleep(ttl)
			restore()
			w.intercept(func(x *sim.Exchange) { delayReply(x, ttl/8) })
			for range slow {
				defer w.campaign(w.ada, ttl, &slowLed)()
				time.Sleep(ttl / time.Duration(slow))
			}
			time.Sleep(2 * ttl)
			require.Equal(w, 1, led+slowLed)
		})
	}
}

// Each request of the cleanup in turn arrives after the same client has acquired the lease again.
func TestLateCleanupSparesTheNextLease(t *testing.T) {
	for late := range 4 {
		runBoth(t, func(w *world) {
			w.abandonAcquisition(w.ada)
			requests := 0
			restore := w.intercept(func(x *sim.Exchange) {
				if requests++; requests == late+1 {
					x.Delay(ttl * 3 / 2)
				}
			})
			time.Sleep(100 * time.Millisecond)
			restore()
			l := w.acquire(w.ada)
			for range 2 * ttl / time.Second {
				w.NoErr(l.Update(w.ctx, writeToken(l)))
				require.ErrorIs(w, errorOf(TryAcquire(w.ctx, w.bob, []byte(leaseKey))), ErrHeld)
				time.Sleep(time.Second)
			}
			w.release(l)
		})
	}
}

func TestCloseEndsTheCleanup(t *testing.T) {
	for after := range 8 {
		runBoth(t, func(w *world) {
			w.abandonAcquisition(w.ada)
			w.intercept(func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
			time.Sleep(time.Duration(after) * 10 * time.Millisecond)
			began := time.Now()
			w.NoErr(w.ada.Close(w.ctx))
			require.Less(w, time.Since(began), time.Second)
			l := w.acquire(w.bob)
			require.Less(w, time.Since(began), ttl+2*maxBackoff)
			w.NoErr(l.Update(w.ctx, writeToken(l)))
			w.release(l)
		})
	}
}

// abandonAcquisition cancels an Acquire whose record is committed, before the reply arrives.
func (w *world) abandonAcquisition(db *app.Client) {
	defer w.intercept(func(x *sim.Exchange) {
		if r, ok := x.Request.(*ports.PrewriteRequest); ok && r.TryOnePC || x.Request.Verb() == ports.VerbCommit {
			delayReply(x, 200*time.Millisecond)
		}
	})()
	ctx, cancel := context.WithTimeout(w.ctx, 100*time.Millisecond)
	defer cancel()
	require.Equal(w, app.Unknown, app.OutcomeOf(errorOf(Acquire(ctx, db, []byte(leaseKey), TTL(ttl)))))
}
