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
		status := w.status()
		require.Greater(w, status.Segments, len(moments))
		require.Len(w, status.Inexact, 1, "adjacent segments form one span")
		require.Less(w, status.Inexact[0].After, moments[0])
		require.Equal(w, status.Position, status.Inexact[0].Before)
	})
}

func TestStatusJoinsOnlyAdjacentSegmentsOfTheSameKeys(t *testing.T) {
	var b builder
	files, _ := b.build("own", nil)
	some, all := &comparison{app.PrefixRange([]byte("r")), DefaultEvery}, &comparison{}
	for i, compared := range []*comparison{some, some, nil, some, all, all} {
		segment := entry{segmentKind, ports.Timestamp(10*i + 1), ports.Timestamp(10*i + 11)}
		files[segment.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", segment, compared, nil))}
	}
	var spans []Span
	for _, s := range inspect(t, files).Inexact {
		spans = append(spans, s.Span)
	}
	require.Equal(t, []Span{{1, 21}, {31, 41}, {41, 61}}, spans)
}

func TestOneKeyThatBeginsWithRDoesNotHideACommit(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.write(data{"room/1": "v"})
		w.runOnce()
		at := w.write(data{"order/1": "v"})
		w.runOnce()
		w.requireError(at, ErrInexact)
		w.requireExport(ExportOptions{At: at, Range: app.PrefixRange([]byte("order/"))}, data{"order/1": "v"})
		w.requireExport(ExportOptions{}, data{"order/1": "v", "room/1": "v"})
	})
}

func TestExportThatWouldBeEarlierNeedsConsent(t *testing.T) {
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
		require.Empty(w, pairs)
		require.True(w, spans[0].After <= ts && ts < at)
		w.requireExport(ExportOptions{At: at, Range: watchedKeys}, data{"a": "1"})

		end := ports.TimestampAt(spans[0].Before.Time())
		w.requireExport(ExportOptions{At: end, WholeMillisecond: true}, data{"a": "1", "r": "1"})
	})
}

func TestInexactSegmentOfAnEarlyReleaseCoversAllKeys(t *testing.T) {
	var b builder
	files, _ := b.build("own", nil)
	segment := entry{segmentKind, 1, shift(1, time.Hour)}
	files[segment.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", segment, &comparison{}, nil))}
	_, at, err := export(files, ExportOptions{At: 2, Range: watchedKeys, AcceptEarlier: true})
	require.NoError(t, err)
	require.EqualValues(t, 1, at)
	_, _, err = export(files, ExportOptions{At: 2, Range: watchedKeys})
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
