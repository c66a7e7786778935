package storeserver

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestPhaseLockAlternatesSides checks that calls of one side run concurrently, that the sides never overlap, and that
// no call waits for more than one phase of the other side.
func TestPhaseLockAlternatesSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPhaseLock()
		var mu sync.Mutex
		var running [2]int
		most, longest := [2]int{}, time.Duration(0)
		var calls sync.WaitGroup
		for i := range 40 {
			s := side(i % 2)
			calls.Go(func() {
				for range 50 {
					asked := time.Now()
					p.enter(s)
					mu.Lock()
					longest = max(longest, time.Since(asked))
					running[s]++
					most[s] = max(most[s], running[s])
					if running[1-s] > 0 {
						t.Error("both sides run")
					}
					mu.Unlock()
					time.Sleep(time.Millisecond)
					mu.Lock()
					running[s]--
					mu.Unlock()
					p.leave()
				}
			})
		}
		calls.Wait()
		if most != [2]int{20, 20} {
			t.Errorf("at most %v calls ran at the same time", most)
		}
		if longest > 3*time.Millisecond {
			t.Errorf("a call waited for %v", longest)
		}
	})
}
