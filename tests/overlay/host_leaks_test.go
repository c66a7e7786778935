//go:build overlay

package overlay

import (
	"context"
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestLeakOfTheTestIsReportedBesideAHost(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		inHost(w, "shop", func() { go evict() })
		go func() { select {} }()
	})
	require.Len(t, failed, 1)
	require.Len(t, failed[0].Failures, 1)
	require.Contains(t, failed[0].Failures[0].Text, "a goroutine still waits here")
}

func TestDeadlockInAHostNamesItsLine(t *testing.T) {
	var line string
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		var mu sync.Mutex
		w.Host("shop", func(context.Context) error {
			return http.ListenAndServe(":80", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				line = nextLine()
				mu.Lock()
			}))
		})
		keepCalling(w, "http://shop")
	})
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[1].Trace, line)
}

func TestStuckRunNamesTheLineOfAWaitingHandler(t *testing.T) {
	var line string
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		w.Host("shop", func(context.Context) error {
			events := make(chan string)
			return http.ListenAndServe(":80", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				line = nextLine()
				events <- "visit"
			}))
		})
		keepCalling(w, "http://shop")
	})
	require.Len(t, failed, 1)
	require.Len(t, failed[0].Failures, 2, "neither the listener nor the task is listed")
	require.Contains(t, failed[0].Failures[1].Trace, line)
}
