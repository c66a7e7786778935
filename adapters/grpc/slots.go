package grpc

// slots holds the calls in flight on one stream, indexed by request ID. An ID combines a slot number with the slot's
// use count, so a late response cannot match the next call in the same slot.
type slots struct {
	list []slot
	free []uint32
	used int
}

type slot struct {
	call *call
	// uses counts the calls that have been removed from the slot.
	uses uint64
}

// indexBits is the number of low bits of a request ID that hold the slot number, starting at 1. The remaining bits hold
// the slot's use count.
const indexBits = 22

// maxSlots limits the calls in flight on one stream. It allows 140 million a second at a round trip of 30 ms.
const maxSlots = 1<<indexBits - 1

// full reports whether every slot is in use.
func (s *slots) full() bool { return s.used == maxSlots }

// put stores a call and returns its id, 0 if every slot is in use.
func (s *slots) put(c *call) uint64 {
	var i uint32
	switch {
	case len(s.free) > 0:
		i = s.free[len(s.free)-1]
		s.free = s.free[:len(s.free)-1]
	case len(s.list) < maxSlots:
		i = uint32(len(s.list))
		s.list = append(s.list, slot{})
	default:
		return 0
	}
	s.list[i].call = c
	s.used++
	return s.list[i].uses<<indexBits | uint64(i+1)
}

// take removes the call with an id and returns it, nil if the id is not in use.
func (s *slots) take(id uint64) *call {
	i := id&(1<<indexBits-1) - 1
	if i >= uint64(len(s.list)) {
		return nil
	}
	at := &s.list[i]
	c := at.call
	if c == nil || at.uses != id>>indexBits {
		return nil
	}
	at.call, at.uses = nil, at.uses+1
	s.free = append(s.free, uint32(i))
	s.used--
	return c
}

// peek returns the call with an id that is in use.
func (s *slots) peek(id uint64) *call { return s.list[id&(1<<indexBits-1)-1].call }

// each calls f with every call.
func (s *slots) each(f func(*call)) {
	for i := range s.list {
		if c := s.list[i].call; c != nil {
			f(c)
		}
	}
}

// takeIf removes the calls that satisfy a condition, and passes each to f.
func (s *slots) takeIf(want func(*call) bool, f func(*call)) {
	for i := range s.list {
		if c := s.list[i].call; c != nil && want(c) {
			f(s.take(s.list[i].uses<<indexBits | uint64(i+1)))
		}
	}
}
