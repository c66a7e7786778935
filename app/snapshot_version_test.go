package app

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// An old TiKV ignores the request for commit timestamps.
func TestOldStoresReturnNoCommitTimestamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.setBehavior(func(req ports.Request) behavior {
			switch r := req.(type) {
			case *ports.GetRequest:
				r.NeedCommitTS = false
			case *ports.BatchGetRequest:
				r.NeedCommitTS = false
			}
			return served
		})
		db := c.open(t)
		put(t, db, "k=v")
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		_, single := s.GetVersion(t.Context(), []byte("k"))
		_, batch := s.BatchGetVersions(t.Context(), [][]byte{[]byte("k")})
		for _, err := range []error{single, batch} {
			require.ErrorIs(t, err, ErrUnsupported)
			require.ErrorContains(t, err, "too old")
		}
		_, err = s.GetVersion(t.Context(), []byte("x"))
		require.ErrorIs(t, err, ErrNotFound)
	})
}
