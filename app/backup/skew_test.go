package backup

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// These tests cover a disk that is slow, a wrong clock, a lost base, a forgotten option, and imprecise times.

func TestCatchUpEndsOnADiskThatIsSlowerThanTheInterval(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.runOnce()
		w.skip(time.Minute)
		w.before = func(op, _ string) error {
			if op == "rename" {
				time.Sleep(w.opts.Every + time.Second)
			}
			return nil
		}
		s := w.start()
		time.Sleep(time.Minute)
		lag := w.now().Time().Sub(w.progress().Position.Time())
		w.NoErr(s.stop())
		require.Less(w, lag, 15*time.Second)
	})
}

func TestJumpOfPDsClockDeletesNothingFromAFolderWithoutNotes(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery, w.opts.Keep = watchedKeys, 4*time.Second, 7*day
		w.stepClocks(0, time.Until(w.now().Time()))
		s := w.start()
		early := w.awaitBase()
		w.awaitBase()
		w.awaitBase()
		w.NoErr(s.stop())
		for name := range w.disk.copy() {
			if name == settingsName || strings.HasPrefix(name, affixes[noteKind].prefix) {
				w.NoErr((&process{memDisk: w.disk}).remove(name))
			}
		}
		w.stepClocks(30*day, 0)
		s = w.start()
		w.awaitBase()
		w.awaitBase()
		w.requireExact(early)
		w.stepClocks(0, 30*day)
		w.awaitBase()
		w.awaitBase()
		w.NoErr(s.stop())
		w.requireError(early, ErrGap)
	})
}

func TestTimeOfAComparedSegmentsEndSelectsThatEnd(t *testing.T) {
	var b builder
	files, _ := b.build("own", nil)
	ends := []ports.Timestamp{1, shift(1, 30*time.Second) + 5, shift(1, time.Hour) + 5}
	for i := range ends[1:] {
		segment := entry{segmentKind, ends[i], ends[i+1]}
		files[segment.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", segment, &comparison{}, nil))}
	}
	_, _, refusal := export(files, ExportOptions{At: shift(1, 30*time.Minute)})
	require.ErrorIs(t, refusal, ErrInexact)
	named := regexp.MustCompile(`[\d-]+T[\d:.]+Z`).FindAllString(refusal.Error(), -1)
	require.Len(t, named, 2)
	for i, text := range named {
		at, err := time.Parse(time.RFC3339, text)
		require.NoError(t, err)
		for _, accept := range []bool{false, true} {
			opts := ExportOptions{At: ports.TimestampAt(at), WholeMillisecond: true, AcceptEarlier: accept}
			_, got, err := export(files, opts)
			require.NoError(t, err)
			require.Equal(t, ends[i+1], got)
		}
	}
	_, got, err := export(files, ExportOptions{At: ends[1] - 1, AcceptEarlier: true})
	require.NoError(t, err)
	require.Equal(t, ends[0], got, "a timestamp is never rounded up")
}

func TestLossOfTheOldestBaseIsAGapUntilItWouldHaveExpired(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, 4*time.Second
		s := w.start()
		first, second := w.awaitBase(), w.awaitBase()
		w.NoErr(s.stop())
		for name := range w.disk.copy() {
			if e, ok := parseName(name); ok && e.kind == baseKind && e.through <= first {
				w.NoErr((&process{memDisk: w.disk}).remove(name))
			}
		}
		w.runOnce()
		require.Equal(w, []Span{{w.first, second}}, w.status().Gaps)
		require.EqualValues(w, 1, w.progress().FolderGaps)

		f, err := openFolder(w.disk.copy())
		w.NoErr(err)
		require.Empty(w, f.gaps(f.intervals(), time.Millisecond), "an interrupted deletion is no gap")
		require.Empty(w, f.gaps(f.intervals(), 0))
	})
}

func TestOnlyAGivenMaxLagGivesUpWhatTheBarrierHolds(t *testing.T) {
	for maxLag, gaps := range map[time.Duration]int{0: 0, day: 1} {
		simulate(t, sim.Config{GCLife: 6 * time.Second}, func(w *world) {
			w.opts.Range, w.opts.MaxLag = watchedKeys, 7*day
			w.runOnce()
			w.skip(2 * day)
			w.write(data{"a": "1"})
			w.opts.MaxLag = maxLag
			s := w.newService()
			s.before = func(op, name string) error {
				if op == "create" && strings.HasPrefix(name, affixes[segmentKind].prefix) {
					return fs.ErrPermission
				}
				return nil
			}
			w.launch(s)
			time.Sleep(30 * time.Second)
			s.kill()
			w.NoErr(s.wait())
			w.runOnce()
			require.Len(w, w.status().Gaps, gaps)
		})
	}
}

// The barrier's TTL is a difference, which can be as small and as fractional as a bare number.
func TestBarrierMovesJustBeforeMaxLag(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		position, err := w.db.Timestamp(w.Context())
		w.NoErr(err)
		b := barrier{
			db: w.db, name: "late", maxLag: 10*time.Second + time.Microsecond, turn: make(chan struct{}, 1),
			checkFolder: func() error { return nil },
		}
		time.Sleep(10*time.Second - 50*time.Millisecond)
		w.NoErr(b.move(w.Context(), position))
	})
}
