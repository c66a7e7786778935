package tempfile

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func create(t testing.TB) *File {
	f, err := Create(t.TempDir(), "test")
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestReadsReturnWhatWasWrittenAtAnyOffset(t *testing.T) {
	f, random := create(t), rand.New(rand.NewPCG(1, 2))
	text := make([]byte, 4*maxWrite)
	_, _ = rand.NewChaCha8([32]byte{}).Read(text)
	rest := bytes.NewBuffer(bytes.Clone(text))
	for _, size := range []int{1, 0, 15, 17, 2*maxWrite + 1, len(text)} {
		piece := rest.Next(size)
		n, err := f.Write(piece)
		require.NoError(t, err)
		require.Equal(t, text[f.Size()-int64(n):f.Size()], piece, "Write must not change its argument")
	}
	for range 100 {
		offset := random.IntN(len(text) - 100)
		got := make([]byte, random.IntN(100))
		_, err := f.ReadAt(got, int64(offset))
		require.NoError(t, err)
		require.Equal(t, text[offset:offset+len(got)], got)
	}
	got, err := io.ReadAll(f.Content())
	require.NoError(t, err)
	require.Equal(t, text, got)
}

// Zeros reach the disk as the key stream itself.
func TestNoKeyStreamIsUsedTwice(t *testing.T) {
	var zeros [16]byte
	isUsed := map[[16]byte]bool{zeros: true}
	for range 2 {
		f := create(t)
		for _, size := range []int{32, 32, 2 * maxWrite} {
			_, err := f.Write(make([]byte, size))
			require.NoError(t, err)
		}
		stored, err := io.ReadAll(f.file)
		require.NoError(t, err)
		require.Len(t, stored, int(f.Size()))
		for ; len(stored) > 0; stored = stored[16:] {
			require.False(t, isUsed[[16]byte(stored)])
			isUsed[[16]byte(stored)] = true
		}
	}
}

func TestFailedWriteKeepsItsPartOfTheKeyStream(t *testing.T) {
	f := create(t)
	require.NoError(t, f.Close())
	_, err := f.Write(make([]byte, 5))
	require.ErrorIs(t, err, os.ErrClosed)
	require.EqualValues(t, 5, f.Size())
}

func TestCloseLeavesNoFile(t *testing.T) {
	f := create(t)
	require.NoError(t, f.Close())
	require.NoFileExists(t, f.file.Name())
}

// BenchmarkWriteAndRead compares a File with a plain file.
func BenchmarkWriteAndRead(b *testing.B) {
	for _, name := range []string{"plain", "encrypted"} {
		b.Run(name, func(b *testing.B) {
			const size = 32 << 20
			b.SetBytes(size)
			block := make([]byte, maxWrite)
			for b.Loop() {
				f := create(b)
				var file interface {
					io.Writer
					io.ReaderAt
				} = f
				if name == "plain" {
					file = f.file
				}
				for range size / maxWrite {
					_, err := file.Write(block)
					require.NoError(b, err)
				}
				for offset := int64(0); offset < size; offset += maxWrite {
					_, err := file.ReadAt(block, offset)
					require.NoError(b, err)
				}
				require.NoError(b, f.Close())
			}
		})
	}
}
