package buffer

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tikvx/tikvx/ports"
)

// The benchmarks mirror those of client-go's memory buffer (16-byte keys, 128-byte values), so that the results are
// comparable with those of tests/peer.
const (
	benchKey   = 16
	benchValue = 128
)

func sequential(n int) [][]byte {
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = make([]byte, benchKey)
		binary.BigEndian.PutUint32(keys[i], uint32(i))
	}
	return keys
}

func scattered(n int) [][]byte {
	rnd := rand.New(rand.NewPCG(1, 2))
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = make([]byte, benchKey)
		binary.LittleEndian.PutUint32(keys[i], rnd.Uint32())
	}
	return keys
}

// tableRows returns row keys like those of a SQL layer, with a long common prefix.
func tableRows(n int) [][]byte {
	rnd := rand.New(rand.NewPCG(3, 4))
	keys := make([][]byte, n)
	for i := range keys {
		k := append([]byte("t\x80\x00\x00\x00\x00\x00\x00\x2a_r"), make([]byte, 8)...)
		binary.BigEndian.PutUint64(k[len(k)-8:], uint64(rnd.Uint32N(1<<24)))
		keys[i] = k
	}
	return keys
}

// longKeys returns keys of 1 KiB that differ only at their ends.
func longKeys(n int) [][]byte {
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = binary.BigEndian.AppendUint32(make([]byte, 1020, 1024), uint32(i))
	}
	return keys
}

func newFilledBuffer(keys [][]byte) *Buffer {
	b := new(Buffer)
	value := make([]byte, benchValue)
	for _, k := range keys {
		b.Put(k, value)
	}
	return b
}

var shapes = []struct {
	name string
	keys func(int) [][]byte
}{{"sequential", sequential}, {"scattered", scattered}, {"rows", tableRows}}

func BenchmarkPut(b *testing.B) {
	for _, shape := range shapes {
		b.Run(shape.name, func(b *testing.B) {
			keys := shape.keys(b.N)
			value := make([]byte, benchValue)
			buf := new(Buffer)
			b.ReportAllocs()
			b.ResetTimer()
			for _, k := range keys {
				buf.Put(k, value)
			}
		})
	}
}

func BenchmarkGet(b *testing.B) {
	for _, shape := range shapes {
		b.Run(shape.name, func(b *testing.B) {
			keys := shape.keys(b.N)
			buf := newFilledBuffer(keys)
			rand.New(rand.NewPCG(5, 6)).Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
			b.ReportAllocs()
			b.ResetTimer()
			for _, k := range keys {
				if _, state := buf.Get(k); state != Present {
					b.Fatal(state)
				}
			}
		})
	}
}

func BenchmarkIterate(b *testing.B) {
	const size = 100_000
	for _, shape := range shapes {
		b.Run(shape.name, func(b *testing.B) {
			view := newFilledBuffer(shape.keys(size)).View()
			b.ReportAllocs()
			b.ResetTimer()
			total := 0
			for range b.N {
				for c := view.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
					total += len(c.Key()) + len(c.Value())
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*view.Len()), "ns/entry")
		})
	}
}

// BenchmarkLongKeys overwrites and reads keys that are expensive to compare.
func BenchmarkLongKeys(b *testing.B) {
	keys, value := longKeys(10_000), make([]byte, benchValue)
	buf := newFilledBuffer(keys)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		k := keys[i%len(keys)]
		buf.Put(k, value)
		if _, state := buf.Get(k); state != Present {
			b.Fatal(state)
		}
	}
}

// BenchmarkSmall is the common case: a transaction of a few keys.
func BenchmarkSmall(b *testing.B) {
	keys := tableRows(4)
	value := make([]byte, benchValue)
	b.ReportAllocs()
	for range b.N {
		var buf Buffer
		for _, k := range keys {
			buf.Put(k, value)
		}
	}
}

// BenchmarkSavepoint takes a savepoint before every write, as a SQL layer does
// for every statement.
func BenchmarkSavepoint(b *testing.B) {
	keys := tableRows(b.N)
	value := make([]byte, benchValue)
	var buf Buffer
	b.ReportAllocs()
	b.ResetTimer()
	for _, k := range keys {
		buf.Savepoint()
		buf.Put(k, value)
	}
}

// BenchmarkGetInOrder reads in key order, so that the CPU caches are warm.
func BenchmarkGetInOrder(b *testing.B) {
	for _, shape := range shapes {
		b.Run(shape.name, func(b *testing.B) {
			keys := shape.keys(b.N)
			slices.SortFunc(keys, bytes.Compare)
			buf := newFilledBuffer(keys)
			b.ReportAllocs()
			b.ResetTimer()
			for _, k := range keys {
				if _, state := buf.Get(k); state != Present {
					b.Fatal("lost")
				}
			}
		})
	}
}
