package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sort"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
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
		_, err := w.Write(dumpfile.AppendTrailer(text, sum))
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

// generatedRows is the network of a simulated cluster whose scans return generated rows of 116 bytes. Unlike stored
// rows, they add next to nothing to the CPU time and the memory of the process.
type generatedRows struct {
	*sim.WallClient
	count int
	// values is random text, much longer than gzip's window.
	values []byte
}

func appendKey(to []byte, i int) []byte {
	to = append(to, "key/000000000000"...)
	for n := len(to) - 1; i > 0; n, i = n-1, i/10 {
		to[n] += byte(i % 10)
	}
	return to
}

func (g generatedRows) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	scan, ok := req.(*ports.ScanRequest)
	if !ok {
		g.WallClient.Submit(to, hdr, req, deadline, tok, sink)
		return
	}
	reply, keys := &ports.ScanReply{Pairs: make([]ports.Pair, 0, scan.Limit)}, make([]byte, 16*scan.Limit)
	first := sort.Search(g.count, func(i int) bool { return bytes.Compare(appendKey(nil, i), scan.Range.Start) >= 0 })
	for i := first; i < g.count && len(keys) > 0; i, keys = i+1, keys[16:] {
		if key := appendKey(keys[:0], i); scan.Range.Contains(key) {
			reply.Pairs = append(reply.Pairs, ports.Pair{Key: key, Value: g.values[i*100%len(g.values):][:100]})
		}
	}
	sink.Post(ports.Event{Kind: ports.EventReply, Tok: tok, Now: g.Now(), Reply: reply})
}

func openGenerated(b *testing.B, keys int) *app.Client {
	cluster, err := sim.New(sim.Config{})
	require.NoError(b, err)
	wall, random := sim.NewWall(cluster), make([]byte, 1_000_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // it does not fail
	g := generatedRows{wall.Client("backup"), keys, hex.AppendEncode(nil, random)}
	db, err := app.New(app.Ports{Network: g, Oracle: g, Placement: g, Timers: g, Close: wall.Close})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, db.Close(context.Background())) })
	return db
}

// measureBase runs a backup until it has published a base. It returns the CPU time of that in microseconds, and the
// part of it during which the base had its own GC barrier.
func measureBase(b *testing.B, db *app.Client, dir string) (total, held float64) {
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	opts := Options{Range: app.PrefixRange([]byte("key/")), Every: time.Hour, DumpEvery: 1, Keep: time.Millisecond}
	opts.OnProgress = func(p Progress) {
		if p.Dumps > 0 {
			stop()
		}
	}
	ended, ticks := make(chan error), time.Tick(100*time.Millisecond)
	start, _ := usage(b)
	go func() { ended <- Run(ctx, db, dir, opts) }()
	for {
		select {
		case err := <-ended:
			require.NoError(b, err)
			return total, held
		case <-ticks:
		}
		state, err := db.Admin().GCState(b.Context())
		require.NoError(b, err)
		now, _ := usage(b)
		if len(state.Barriers) > 1 {
			held += now - start - total
		}
		total = now - start
	}
}

// BenchmarkBases measures a first base, a later one that also deletes an expired base, and the two steps of a restore
// that precede its writes. Run it with -benchtime 1x.
func BenchmarkBases(b *testing.B) {
	for _, keys := range []int{1_000_000, 10_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			db, dir := openGenerated(b, keys), b.TempDir()
			report := func(name string, cpu float64) { b.ReportMetric(cpu/float64(keys), name+"-CPU-µs/row") }
			// Retention verifies the first base before it deletes this file, which it does not read.
			expired := filepath.Join(dir, baseAt(1).name())
			for _, name := range []string{"first", "later"} {
				if name == "later" {
					require.NoError(b, os.WriteFile(expired, nil, 0o600))
				}
				total, held := measureBase(b, db, dir)
				report(name, total)
				report(name+"-barrier", held)
			}
			require.NoFileExists(b, expired)

			file, err := os.Create(filepath.Join(b.TempDir(), "export"))
			require.NoError(b, err)
			defer file.Close()
			start, _ := usage(b)
			written, err := ExportToFile(b.Context(), os.DirFS(dir), file, ExportOptions{Gzip: true})
			require.NoError(b, err)
			require.EqualValues(b, keys, written.Keys)
			exported, _ := usage(b)
			info, err := file.Stat()
			require.NoError(b, err)
			_, err = dump.Load(b.Context(), openGenerated(b, 0), io.NewSectionReader(file, 0, info.Size()),
				dump.LoadOptions{Replace: true, DryRun: true})
			require.NoError(b, err)
			planned, peak := usage(b)
			report("export", exported-start)
			report("dry-run", planned-exported)
			b.ReportMetric(float64(info.Size())/float64(keys), "file-B/row")
			b.ReportMetric(peak, "peak-MiB")
		})
	}
}
