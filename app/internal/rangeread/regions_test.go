package rangeread

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// The disk has some free space at first, and another amount once the first of three regions has been consumed.
func TestReadingAheadLeavesTheDiskToTheOutput(t *testing.T) {
	const perRegion, plenty = 20, 1 << 40
	value := bytes.Repeat([]byte("v"), QueueMemory/FirstPageKeys)
	test := func(w *simtest.World, db *app.Client) {
		var want []string
		for i := range 3 * perRegion {
			want = append(want, fmt.Sprintf("%d/%02d", i/perRegion, i))
			w.NoErr(db.Raw().Put(w.Context(), []byte(want[i]), value))
		}
		for name, c := range map[string]struct {
			first, later int64
			warnings     int
			rereads      bool
		}{
			"large disk": {first: plenty, later: plenty},
			"small disk": {first: 16 << 20, later: 0, warnings: 1},
			"fills up":   {first: plenty, later: minFree - 1, warnings: 1, rereads: true},
		} {
			var free, scanned atomic.Int64
			var log strings.Builder
			free.Store(c.first)
			regions := Regions{
				Client: db, Admin: db.Admin().Raw(), Readers: 3, TempDir: t.TempDir(),
				Logger:    slog.New(slog.NewTextHandler(&log, nil)),
				Retry:     func(_ context.Context, read func() error) error { return read() },
				freeSpace: func(string) (int64, bool) { return free.Load(), true },
				Scan: func(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error] {
					time.Sleep(time.Second) // virtual time
					return db.Raw().Scan(ctx, opts...)
				},
				Amend: func(_ context.Context, pairs []dumpfile.Pair) error {
					scanned.Add(int64(len(pairs)))
					return nil
				},
			}
			var got []string
			for pairs, err := range regions.Pages(w.Context()) {
				w.NoErr(err)
				for _, p := range pairs {
					got = append(got, string(p.Key))
					require.Equal(w, value, p.Value, name)
				}
				if len(pairs) == 0 {
					free.Store(c.later)
				}
			}
			require.Equal(w, want, got, name)
			require.Equal(w, c.rereads, int(scanned.Load()) > len(want), name)
			require.Equal(w, c.warnings, strings.Count(log.String(), "little free space"), name)
		}
	}
	require.Empty(t, simtest.Try(t, sim.Config{Splits: bytes.Fields([]byte("1 2"))}, 1, test).Failures)
}

// Whether a further reader starts must not be left to a select, or a simulated run would not repeat.
func TestNoReaderStartsAfterAFailure(t *testing.T) {
	test := func(w *simtest.World, db *app.Client) {
		var scans atomic.Int64
		regions := Regions{
			Client: db, Admin: db.Admin(), Readers: 3,
			Retry: func(_ context.Context, read func() error) error { return read() },
			Scan: func(context.Context, ...app.ScanOption) iter.Seq2[app.KV, error] {
				scans.Add(1)
				time.Sleep(time.Second) // virtual time
				return func(yield func(app.KV, error) bool) { yield(app.KV{}, app.ErrTooOld) }
			},
		}
		stream := regions.Stream(w.Context())
		_, err := stream.Next()
		stream.Close()
		require.ErrorIs(w, err, app.ErrTooOld)
		require.EqualValues(w, regions.Readers, scans.Load())
	}
	require.Empty(t, simtest.Try(t, sim.Config{Splits: bytes.Fields([]byte("1 2 3 4 5 6"))}, 1, test).Failures)
}

func TestWarningDoesNotWaitForABlockedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer db.Close(t.Context())
		unread, fullPipe := io.Pipe()
		defer time.AfterFunc(time.Minute, func() { _ = unread.Close() }).Stop()
		defer unread.Close()
		j := regionsJob{Client: db, Logger: slog.New(slog.NewTextHandler(fullPipe, nil))}
		j.ahead = newReadAhead("", 0)
		began := time.Now()
		j.warnOnce(t.Context(), ErrLowSpace)
		require.Less(t, time.Since(began), time.Second)
	})
}
