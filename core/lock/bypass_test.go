package lock

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func bypassedAt(readTS ports.Timestamp, resolved, committed []ports.Timestamp) Bypass {
	return Bypass{readTS: readTS, resolved: resolved, committed: committed}
}

func listsAt(b *Bypass, readTS ports.Timestamp) [2][]ports.Timestamp {
	resolved, committed := b.At(readTS)
	return [...][]ports.Timestamp{resolved, committed}
}

func TestBypassHoldsForOneTimestamp(t *testing.T) {
	var empty *Bypass
	require.Nil(t, empty.With(new(Resolver).Bypassed()))
	require.Nil(t, empty.With(bypassedAt(ports.MaxTimestamp, []ports.Timestamp{1}, []ports.Timestamp{2})))

	first := empty.With(bypassedAt(100, []ports.Timestamp{1}, []ports.Timestamp{2}))
	require.Zero(t, listsAt(first, 99))
	require.Zero(t, listsAt(first, 101))
	require.Same(t, first, first.With(bypassedAt(100, []ports.Timestamp{1}, nil)))

	more := first.With(bypassedAt(100, []ports.Timestamp{3, 1}, nil))
	moved := first.With(bypassedAt(200, []ports.Timestamp{4}, nil))
	require.Equal(t, [2][]ports.Timestamp{{1, 3}, {2}}, listsAt(more, 100))
	require.Equal(t, [2][]ports.Timestamp{{4}, nil}, listsAt(moved, 200))
	require.Zero(t, listsAt(moved, 100))
	require.Equal(t, [2][]ports.Timestamp{{1}, {2}}, listsAt(first, 100), "concurrent reads still use it")
}

func TestBypassKeepsTheLatestTransactions(t *testing.T) {
	var b *Bypass
	var all []ports.Timestamp
	for startTS := range ports.Timestamp(3 * maxBypassed) {
		all = append(all, startTS+1)
		b = b.With(bypassedAt(1000, all[startTS:], all))
	}
	latest := all[2*maxBypassed:]
	require.Equal(t, [2][]ports.Timestamp{latest, latest}, listsAt(b, 1000))
}
