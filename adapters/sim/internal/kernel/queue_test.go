package kernel

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// numberedEvent is an event that carries its insertion order.
type numberedEvent uint64

func (numberedEvent) Happen() {}

// The queue is compared with a plain list: the earliest event comes first, and ties keep their insertion order.
func TestEventQueueMatchesList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var a eventQueue
		var list []queuedEvent
		now, added := ports.Instant(1e6), uint64(0)
		at := rapid.OneOf(rapid.Int64Range(-1000, 1000), rapid.Int64Range(0, 3e6), rapid.Int64Range(0, 2e9),
			rapid.Just(int64(ports.Never)))
		add := func(when ports.Instant) {
			added++
			a.add(when, numberedEvent(added))
			list = append(list, queuedEvent{at: when, order: added, event: numberedEvent(added)})
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) { add(now.Add(time.Duration(at.Draw(t, "at")))) },
			// Events with the same time can be in both the heap and the wheel.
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

// An event in the heap runs before an event with the same time that was later added to the wheel.
func TestEventQueueKeepsInsertionOrderOfTies(t *testing.T) {
	var a eventQueue
	far := ports.Instant(time.Second)
	a.add(far, numberedEvent(1))
	a.add(far-1, numberedEvent(0))
	for i := range numberedEvent(3) {
		e, _ := a.pop(far)
		require.Equal(t, i, e)
		a.add(far, i+2)
	}
}

// Many events with the same time overflow into the heap instead of making a bucket long. They keep their order when the
// bucket has room again.
func TestEventQueueOverflowsFullBucketInOrder(t *testing.T) {
	const count = 1000
	var a eventQueue
	for i := range numberedEvent(count) {
		a.add(1, i)
	}
	require.Len(t, a.heap, count-maxWalk)
	for i := range numberedEvent(3 * count) {
		e, _ := a.pop(1)
		require.Equal(t, i, e)
		a.add(1, count+i)
	}
}

// BenchmarkEventQueue replaces each popped event with a message, and adds a distant timer for every 16th.
func BenchmarkEventQueue(b *testing.B) {
	var a eventQueue
	now, e := ports.Instant(0), numberedEvent(0)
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
