package tableformat

import (
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Each caller reuses the memory of its values, and modifies the catalogs that it gets.
func TestParserReturnsTheParseOfEachValue(t *testing.T) {
	const id = `"keys":{"t":{"kind":"id","fields":[{"name":"ID","type":"string"}]}}`
	values := []string{
		`{"indexes":{"a":{"state":"ready"}}}`, `{"indexes":{"b":{"state":"ready"}}}`, `{"indexes":{"a":{"state":"later"}}}`,
		`{"table":"t",` + id + `,"members":[{"name":"A","type":"custom","zero":1}]}`,
		`{"table":"t",` + id + `,"members":[{"name":"A","type":"custom","zero":2}]}`,
		`{"table":"u",` + id + `}`, "",
	}
	var p Parser
	var callers sync.WaitGroup
	for seed := range uint64(4) {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(seed, 0))
			var value []byte
			for range 200 {
				value = append(value[:0], values[random.IntN(len(values))]...)
				c, ok := p.Catalog(value)
				assert.Equal(t, resultOf(ParseCatalog(value)), resultOf(c, ok))
				clear(c.Indexes)
				assert.Equal(t, resultOf(ParseDescription(value)), resultOf(p.Description(value)))
			}
		})
	}
	callers.Wait()
}

func resultOf[T any](result T, ok bool) [2]any { return [2]any{result, ok} }
