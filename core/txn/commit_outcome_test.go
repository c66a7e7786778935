package txn

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Each case is a sequence of observations about the primary's commit, and the outcome that it must fold to.
func TestOutcomeFollowsEvidence(t *testing.T) {
	for _, c := range []struct {
		name    string
		history []evidence
		want    knownOutcomeKind
		doubt   bool
	}{
		{"nothing was submitted", nil, outcomeImpossible, false},
		{"in flight", []evidence{attemptSubmitted}, outcomeMaybe, false},
		{"not sent", []evidence{attemptSubmitted, attemptUnapplied}, outcomeImpossible, false},
		{"a region error", []evidence{attemptSubmitted, attemptUnapplied, attemptSubmitted, attemptUnapplied},
			outcomeImpossible, false},
		{"lost", []evidence{attemptSubmitted, attemptLost}, outcomeMaybe, true},
		{"lost, then not sent", []evidence{attemptSubmitted, attemptLost, attemptSubmitted, attemptUnapplied},
			outcomeMaybe, true},
		{"lost, then a region error, then lost", []evidence{attemptSubmitted, attemptLost, attemptSubmitted,
			attemptUnapplied, attemptSubmitted, attemptLost},
			outcomeMaybe, true},
		{"lost, then under way", []evidence{attemptSubmitted, attemptLost, attemptSubmitted}, outcomeMaybe, true},
		{"refused", []evidence{attemptSubmitted, attemptRejected}, outcomeImpossible, false},
		{"a key error after a loss proves nothing", []evidence{attemptSubmitted, attemptLost, attemptSubmitted,
			attemptRejected}, outcomeMaybe, true},
		{"success", []evidence{attemptSubmitted, attemptApplied}, outcomeCommitted, false},
		{"late success", []evidence{attemptSubmitted, attemptLost, attemptSubmitted, attemptUnapplied,
			attemptSubmitted, attemptApplied}, outcomeCommitted, false},
		{"rolled back", []evidence{attemptSubmitted, primaryRolledBack}, outcomeAborted, false},
		{"rolled back, found out after a loss", []evidence{attemptSubmitted, attemptLost, attemptSubmitted,
			primaryRolledBack}, outcomeAborted, false},
		{"timestamp refused", []evidence{attemptSubmitted, commitTSExpired}, outcomeImpossible, false},
		{"timestamp refused after a loss", []evidence{attemptSubmitted, attemptLost, attemptSubmitted,
			commitTSExpired}, outcomeImpossible, false},
		{"lost again at the new timestamp", []evidence{attemptSubmitted, attemptLost, attemptSubmitted,
			commitTSExpired, attemptSubmitted, attemptLost}, outcomeMaybe, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var f knownOutcome
			for _, e := range c.history {
				f = f.fold(e)
			}
			require.Equal(t, c.want, f.kind, knownOutcomeKinds[f.kind])
			require.Equal(t, c.doubt, f.mayBeApplied)
		})
	}
}

func TestProvenOutcomeIsFinal(t *testing.T) {
	for _, proof := range []evidence{attemptApplied, primaryRolledBack} {
		f := knownOutcome{}.fold(attemptSubmitted).fold(proof)
		for e := attemptSubmitted; e <= attemptApplied; e++ {
			require.Equal(t, f, f.fold(e))
		}
	}
}
