package scenarios_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

func TestOpenClosesItsPortsIfTheClientCannotStart(t *testing.T) {
	t.Parallel()
	closed := 0
	_, err := app.Open(t.Context(), func(context.Context, app.Connection) (app.Ports, error) {
		return app.Ports{Close: func() { closed++ }}, nil
	})
	require.ErrorIs(t, err, app.ErrMisuse)
	require.Equal(t, 1, closed)
}
