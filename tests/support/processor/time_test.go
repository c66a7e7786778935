package processor

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTimeGrowsWithWork(t *testing.T) {
	before := Time()
	for sum := uint64(1); Time() == before; {
		for range 1000 {
			sum = sum*6364136223846793005 + 1
		}
	}
	require.Greater(t, Time(), before)
}
