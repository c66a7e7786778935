package parity

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

func TestUnknownRawWriteDumpsEvents(t *testing.T) {
	c, dumps := openRaw(t), 0
	db, _ := c.client("recorded", app.WithFlightRecorder(10, func(io.Reader) { dumps++ }))
	require.NoError(t, c.w.Script("lose-reply verb=RawPut"))
	for _, want := range []app.Outcome{app.Unknown, app.Applied} {
		var err error
		c.do(func(ctx context.Context) { err = db.Raw(app.Atomic()).Put(ctx, []byte("k"), []byte("v")) })
		require.Equal(t, want, app.OutcomeOf(err))
		require.Equal(t, 1, dumps)
	}
}
