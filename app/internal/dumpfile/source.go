package dumpfile

import (
	"errors"
	"io"
)

// Source is a sequence of pairs.
type Source interface {
	// Next returns the next pair, or io.EOF after the last one. The pair's slices are valid until the next call. A
	// defect of the input is a [*LineError].
	Next() (Pair, error)
}

// SourceFunc is a source that calls a function.
type SourceFunc func() (Pair, error)

func (f SourceFunc) Next() (Pair, error) { return f() }

// Chain returns the pairs of its sources one source after the other.
type Chain []Source

func (c *Chain) Next() (Pair, error) {
	for ; len(*c) > 0; *c = (*c)[1:] {
		if p, err := (*c)[0].Next(); !errors.Is(err, io.EOF) {
			return p, err
		}
	}
	return Pair{}, io.EOF
}

// Drain reads src to its end. It passes each pair to fn, unless fn is nil.
func Drain(src Source, fn func(Pair) error) error {
	for {
		p, err := src.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && fn != nil {
			err = fn(p)
		}
		if err != nil {
			return err
		}
	}
}
