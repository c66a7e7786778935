package monitor_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/monitor"
)

// It is a lapse if more than three consecutive calls fail over more than two seconds.
func TestRecoveryBoundsFailures(t *testing.T) {
	failed := errors.New("failed")
	for _, c := range []struct {
		calls int
		takes time.Duration
		wrong int
	}{{3, time.Minute, 0}, {20, 100 * time.Millisecond, 0}, {4, 600 * time.Millisecond, 1}} {
		for _, healthy := range []bool{true, false} {
			var r monitor.Recovery
			now := ports.Instant(0)
			call := func(err error) {
				r.Led(healthy)
				r.Ended(now, now.Add(c.takes), err)
				now = now.Add(c.takes)
			}
			for range c.calls {
				call(failed)
			}
			call(nil)
			for range min(c.calls, 3) {
				call(failed)
			}
			if healthy {
				require.Len(t, r.Lapses, c.wrong, "%+v", c)
			} else {
				require.Empty(t, r.Lapses, "%+v", c)
			}
		}
	}
}

// One region lookup per second is allowed, plus an initial burst.
func TestRecoveryBoundsLookups(t *testing.T) {
	for pause, wrong := range map[time.Duration]bool{time.Second: false, 500 * time.Millisecond: true} {
		w, err := sim.New(sim.Config{Chooser: sim.Boring{}})
		require.NoError(t, err)
		var r monitor.Recovery
		c := w.Client("c")
		w.Go("asking", func(task *sim.Task) {
			for range 30 {
				r.Asked(c, &ports.Query{Kind: ports.QueryRegion})
				r.Asked(c, &ports.Query{Kind: ports.QueryStore})
				task.Sleep(pause)
			}
		})
		w.Run(w.Now().Add(time.Minute), nil)
		require.Equal(t, wrong, len(r.Lapses) > 0, "%v", pause)
		w.Close()
	}
}

// Slow successful calls are limited too.
func TestRecoveryBoundsSlowCalls(t *testing.T) {
	for _, healthy := range []bool{true, false} {
		var r monitor.Recovery
		for i := range 4 {
			require.Empty(t, r.Lapses, "%d late calls", i)
			r.Led(healthy)
			r.Ended(0, ports.Instant(39*time.Second), nil)
			r.Ended(0, ports.Instant(time.Second), nil)
		}
		require.Equal(t, healthy, len(r.Lapses) == 1)
	}
}

// One region may be looked up at most three times per second, by any of its keys.
func TestRecoveryCountsLookupsByRegion(t *testing.T) {
	for keys, wrong := range map[string]bool{"kkm": false, "kkmz": true, "kkma": false} {
		w, err := sim.New(sim.Config{Chooser: sim.Boring{}})
		require.NoError(t, err)
		r := monitor.Recovery{Splits: [][]byte{[]byte("b"), []byte("k")}}
		for _, k := range []byte(keys) {
			r.Asked(w.Client("c"), &ports.Query{Kind: ports.QueryRegion, Key: []byte{k}})
		}
		require.Equal(t, wrong, len(r.Lapses) > 0, keys)
		w.Close()
	}
}
