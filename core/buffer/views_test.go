package buffer

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Many goroutines read each view while the buffer overwrites its keys. Run with -race.
func TestViewsCanBeReadConcurrentlyWithWrites(t *testing.T) {
	const n = 200
	var b Buffer
	var readers sync.WaitGroup
	defer readers.Wait()
	for round := range 4 {
		value := fmt.Append(nil, round)
		for i := range n {
			require.Equal(t, Accepted, b.Put(fmt.Appendf(nil, "%03d", i), value))
		}
		view := b.View()
		for range 25 {
			readers.Go(func() {
				current := 0
				for c := view.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
					if string(c.Value()) == string(value) {
						current++
					}
				}
				assert.Equal(t, n, current)
			})
		}
	}
}

func TestResetDropsValuesAndMarks(t *testing.T) {
	var b Buffer
	require.Equal(t, Accepted, b.Insert(key("k"), key("old")))
	require.Equal(t, Accepted, b.Mark(key("k"), 3, 0))
	b.Reset(&Limits{})
	_, found := b.Entry(key("k"))
	require.False(t, found)
	require.Equal(t, Accepted, b.Put(key("k"), key("new")))
	e, _ := b.Entry(key("k"))
	require.Zero(t, e.Marks)
	require.False(t, b.Inserted(key("k")))
}
