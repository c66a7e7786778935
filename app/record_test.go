package app

import (
	"io"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// A share of 0 disables the audit record. A share outside [0, 1] or a missing writer is rejected.
func TestWithRecordValidatesShareAndWriter(t *testing.T) {
	for _, share := range []float64{math.NaN(), -1, 2} {
		_, err := settingsOf([]ClientOption{WithRecord(io.Discard, share)})
		require.ErrorIs(t, err, ErrMisuse)
		require.ErrorContains(t, err, "(WithRecord): the share must be between 0 and 1")
	}
	_, err := settingsOf([]ClientOption{WithRecord(nil, 1)})
	require.ErrorIs(t, err, ErrMisuse)
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { require.Nil(t, db.record) }, WithRecord(nil, 0))
	withCluster(t, func(t *testing.T, c *cluster, db *Client) { require.NotNil(t, db.record) },
		WithRecord(io.Discard, 0.01))
}
