package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestStoreIsAvoidedOnlyFarAboveItsUsualLatency(t *testing.T) {
	for name, c := range map[string]struct {
		millis              []time.Duration
		concurrent, avoided bool
	}{
		"slow":             {millis: []time.Duration{2, 500, 500, 500}, avoided: true},
		"slow to connect":  {millis: []time.Duration{900, 2, 500, 500, 500}, avoided: true},
		"distant":          {millis: []time.Duration{300, 500, 500, 500}},
		"slightly slower":  {millis: []time.Duration{1, 50, 50, 50}},
		"some large reads": {millis: []time.Duration{2, 500, 500, 2, 500, 500}},
		"recovered":        {millis: []time.Duration{2, 500, 500, 500, 2}},
		"one pause":        {millis: []time.Duration{2, 500, 500, 500}, concurrent: true},
	} {
		s, now := store{entry: &sm.Store{}}, ports.Instant(0)
		for i, ms := range c.millis {
			if !c.concurrent || i < 2 {
				now = now.Add(ms * time.Millisecond)
			}
			s.onReadTimed(now, ms*time.Millisecond)
		}
		require.Equal(t, c.avoided, s.entry.Latency.AvoidUntil > now, name)
	}
}
