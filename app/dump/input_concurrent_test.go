package dump

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

const (
	// memberStart begins the gzip members that a dump has.
	memberStart = "\x1f\x8b\x08\x00\x00\x00\x00\x00"
	// blockSize is the least size of the text that one goroutine parses.
	blockSize = 256 << 10
)

// readOutcome returns a hash of the pairs of r with their lines, and the error at their end.
func readOutcome(r io.Reader, opts LoadOptions, maxPair int) (string, error) {
	in, err := openInput(r, &opts, func(bool, bool) pairRules {
		return pairRules{limits: app.Limits{Key: 100, Value: maxPair}, emptyValues: true}
	})
	sum, count := crc32.NewIEEE(), 0
	if err == nil {
		err = dumpfile.Drain(in, func(p dumpfile.Pair) error {
			count++
			fmt.Fprintln(sum, p.Line, len(p.Key), len(p.Value), p.Expires)
			sum.Write(p.Key)
			sum.Write(p.Value)
			return nil
		})
	}
	return fmt.Sprintf("%d pairs, hash %x, error: %v", count, sum.Sum32(), err), err
}

// oddFile is a file of several blocks that is being built.
type oddFile struct {
	*rand.Rand
	opts    LoadOptions
	maxPair int
	// data is first the text, and then the compressed file. end is what a reader meets after it.
	data []byte
	end  io.Reader
	// line is the offset of the line to change. It is often the first or the last one of a block.
	line int
}

func newOddFile(seed int) *oddFile {
	f := &oddFile{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), maxPair: 8 << 20, end: bytes.NewReader(nil)}
	f.opts.Raw = true
	header := dumpfile.Header{Version: Version, Raw: true, Range: app.PrefixRange([]byte("k"))}
	text, sum := dumpfile.AppendHeader(nil, &header), dumpfile.NewChecksum()
	for i := 0; len(text) < 9*blockSize/2; i++ {
		p := dumpfile.Pair{Key: fmt.Appendf(nil, "k%07d", i), Expires: int64(f.IntN(2) * i)}
		p.Value = bytes.Repeat([]byte(f.oneOf("abc", "ü\"\n", "\xff")), f.IntN(200))
		if f.IntN(10_000) == 0 {
			p.Value = bytes.Repeat([]byte("v"), f.IntN(5<<20)>>f.IntN(5))
		}
		sum.Add(&p)
		text = dumpfile.AppendRow(text, &p)
	}
	f.data = dumpfile.AppendTrailer(text, sum, header.Range)
	for range 2 + f.IntN(2) {
		from := min(f.line+blockSize, len(text)-1)
		f.line = from + bytes.IndexByte(text[from:], '\n') + 1
	}
	f.line = f.lineAt([]int{f.line, f.line, f.line - 1, f.IntN(len(text))}[f.IntN(4)])
	return f
}

func (f *oddFile) oneOf(texts ...string) string { return texts[f.IntN(len(texts))] }

// lineAt returns the start of the line that contains an offset.
func (f *oddFile) lineAt(offset int) int {
	return bytes.LastIndexByte(f.data[:max(offset, 0)], '\n') + 1
}

func (f *oddFile) insert(text string) { f.data = slices.Insert(f.data, f.line, []byte(text)...) }

func (f *oddFile) insertRow(key string, valueSize int) {
	p := dumpfile.Pair{Key: []byte(key), Value: bytes.Repeat([]byte("v"), valueSize)}
	f.insert(string(dumpfile.AppendRow(nil, &p)))
}

// compress turns the text into gzip members of many sizes and kinds.
func (f *oddFile) compress() {
	var file bytes.Buffer
	levels := []int{gzip.NoCompression, gzip.NoCompression, gzip.BestSpeed} // mostly stored, so that the file is large
	writers := make([]*gzip.Writer, len(levels))
	for text := f.data; len(text) > 0; {
		size, kind := min(f.IntN(100<<10), len(text)), f.IntN(len(levels))
		if f.IntN(50) == 0 {
			size = len(text)
		}
		if writers[kind] == nil {
			writers[kind], _ = gzip.NewWriterLevel(nil, levels[kind]) // the level is valid
		}
		z := writers[kind]
		z.Reset(&file)
		switch f.IntN(12) {
		case 0:
			z.Name = "foreign"
		case 1:
			z.Extra = []byte(memberStart + memberStart)
		}
		_, _ = z.Write(text[:size]) // a buffer does not fail
		_ = z.Close()
		text = text[size:]
	}
	f.data = file.Bytes()
}

