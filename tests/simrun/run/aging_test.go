package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLongLivedClientsNoticeChanges(t *testing.T) {
	for i := range uint64(24) {
		require.Empty(t, age(i*agingSeeds, nil), "seed %d", i*agingSeeds)
	}
}
