package wire

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestFeedbackTellsAbsentNoisyGroupsFromEmptyOnes(t *testing.T) {
	const score = "\x18\x07"
	var frame Frame
	for groups, want := range map[string]*ports.NoisyGroups{
		"":                            nil,
		"\x22\x00":                    {},
		"\x22\x07\x0a\x01a\x0a\x02bc": {Names: []string{"a", "bc"}},
	} {
		require.NoError(t, frame.Parse(appendBytes(nil, fieldFeedback, []byte(score+groups))))
		require.EqualValues(t, 7, frame.Feedback.SlowScore)
		require.Equal(t, want, frame.Feedback.Noisy)
	}
	require.ErrorIs(t, frame.Parse(appendBytes(nil, fieldFeedback, []byte("\x22\x02\x0a\x05"))), ErrMalformed)
}
