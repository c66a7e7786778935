package monitor_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// ignoredOfTwo lists which of two replies are ignored, and in which order.
var ignoredOfTwo = [][]int{{}, {0}, {1}, {0, 1}, {1, 0}}

// answerTwo sends two requests to a store, whose replies arrive gap apart before the client handles either.
func (c *clientScript) answerTwo(store ports.StoreID, f *ports.RegionFault, gap time.Duration, ignored []int) {
	c.send(5, store)
	c.send(6, store)
	replies := []*ports.GetReply{{}, {}}
	replies[0].Fault, replies[1].Fault = f, f
	c.Answered(c.sent[5], replies[0])
	c.wait(gap)
	c.Answered(c.sent[6], replies[1])
	for _, i := range ignored {
		c.Ignored(c.client, replies[i])
	}
}

// An ignored rejection does not excuse one that the client has seen, at the same instant or earlier.
func TestStaleEpochCountsIfAnyRejectionIsSeen(t *testing.T) {
	f := &ports.RegionFault{
		Kind: ports.FaultEpochNotMatch, Regions: []ports.Region{{ID: 8}},
	}
	for _, gap := range []time.Duration{0, time.Microsecond} {
		for _, ignored := range ignoredOfTwo {
			c := newClientScript(t)
			c.answerTwo(1, f, gap, ignored)
			for range 3 {
				c.send(2, 1)
			}
			seen := len(ignored) < 2 || gap > 0
			require.Equal(t, seen, len(c.Wrong()) > 0, "gap %v, ignored %v: %v", gap, ignored, c.Wrong())
		}
	}
}

func TestStoreIsHealthyIfAnyResponseIsSeen(t *testing.T) {
	for _, ignored := range ignoredOfTwo {
		c := newClientScript(t)
		c.answerTwo(2, nil, 0, ignored)
		c.kill()
		c.send(2, 1)
		seen := len(ignored) < 2
		require.Equal(t, seen, len(c.Wrong()) > 0, "ignored %v: %v", ignored, c.Wrong())
	}
}
