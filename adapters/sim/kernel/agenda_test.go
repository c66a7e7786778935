package kernel

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// numbered is an event that has the place in which it was added.
type numbered uint64

func (numbered) Happen() {}

// The agenda is held against a list: the earliest first, and of those the one that was added first.
func TestAgendaAgainstList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var a agenda
		var list []slot
		now, added := ports.Instant(1e6), uint64(0)
		at := rapid.OneOf(rapid.Int64Range(-1000, 1000), rapid.Int64Range(0, 3e6), rapid.Int64Range(0, 2e9),
			rapid.Just(int64(ports.Never)))
		add := func(when ports.Instant) {
			added++
			a.add(when, numbered(added))
			list = append(list, slot{at: when, order: added, event: numbered(added)})
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) { add(now.Add(time.Duration(at.Draw(t, "at")))) },
			// One instant can have events in the heap and on the wheel.
			"add to an instant": func(t *rapid.T) {
				if len(list) > 0 {
					add(rapid.SampledFrom(list).Draw(t, "slot").at)
				}
			},
			"add a crowd": func(t *rapid.T) {
				for _, d := range rapid.SliceOfN(rapid.Int64Range(0, 2), maxWalk, 2*maxWalk).Draw(t, "crowd") {
					add(now.Add(time.Duration(d)))
				}
			},
			"pop": func(t *rapid.T) {
				until := now.Add(time.Duration(at.Draw(t, "until")))
				first, next := -1, ports.Never
				for i := range list {
					if first < 0 || list[i].before(&list[first]) {
						first, next = i, list[i].at
					}
				}
				require.Equal(t, next, a.next())
				e, at := a.pop(until)
				if first < 0 || next > until {
					require.Nil(t, e)
					return
				}
				require.Equal(t, next, at)
				require.Equal(t, list[first].event, e)
				now, list = max(now, next), slices.Delete(list, first, first+1)
			},
			"": func(t *rapid.T) {
				var want, got []Event
				for _, s := range list {
					want = append(want, s.event)
				}
				a.each(func(e Event) { got = append(got, e) })
				require.ElementsMatch(t, want, got)
			},
		})
	})
}

// An event that was planned from afar comes before one that is added to its instant when that is near.
func TestAgendaKeepsOrderOfAnInstant(t *testing.T) {
	var a agenda
	far := ports.Instant(time.Second)
	a.add(far, numbered(1))
	a.add(far-1, numbered(0))
	for i := range numbered(3) {
		e, _ := a.pop(far)
		require.Equal(t, i, e)
		a.add(far, i+2)
	}
}

// Events of one instant do not make a list of the wheel long, which each of them would have to pass, and keep their
// order when the list has room again.
func TestAgendaWithCrowd(t *testing.T) {
	const crowd = 1000
	var a agenda
	for i := range numbered(crowd) {
		a.add(1, i)
	}
	require.Len(t, a.slots, crowd-maxWalk)
	for i := range numbered(3 * crowd) {
		e, _ := a.pop(1)
		require.Equal(t, i, e)
		a.add(1, crowd+i)
	}
}

// BenchmarkAgenda adds a message and a timer that is far away for each message that happens.
func BenchmarkAgenda(b *testing.B) {
	var a agenda
	now, e := ports.Instant(0), numbered(0)
	for range 64 {
		a.add(now, e)
	}
	b.ReportAllocs()
	for i := range b.N {
		_, now = a.pop(ports.Never)
		a.add(now.Add(time.Duration(i%16+1)*time.Microsecond*50), e)
		if i%16 == 0 {
			a.add(now.Add(3*time.Second), e)
		}
	}
}
