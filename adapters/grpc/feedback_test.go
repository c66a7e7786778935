package grpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/internal/wire"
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
			c.onFeedback(feedbackOf(0, score, nil), ports.Instant(second*time.Second))
		}
		require.Len(t, facts, want)
	}
}

func feedbackOf(sequence uint64, score int32, noisy *ports.NoisyGroups) *wire.HealthFeedback {
	return &wire.HealthFeedback{
		StoreId: 1, FeedbackSeqNo: sequence, SlowScore: score, Noisy: noisy,
	}
}

// Each feedback would change both the score and the groups. It arrives on one of two connections in turn.
func TestOvertakenFeedbackIsDropped(t *testing.T) {
	c, _ := newLinkedConn(t, nil)
	conns := []*conn{c, c.network.conn(path{to: c.to, lane: 1})}
	for i, x := range []struct {
		sequence uint64
		at       time.Duration
		accepted bool
	}{
		{100, 0, true}, {102, time.Second, true}, {102, time.Second, false}, {101, time.Second, false},
		{0, 2 * time.Second, true}, {101, 6*time.Second - 1, false}, {7, 6 * time.Second, true}, {6, 6 * time.Second, false},
	} {
		facts := make(porttest.Mailbox, 2)
		c.network.Watch(facts)
		noisy := &ports.NoisyGroups{Names: []string{"g"}}
		conns[i%2].onFeedback(feedbackOf(x.sequence, int32(1+i*scoreStep), noisy), ports.Instant(x.at))
		if x.accepted {
			require.Len(t, facts, 2, i)
		} else {
			require.Empty(t, facts, i)
		}
	}
}

// A list is repeated, because it expires. An absent list says nothing, and an empty one only clears an earlier list.
func TestNoisyGroupsAreReported(t *testing.T) {
	c, _ := newLinkedConn(t, nil)
	c.onFeedback(feedbackOf(0, minScore, nil), 0)
	facts := make(porttest.Mailbox, 8)
	c.network.Watch(facts)
	none, some := &ports.NoisyGroups{}, &ports.NoisyGroups{Names: []string{"g"}}
	for _, noisy := range []*ports.NoisyGroups{none, some, some, nil, none, none} {
		c.onFeedback(feedbackOf(0, minScore, noisy), 0)
	}
	require.Len(t, facts, 3)
	for _, want := range []*ports.NoisyGroups{some, some, none} {
		require.Equal(t, &ports.Fact{Kind: ports.FactValue, Store: 1, Value: want}, facts.Next(t).Fact)
	}
}
