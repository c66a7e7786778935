//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestPauseFindsACheckBeforeAnAct(t *testing.T) {
	for name, newSeat := range map[string]func() (take func() bool){
		"atomic": func() func() bool {
			var taken atomic.Bool
			return func() bool {
				if taken.Load() {
					return false
				}
				taken.Store(true)
				return true
			}
		},
		"mutex": func() func() bool {
			var mu sync.Mutex
			taken := false
			return func() bool {
				mu.Lock()
				wasTaken := taken
				mu.Unlock()
				mu.Lock()
				taken = true
				mu.Unlock()
				return !wasTaken
			}
		},
	} {
		test := func(w *simtest.World) {
			w.Host("box-office", func(context.Context) error {
				take := newSeat()
				return http.ListenAndServe(":80", http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
					fmt.Fprint(rw, take())
				}))
			})
			var sold atomic.Int64
			for buyer := range time.Duration(3) {
				w.Go("buyer", func(context.Context) error {
					time.Sleep(buyer * 2 * time.Millisecond)
					if body, _ := get("http://box-office"); body == "true" {
						sold.Add(1)
					}
					return nil
				})
			}
			w.Wait()
			require.LessOrEqual(w, sold.Load(), int64(1))
		}
		failed := trySeeds(t, onlyStalls, 40, test)
		require.NotEmpty(t, failed, name)
		small := simtest.Shrink(t, onlyStalls, failed[0].Transcript, 200, testOf(test))
		require.Regexp(t, `box-office/goroutine\S* pauses for \S+ at host_pause_test.go:\d+`, small.String(), name)
	}
}
