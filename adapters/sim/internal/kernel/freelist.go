package kernel

// Spare is a free list for short-lived objects that a run allocates in large numbers.
type Spare[T any] []*T

// Take returns an object from the free list without resetting it, or a new object if the list is empty.
func (s *Spare[T]) Take() *T {
	last := len(*s) - 1
	if last < 0 {
		return new(T)
	}
	t := (*s)[last]
	*s = (*s)[:last]
	return t
}

// Give returns an object to the free list.
func (s *Spare[T]) Give(t *T) { *s = append(*s, t) }
