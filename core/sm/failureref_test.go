package sm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFailureRef(t *testing.T) {
	none := Refer(Failure{Text: "without a code"})
	require.Equal(t, FailureRef{}, none)
	require.False(t, none.Failed())
	require.Equal(t, Failure{}, none.Get())
	require.Nil(t, none.OrNil())
	none.OrZero().Code = FailLost
	require.Equal(t, &Failure{}, none.OrZero(), "zero failures are not shared")
	require.Zero(t, testing.AllocsPerRun(10, func() { none = Refer(Failure{}) }))

	f := Failure{Code: FailDeadline, Text: "late"}
	r := Refer(f)
	require.True(t, r.Failed())
	require.Equal(t, f, r.Get())
	require.Equal(t, &f, r.OrNil())
	require.Equal(t, &f, r.OrZero())

	sums := map[uint64]bool{}
	for _, ref := range []FailureRef{none, r, Refer(f), Refer(Failure{Code: FailDeadline})} {
		h := NewHash()
		ref.Fingerprint(h)
		sums[h.Sum()] = true
	}
	require.Len(t, sums, 3, "equal failures have equal fingerprints, wherever they are")
}
