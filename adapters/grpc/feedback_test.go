package grpc

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// The score of a store that stays slow is reported every ten seconds. A healthy store's score is reported once.
func TestLastingScoreIsRepeated(t *testing.T) {
	for score, want := range map[int32]int{100: 6, 1: 1} {
		c, _ := newLinkedConn(t, nil)
		facts := make(porttest.Mailbox, 60)
		c.network.Watch(facts)
		for second := range time.Duration(60) {
			c.onFeedback(&kvrpcpb.HealthFeedback{StoreId: 1, SlowScore: score}, ports.Instant(second*time.Second))
		}
		require.Len(t, facts, want)
	}
}
