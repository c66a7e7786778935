package pd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestSafePointInEtcdIsEmptyOrDecimal(t *testing.T) {
	for text, want := range map[string]ports.Timestamp{
		"": 0, "1": 1, "459579321342754819": 459579321342754819, "18446744073709551615": ports.MaxTimestamp,
	} {
		ts, err := decimalTimestamp([]byte(text))
		require.NoError(t, err)
		require.Equal(t, want, ts)
	}
	for _, text := range []string{"abcde", "459579321342754819abc", "18446744073709551616", "-1"} {
		_, err := decimalTimestamp([]byte(text))
		require.ErrorContains(t, err, "unknown format", text)
	}
}
