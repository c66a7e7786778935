package simtest

import (
	"cmp"
	"math"
	"slices"
)

// noRank is the rank of a stray goroutine that the application has started. It follows all others.
const noRank = math.MaxUint64

// inOrder implements [drive.Host].InOrder. The rank of f's goroutine is fixed now, and replaces its ID in orderStrays.
func (s *scheduler) inOrder(f func()) func() {
	rank := s.lastRank.Add(1)
	return func() {
		id := goroutineID()
		s.mu.Lock()
		s.ranks[id] = rank
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.ranks, id)
		}()
		f()
	}
}

// orderStrays assigns an order to new stray goroutines, which World.Go did not start. It uses their start order,
// because their arrival order depends on the Go scheduler. The client's own goroutines have a rank that gives this
// order. For the application's, it is inferred from the IDs.
func (s *scheduler) orderStrays(arrived []*actor) {
	var fresh []*actor
	for _, a := range arrived {
		if a.order == noOrder {
			fresh = append(fresh, a)
		}
	}
	slices.SortFunc(fresh, func(a, b *actor) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.goroutine, b.goroutine))
	})
	if i := slices.IndexFunc(fresh, func(a *actor) bool { return a.rank == noRank }); i >= 0 {
		s.unordered = s.unordered || !startedInOrder(fresh[i:])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range fresh {
		name := "goroutine"
		if a.process.isStart() {
			name = a.process.start.Name() + "/" + name
		}
		a.order, a.lane = s.nextOrder, s.newLane(name)
		s.nextOrder++
	}
}

// idBlockSize is how many goroutine IDs a processor of the Go runtime reserves at once.
const idBlockSize = 16

// startedInOrder reports whether the order of the actors' goroutine IDs is certain to be their start order. The runtime
// allocates IDs from one block per processor. If the starting goroutine is preempted, for example by a garbage
// collection, and resumes on another processor, later goroutines can get lower IDs. The overlay prevents that.
func startedInOrder(actors []*actor) bool {
	if hasOverlay {
		return true
	}
	for i := 1; i < len(actors); i++ {
		last, next := actors[i-1].goroutine-1, actors[i].goroutine-1
		if last/idBlockSize != next/idBlockSize && (last%idBlockSize != idBlockSize-1 || next%idBlockSize != 0) {
			return false
		}
	}
	return true
}
