package app

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOpenNamesTheDefaultTimeoutOnlyIfItApplies(t *testing.T) {
	hang := func(ctx context.Context, _ Connection) (Ports, error) {
		<-ctx.Done()
		return Ports{}, ctx.Err()
	}
	_, err := Open(t.Context(), hang, WithDefaultTimeout(time.Millisecond))
	require.ErrorContains(t, err, "deadline passed (the default timeout is 1ms; set WithDefaultTimeout")

	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err = Open(ctx, hang)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotContains(t, err.Error(), "default timeout")
}
