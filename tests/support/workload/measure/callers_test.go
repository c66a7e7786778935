package measure

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallersKeepTheirCallsInFlight(t *testing.T) {
	for command, wantDeadline := range map[string]bool{"run": false, "spawn": true} {
		synctest.Test(t, func(t *testing.T) {
			var busy [4]atomic.Bool
			got, err := execute(t.Context(), programOf(func(ctx context.Context, _ *rand.Rand, worker int) error {
				if _, ok := ctx.Deadline(); ok != wantDeadline {
					return errors.New("wrong deadline")
				}
				if busy[worker].Swap(true) {
					return errors.New("two calls in flight have the same index")
				}
				defer busy[worker].Store(false)
				time.Sleep(100 * time.Millisecond)
				return nil
			}), command+" get 4 1")
			if err != nil || got.(Result).Throughput != 40 {
				t.Errorf("%s: got %+v and %v, want 40 calls a second", command, got, err)
			}
		})
	}
}

func TestOneFailedCallFailsTheMeasurement(t *testing.T) {
	const lastCall = 48 // 8 calls warm up, and 40 are measured
	for _, command := range []string{"run", "spawn"} {
		for _, failing := range []int64{1, lastCall / 2, lastCall} {
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int64
				failure := errors.New("busy")
				_, err := execute(t.Context(), programOf(func(context.Context, *rand.Rand, int) error {
					time.Sleep(100 * time.Millisecond)
					if calls.Add(1) == failing {
						return failure
					}
					return nil
				}), command+" get 4 1")
				if !errors.Is(err, failure) {
					t.Errorf("%s, call %d fails: got %v", command, failing, err)
				}
			})
		}
	}
}

func programOf(op Operation) Program {
	return Program{Prepare: func(context.Context, string) (Operation, error) { return op, nil }}
}
