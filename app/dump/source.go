package dump

import (
	"errors"
	"io"
)

// source is a sequence of pairs.
type source interface {
	// next returns the next pair, or io.EOF after the last one. The pair's slices are valid until the next call. A
	// defect of the input is a [*FormatError].
	next() (pair, error)
}

// sourceFunc is a source that calls a function.
type sourceFunc func() (pair, error)

func (f sourceFunc) next() (pair, error) { return f() }

// chain returns the pairs of its sources one source after the other.
type chain []source

func (c *chain) next() (pair, error) {
	for ; len(*c) > 0; *c = (*c)[1:] {
		if p, err := (*c)[0].next(); !errors.Is(err, io.EOF) {
			return p, err
		}
	}
	return pair{}, io.EOF
}

// drain reads src to its end. It passes each pair to fn, unless fn is nil.
func drain(src source, fn func(pair) error) error {
	for {
		p, err := src.next()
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
