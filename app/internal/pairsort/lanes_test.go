package pairsort

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// fillLanes adds pairs to random lanes, the last of which stays empty. It returns the last pair of each key.
func fillLanes(t *testing.T) (Lanes, map[string]Pair) {
	var lanes Lanes
	for range 4 {
		lanes = append(lanes, &Sorter{Dir: t.TempDir(), RunSize: laneBlockSize})
	}
	t.Cleanup(lanes.Close)
	random, last := rand.New(rand.NewPCG(1, 2)), map[string]Pair{}
	for line := range 6000 {
		p := Pair{Key: fmt.Append(nil, random.IntN(3000)), Line: line, Expires: Gone * int64(line%2)}
		p.Value = []byte(strings.Repeat(fmt.Sprint(line), random.IntN(300)))
		require.NoError(t, lanes[random.IntN(3)].Add(p))
		last[string(p.Key)] = p
	}
	return lanes, last
}

func TestLastLineWinsInAnyLane(t *testing.T) {
	lanes, last := fillLanes(t)
	err := lanes.Merge(func(m *Merger) error {
		for _, key := range slices.Sorted(maps.Keys(last)) {
			p, err := m.Next()
			require.NoError(t, err)
			require.Equal(t, last[key], p)
		}
		_, err := m.Next()
		return err
	})
	require.ErrorIs(t, err, io.EOF)
}

func TestMergeEndsItsGoroutinesAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // it fails if a goroutine stays blocked
		lanes, _ := fillLanes(t)
		require.ErrorIs(t, lanes.Merge(func(*Merger) error { return io.ErrShortWrite }), io.ErrShortWrite)

		for _, size := range []int64{lanes[1].ends[len(lanes[1].ends)-1] - 1, 1} {
			lanes[1].ends = append(slices.DeleteFunc(lanes[1].ends, func(end int64) bool { return end > size }), size)
			require.ErrorContains(t, lanes.Merge(func(m *Merger) (err error) {
				for err == nil {
					_, err = m.Next()
				}
				return err
			}), "truncated")
		}
	})
}
