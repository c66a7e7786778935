package connect

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
)

func TestWaitForPDIsLimited(t *testing.T) {
	const s = time.Second
	down := &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.Aborted}
	misuse := &tikvx.Error{Code: tikvx.ErrMisuse, Outcome: tikvx.Aborted}
	for name, c := range map[string]struct {
		err                          error
		attempt, wait, timeout, want time.Duration
	}{
		"refused":       {err: down, attempt: s, timeout: time.Hour, want: 100 * s},
		"no response":   {err: down, attempt: 40 * s, timeout: time.Hour, want: 120 * s},
		"shorter wait":  {err: down, wait: 3 * s, timeout: time.Hour, want: 3 * s},
		"deadline":      {err: down, timeout: 5 * s / 2, want: 5 * s / 2},
		"wrong setting": {err: misuse, timeout: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			_, err := awaitPD(ctx, c.wait, func() (*tikvx.Client, error) {
				time.Sleep(c.attempt)
				return nil, c.err
			})
			require.Same(t, c.err, err, name)
			require.Equal(t, c.want, time.Since(began), name)
		})
	}
}
