package dump

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// farCluster has three stores with round trips of 2, 30 and 60 ms, which lead its regions in turn, and PD at 30 ms. The
// rows of its scans are generated, because the simulator would keep gigabytes of stored rows in memory.
type farCluster struct {
	regions, regionSize, rowSize int
	// mostInFlight is the greatest number of concurrent scan requests so far, and largestPage the largest response.
	inFlight, mostInFlight, largestPage int
}

// Keys are the decimal numbers from firstKey on.
const firstKey, rowKeyLen = 1_000_000_000, 10

func (c *farCluster) run(t *testing.T, test func(*testing.T, *app.Client)) {
	synctest.Test(t, func(t *testing.T) {
		var cfg sim.Config
		for i := 1; i < c.regions; i++ {
			cfg.Splits = append(cfg.Splits, fmt.Append(nil, firstKey+i*(c.regionSize/c.rowSize)))
		}
		owner, wall, err := embed.Open(cfg)
		require.NoError(t, err)
		defer owner.Close(context.Background())
		db, err := embed.Client(wall, "far")
		require.NoError(t, err)
		defer db.Close(context.Background())
		wall.Do(func(w *sim.World) {
			for i, r := range w.Regions() {
				w.Transfer(r.ID, ports.StoreID(1+i%3))
			}
			w.DelayPD("far", 30*time.Millisecond)
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) { c.serve(w, x) })
		})
		time.Sleep(5 * time.Second) // PD learns the leaders
		test(t, db)
	})
}

func (c *farCluster) serve(w *sim.World, x *sim.Exchange) {
	roundTrip := []time.Duration{2, 30, 60}[x.To.Store-1] * time.Millisecond
	x.Delay(roundTrip)
	if scan, ok := x.Request.(*ports.ScanRequest); ok {
		c.inFlight++
		c.mostInFlight = max(c.mostInFlight, c.inFlight)
		w.After(w.Now().Add(roundTrip), func() { c.inFlight-- })
		x.OnReply(func(r ports.Reply) { r.(*ports.ScanReply).Pairs = c.page(scan) })
	}
}

func (c *farCluster) page(scan *ports.ScanRequest) []ports.Pair {
	start, isAfter := strings.CutSuffix(string(scan.Range.Start), "\x00")
	row, err := strconv.Atoi(start)
	if err != nil {
		row = firstKey
	} else if isAfter {
		row++
	}
	end, err := strconv.Atoi(string(scan.Range.End))
	if err != nil {
		end = firstKey + c.regions*(c.regionSize/c.rowSize)
	}
	pairs := make([]ports.Pair, min(int(scan.Limit), end-row))
	value := bytes.Repeat([]byte("v"), c.rowSize-rowKeyLen)
	for i := range pairs {
		pairs[i] = ports.Pair{Key: strconv.AppendInt(nil, int64(row+i), 10), Value: value}
	}
	c.largestPage = max(c.largestPage, len(pairs)*c.rowSize)
	return pairs
}

func TestLargeDumpIsNotBoundByRoundTrips(t *testing.T) {
	for _, row := range []struct {
		small farCluster
		// goal is in MB/s.
		goal float64
	}{
		{farCluster{regions: 15, regionSize: 5e6, rowSize: 1000}, 100},
		{farCluster{regions: 16, regionSize: 3e6, rowSize: 100}, 40},
	} {
		c := row.small
		if os.Getenv("TIKVX_FULL_SIZE") == "1" {
			c.regions, c.regionSize = 16, min(96e6, 240_000*c.rowSize) // the number of rows limits the test's time
		}
		c.run(t, func(t *testing.T, db *app.Client) {
			var began time.Time // after the requests that precede the first line, whose number is fixed
			report, err := Write(t.Context(), db, writerFunc(func([]byte) error {
				if began.IsZero() {
					began = time.Now()
				}
				return nil
			}), WriteOptions{Parallel: 16, TempDir: t.TempDir()})
			require.NoError(t, err)
			require.EqualValues(t, c.regions*c.regionSize, report.Bytes)
			rate := float64(report.Bytes) / 1e6 / time.Since(began).Seconds()
			t.Logf("%.1f MB/s for %+v", rate, c)
			require.Greater(t, rate, row.goal)
		})
		require.LessOrEqual(t, c.mostInFlight, 16)
	}
}

func TestDumpHasTheSameBytesWithAndWithoutTemporaryFiles(t *testing.T) {
	c := farCluster{regions: 3, regionSize: 6e6, rowSize: 100_000}
	c.run(t, func(t *testing.T, db *app.Client) {
		at, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		write := func(parallel int, dir string) ([]byte, time.Duration) {
			var out bytes.Buffer
			began := time.Now()
			_, err := Write(t.Context(), db, &out, WriteOptions{At: at, Gzip: true, Parallel: parallel, TempDir: dir})
			require.NoError(t, err)
			return out.Bytes(), time.Since(began)
		}
		dir := t.TempDir()
		want, _ := write(1, dir)
		spilled, fast := write(3, dir)
		inMemory, slow := write(3, filepath.Join(dir, "missing"))
		require.Equal(t, want, spilled)
		require.Equal(t, want, inMemory)
		require.Less(t, fast, slow)
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)
	})
	require.Equal(t, 1_000_000, c.largestPage)
}

func TestRestoreComparesRegionsConcurrently(t *testing.T) {
	c := farCluster{regions: 60, regionSize: 1000, rowSize: 100}
	c.run(t, func(t *testing.T, db *app.Client) {
		var text strings.Builder
		_, err := Write(t.Context(), db, &text, WriteOptions{Parallel: 1})
		require.NoError(t, err)
		report, err := Load(t.Context(), db, file(text.String()), LoadOptions{Replace: true, Parallel: 64})
		require.NoError(t, err)
		require.Zero(t, report.Plan)
	})
	require.Greater(t, c.mostInFlight, 8)
	require.LessOrEqual(t, c.mostInFlight, 16)
}
