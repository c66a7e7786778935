package drive

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Host.Enter is called before a caller accesses shared state: before it takes an operation from a pool, and before it
// reads the clock for a deadline.
func TestEnterComesFirst(t *testing.T) {
	entered := 0
	d, _ := startDriver(func(c *Config) { c.Host.Enter = func() { entered++ } })
	defer closeDriver(t, d)
	pool := fakePool(d)
	require.Zero(t, entered)
	op := pool.Op()
	require.Equal(t, 1, entered)
	op.Release()
	d.Deadline(context.Background(), time.Second)
	require.Equal(t, 2, entered)
	require.NoError(t, d.Sleep(context.Background(), time.Microsecond))
	require.Equal(t, 3, entered)
}