// oddity changes a file before or after its compression. isSound is set if the file stays valid.
type oddity struct {
	name          string
	isSound       bool
	before, after func(*oddFile)
}

var oddities = []oddity{
	{name: "none", isSound: true},
	{name: "blank", isSound: true, before: func(f *oddFile) { f.insert(f.oneOf("\n", "\r", "\r\n", " ", dumpfile.BOM)) }},
	{name: "CRLF", isSound: true, before: func(f *oddFile) {
		f.data = append(f.data[:f.line:f.line], bytes.ReplaceAll(f.data[f.line:], []byte("\n"), []byte("\r\n"))...)
	}},
	{name: "edited", isSound: true, before: func(f *oddFile) {
		f.opts.Edited = true
		f.insertRow("k0", 1)
	}},
	{name: "plain rows", isSound: true, before: func(f *oddFile) {
		f.insertRow("a", 1)
		f.data = f.data[bytes.IndexByte(f.data, '\n')+1 : f.lineAt(len(f.data)-1)]
	}},
	{name: "repeated row", before: func(f *oddFile) { f.insert(string(f.data[f.lineAt(f.line-1):f.line])) }},
	{name: "foreign key", before: func(f *oddFile) { f.insertRow(f.oneOf("k0", "l", "a"), 1) }},
	{name: "narrow range", before: func(f *oddFile) {
		end := fmt.Appendf(nil, `"to":"k%07d"`, bytes.Count(f.data[:f.line], []byte("\n")))
		f.data = bytes.Replace(f.data, []byte(`"to":"l"`), end, 1)
	}},
	{name: "too large", before: func(f *oddFile) {
		f.opts.Edited, f.maxPair = true, 70<<10
		f.insertRow("k", 80<<10)
	}},
	{name: "long key", before: func(f *oddFile) { f.insertRow(string(bytes.Repeat([]byte("k"), 70<<10)), 1) }},
	{name: "wrong byte", before: func(f *oddFile) {
		f.data[f.line+f.IntN(25)] = f.oneOf("\x00", "\xff", `"`, "x", "\n")[0]
	}},
	{name: "cut text", before: func(f *oddFile) { f.data = f.data[:f.line+f.IntN(2)*10] }},
	{name: "two dumps", before: func(f *oddFile) { f.data = slices.Concat(f.data, f.data[f.line:]) }},
	{name: "flipped bit", after: func(f *oddFile) { f.data[f.IntN(len(f.data))] ^= 1 << f.IntN(8) }},
	{name: "cut file", after: func(f *oddFile) { f.data = f.data[:f.IntN(len(f.data))] }},
	{name: "lost members", after: func(f *oddFile) {
		f.data = f.data[:max(bytes.LastIndex(f.data[:f.IntN(len(f.data))], []byte(memberStart)), 0)]
	}},
	{name: "garbage", after: func(f *oddFile) { f.data = append(f.data, "garbage and more"[:1+f.IntN(16)]...) }},
	{name: "read error", after: func(f *oddFile) {
		f.data, f.end = f.data[:f.IntN(len(f.data))], iotest.ErrReader(io.ErrClosedPipe)
	}},
}

// A file is read concurrently, and a pipe serially. Both must yield the same pairs, lines and errors.
func TestLargeFileIsReadLikeAPipe(t *testing.T) {
	count, stride := len(oddities), 1
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		count *= 20
	} else if testing.Short() {
		stride = 4
	}
	for seed := 0; seed < count; seed += stride {
		f, odd := newOddFile(seed), oddities[seed%len(oddities)]
		if odd.before != nil {
			odd.before(f)
		}
		if f.IntN(4) > 0 {
			f.compress()
		}
		if odd.after != nil {
			odd.after(f)
		}
		want, err := readOutcome(io.MultiReader(bytes.NewReader(f.data), f.end), f.opts, f.maxPair)
		require.True(t, err == nil || !odd.isSound, "seed %d, %s: %v", seed, odd.name, err)
		f.opts.workers = &dumpfile.Workers{Limit: f.IntN(4)}
		got, _ := readOutcome(io.MultiReader(bytes.NewReader(f.data), f.end), f.opts, f.maxPair)
		f.opts.workers.Wait()
		require.Equal(t, want, got, "seed %d, %s", seed, odd.name)
	}
}
