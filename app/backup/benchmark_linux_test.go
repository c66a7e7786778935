package backup

import (
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// usage returns the CPU time of the process in microseconds, and its peak memory in MiB.
func usage(b *testing.B) (cpu, peak float64) {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e3, float64(u.Maxrss) / (1 << 10)
}

// writeFolder writes a base with random values of 100 bytes, and as many changes of random keys.
func writeFolder(b *testing.B, d disk, keys int) {
	random, id := rand.NewChaCha8([32]byte{}), identity{job: "job", keyspace: ports.NullKeyspace}
	pair := func(i int) *dumpfile.Pair {
		var value [50]byte
		_, _ = random.Read(value[:]) // it does not fail
		return &dumpfile.Pair{Key: fmt.Appendf(nil, "key/%012d", i), Value: hex.AppendEncode(nil, value[:])}
	}
	write := func(e entry, text func(io.Writer) error) {
		_, err := publish(d, e.name(), func(w io.Writer) error { return compress(w, text) })
		require.NoError(b, err)
	}
	_, err := publish(d, identityName, func(w io.Writer) error { _, err := w.Write(id.encode()); return err })
	require.NoError(b, err)
	write(baseAt(1), func(w io.Writer) error {
		w = &memberWriter{w: w, members: `,"job":"job"`}
		text, sum := dumpfile.AppendHeader(nil, &dumpfile.Header{Version: 1, Timestamp: 1}), dumpfile.NewChecksum()
		for i := range keys {
			_, _ = w.Write(text) // the last write returns the error
			p := pair(i)
			sum.Add(p)
			text = dumpfile.AppendRow(text[:0], p)
		}
		_, err := w.Write(dumpfile.AppendTrailer(text, sum, app.KeyRange{}))
		return err
	})
	for ts := ports.Timestamp(1); ts <= ports.Timestamp(keys/1000); ts++ {
		var changes []app.Change
		for range 1000 {
			p := pair(int(random.Uint64() % uint64(keys)))
			changes = append(changes, app.Change{Key: p.Key, Value: p.Value, CommitTS: ts + 1})
		}
		segment := entry{segmentKind, ts, ts + 1}
		write(segment, func(w io.Writer) error {
			_, err := w.Write(segmentText(id.job, segment, nil, changes))
			return err
		})
	}
}

// The peak memory is that of the process, so the smaller folder comes first.
func BenchmarkExport(b *testing.B) {
	for _, keys := range []int{200_000, 2_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			dir := b.TempDir()
			d := newOSDisk(dir)
			lock, err := d.lock()
			require.NoError(b, err)
			defer lock.Close()
			writeFolder(b, d, keys)
			before, _ := usage(b)
			for b.Loop() {
				report, err := Export(b.Context(), os.DirFS(dir), io.Discard, ExportOptions{})
				require.NoError(b, err)
				require.EqualValues(b, keys, report.Keys)
			}
			after, peak := usage(b)
			b.ReportMetric((after-before)/float64(b.N*keys), "CPU-µs/row")
			b.ReportMetric(peak, "peak-MiB")
		})
	}
}
