package tableformat

import (
	"bytes"
	"maps"
	"sync/atomic"
)

// Parser parses the catalog and the description of one table, which most calls read and few change. It remembers the
// last valid value of each, and reuses its parse for equal bytes. The zero value is ready, and safe for concurrent use.
type Parser struct {
	catalog     lastParse[Catalog]
	description lastParse[Description]
}

// Catalog is [ParseCatalog]. The caller may modify the result.
func (p *Parser) Catalog(value []byte) (Catalog, bool) {
	c, ok := p.catalog.parse(value, ParseCatalog)
	c.Indexes = maps.Clone(c.Indexes)
	return c, ok
}

// Description is [ParseDescription]. The result is shared, so the caller must not modify its maps and slices.
func (p *Parser) Description(value []byte) (Description, bool) {
	return p.description.parse(value, ParseDescription)
}

// lastParse holds the last value that a parse function has accepted.
type lastParse[T any] struct{ last atomic.Pointer[parsed[T]] }

// parsed is a value with its parse. It is immutable.
type parsed[T any] struct {
	value  []byte
	result T
}

// parse returns the result of f, which must be the same function in each call.
func (p *lastParse[T]) parse(value []byte, f func([]byte) (T, bool)) (T, bool) {
	if last := p.last.Load(); last != nil && bytes.Equal(last.value, value) {
		return last.result, true
	}
	result, ok := f(value)
	if ok {
		p.last.Store(&parsed[T]{bytes.Clone(value), result})
	}
	return result, ok
}
