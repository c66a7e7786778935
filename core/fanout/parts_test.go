package fanout

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// partsModel drives a Parts while its regions split and merge. It counts how often each key was processed.
type partsModel struct {
	Parts
	t      *rapid.T
	bounds map[int]bool
	done   counts
	shares map[int]ports.KeyRange // the current share of each worker that has one
}

// counts has a number for each of the keys a, b, c …
type counts [24]int

func keyAt(i int) []byte { return []byte{byte('a' + i)} }

func (c *counts) add(ranges ...ports.KeyRange) {
	for _, r := range ranges {
		for i := range c {
			if r.Contains(keyAt(i)) {
				c[i]++
			}
		}
	}
}

func (d *partsModel) regionOf(key []byte) (r ports.KeyRange) {
	for i := range d.done {
		if d.bounds[i] && string(keyAt(i)) <= string(key) {
			r.Start = keyAt(i)
		} else if d.bounds[i] {
			r.End = keyAt(i)
			break
		}
	}
	return r
}

// move takes one random action for worker i: locate a region, skip a key, finish the share, or drop the part.
func (d *partsModel) move(i int) {
	share, entered := d.shares[i]
	switch {
	case rapid.IntRange(0, 19).Draw(d.t, "drop") == 0:
		var before, after counts
		before.add(d.Rest()...)
		d.Drop(i)
		after.add(d.Rest()...)
		for i := range before {
			d.done[i] += before[i] - after[i]
		}
		delete(d.shares, i)
	case !entered:
		d.shares[i] = d.Enter(&sm.Env{}, i, d.regionOf(d.From(i)))
		require.Equal(d.t, d.From(i), d.shares[i].Start)
	case rapid.Bool().Draw(d.t, "skip") && share.Contains([]byte{share.Start[0] + 1}):
		next := []byte{share.Start[0] + 1}
		d.done.add(ports.KeyRange{Start: share.Start, End: next})
		d.Skip(i, next)
		d.shares[i] = ports.KeyRange{Start: next, End: share.End}
	default:
		d.done.add(share)
		delete(d.shares, i)
		require.Equal(d.t, d.Leave(i), d.Busy(i))
	}
}

// Every key is processed or dropped exactly once.
func TestPartsCoverTheRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &partsModel{t: t, bounds: map[int]bool{}, shares: map[int]ports.KeyRange{}}
		first := rapid.IntRange(0, len(d.done)-1).Draw(t, "first")
		whole := ports.KeyRange{Start: keyAt(first)}
		if end := rapid.IntRange(first, len(d.done)).Draw(t, "end"); end < len(d.done) {
			whole.End = keyAt(end)
		}
		var all counts
		if !whole.Empty() {
			all.add(whole)
		}
		workers := rapid.IntRange(1, 4).Draw(t, "workers")
		for d.Start(whole); !d.Idle() || d.More(); {
			d.bounds[rapid.IntRange(1, len(d.done)-1).Draw(t, "bound")] = rapid.Bool().Draw(t, "split")
			d.Next(workers)
			var busy []int
			for i := range workers {
				if d.Busy(i) {
					busy = append(busy, i)
				}
			}
			d.move(rapid.SampledFrom(busy).Draw(t, "worker"))
			clone := &Parts{}
			d.CloneInto(clone)
			require.Equal(t, coretest.Fingerprint(&d.Parts), coretest.Fingerprint(clone))
			sum := d.done
			sum.add(d.Rest()...)
			require.Equal(t, all, sum, "each key is done or left")
		}
		require.Empty(t, d.Rest())
		require.Equal(t, all, d.done)
	})
}
