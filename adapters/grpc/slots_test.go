package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// The model is a map from each issued request ID to its call.
func TestSlotsMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s slots
		inUse, released := map[uint64]*call{}, []uint64{}
		ids := []uint64{}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				c := &call{}
				id := s.put(c)
				require.NotZero(t, id)
				require.NotContains(t, inUse, id)
				require.NotContains(t, released, id, "an id is never used twice")
				if len(ids) == 0 {
					require.EqualValues(t, 1, id, "ids begin with 1")
				}
				inUse[id] = c
				ids = append(ids, id)
				require.Same(t, c, s.peek(id))
			},
			"take": func(t *rapid.T) {
				if len(ids) == 0 {
					return
				}
				id := rapid.SampledFrom(ids).Draw(t, "id")
				require.Equal(t, inUse[id], s.take(id))
				if inUse[id] != nil {
					released = append(released, id)
				}
				delete(inUse, id)
			},
			"take a random id": func(t *rapid.T) {
				id := rapid.Uint64().Draw(t, "id")
				if inUse[id] == nil {
					require.Nil(t, s.take(id))
				}
			},
			"take some": func(t *rapid.T) {
				want := rapid.Bool().Draw(t, "all")
				n := 0
				s.takeIf(func(*call) bool { return want }, func(c *call) { n++ })
				if want {
					require.Equal(t, len(inUse), n)
					for id := range inUse {
						released = append(released, id)
					}
					clear(inUse)
				}
			},
			"": func(t *rapid.T) { require.Equal(t, len(inUse), s.used) },
		})
	})
}

func TestSlotsAreBounded(t *testing.T) {
	s := slots{list: make([]slot, maxSlots)}
	require.Zero(t, s.put(&call{}))
}
