package backup

import (
	"regexp"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// These tests are single cases of what TestBackupTellsTheTruthInMisbehavingSurroundings draws at random.

// runOnce starts the backup, and stops it when it has reached the present.
func (w *world) runOnce() {
	s := w.start()
	w.catchUp()
	w.NoErr(s.stop())
}

func (w *world) stepClocks(pd, local time.Duration) {
	w.clockOffset.Add(int64(local))
	w.Do(func(c *sim.World) { c.StepClock(pd) })
}

// skip lets time pass on both clocks at once.
func (w *world) skip(d time.Duration) { w.stepClocks(d, d) }

func TestCatchUpIsCutAtEachInterval(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Every = DefaultEvery
		w.runOnce()
		var moments []ports.Timestamp
		for _, value := range []string{"1", "2", "3"} {
			w.skip(2 * time.Minute)
			moments = append(moments, w.write(data{"a": value, "r": value}))
		}
		w.skip(2 * time.Minute)
		w.runOnce()
		for _, at := range moments {
			require.LessOrEqual(w, at.Time().Sub(w.requireExact(at).Time()), w.opts.Every)
		}
		require.Empty(w, w.status().Inexact)
	})
}

func TestExportThatWouldBeMuchEarlierNeedsConsent(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.runOnce()
		w.skip(time.Hour)
		at := w.write(data{"a": "1", "r": "1"})
		w.skip(time.Hour)
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) { x.Delay(w.opts.Every) })
		w.runOnce()

		w.requireError(at, ErrInexact)
		_, _, err := export(w.disk.copy(), ExportOptions{At: at})
		require.ErrorContains(w, err, "a range without them is exact")
		spans := w.status().Inexact
		require.Len(w, spans, 1)
		require.Equal(w, app.PrefixRange([]byte("r")), spans[0].Range)
		pairs, ts, err := export(w.disk.copy(), ExportOptions{At: at, AcceptEarlier: true})
		w.NoErr(err)
		require.Equal(w, []any{data{}, spans[0].After}, []any{pairs, ts})
		w.requireExport(ExportOptions{At: at, Range: watchedKeys}, data{"a": "1"})

		end := ports.TimestampAt(spans[0].Before.Time())
		w.requireExport(ExportOptions{At: end, WholeMillisecond: true}, data{"a": "1", "r": "1"})
	})
}

func TestInexactSegmentOfAnEarlyReleaseCoversAllKeysForAMinute(t *testing.T) {
	var b builder
	files, _ := b.build("own", nil)
	segment := entry{segmentKind, 1, shift(1, time.Hour)}
	files[segment.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", segment, &comparison{}, nil))}
	_, at, err := export(files, ExportOptions{At: shift(1, time.Minute), Range: watchedKeys})
	require.NoError(t, err)
	require.EqualValues(t, 1, at)
	_, _, err = export(files, ExportOptions{At: shift(1, time.Minute+time.Second), Range: watchedKeys})
	require.ErrorIs(t, err, ErrInexact)
	require.ErrorContains(t, err, "of all keys")
}

func TestTimeInTheErrorForAnEarlyMomentCanBeExported(t *testing.T) {
	files := contents(t, stored)
	for name := range files {
		if e, ok := parseName(name); ok && e.through < afterGap {
			delete(files, name)
		}
	}
	_, _, err := export(files, ExportOptions{At: firstBase})
	require.ErrorIs(t, err, ErrGap)
	start, err := time.Parse(time.RFC3339, regexp.MustCompile(`[\d-]+T[\d:.]+Z`).FindString(err.Error()))
	require.NoError(t, err)
	_, _, err = export(files, ExportOptions{At: ports.TimestampAt(start)})
	require.NoError(t, err)
}
