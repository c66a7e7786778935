package mvcc

// archive is where an engine keeps byte strings, many in one piece: they are never changed, and few are ever let go of.
// The pieces begin small, since exhaustive searches copy engines of a few keys.
type archive struct {
	piece []byte
	// Each new key takes an entry and room for its first record.
	entries supply[entry[columns]]
	writes  supply[Write]
}

// supply hands out zero values, which it allocates many at a time.
type supply[T any] struct {
	left []T
	size int
}

const largestSupply = 32

// one returns a list of one value, with no room for another.
func (s *supply[T]) one() []T {
	if len(s.left) == 0 {
		s.size = min(max(1, 2*s.size), largestSupply)
		s.left = make([]T, s.size)
	}
	first := s.left[:1:1]
	s.left = s.left[1:]
	return first
}

const largestPiece = 1 << 14

// keep copies b; nil stays nil.
func (a *archive) keep(b []byte) []byte {
	if b == nil {
		return nil
	}
	if len(b) > cap(a.piece)-len(a.piece) {
		a.piece = make([]byte, 0, max(len(b), min(2*cap(a.piece), largestPiece)))
	}
	start := len(a.piece)
	a.piece = append(a.piece, b...)
	return a.piece[start:len(a.piece):len(a.piece)]
}

func (a *archive) keepAll(list [][]byte) [][]byte {
	var kept [][]byte
	for _, b := range list {
		kept = append(kept, a.keep(b))
	}
	return kept
}
