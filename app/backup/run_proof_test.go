package backup

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// onRecordScan intercepts the backup's searches for write records.
func (w *world) onRecordScan(f func(*sim.Exchange)) (remove func()) {
	return w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
		if scan := x.Request.(*ports.RawScanRequest); scan.CF == "write" && bytes.HasPrefix(scan.Range.Start, []byte("r")) {
			f(x)
		}
	})
}

// inOneSegment runs a backup whose last segment has all that write does, and returns that segment's start.
func (w *world) inOneSegment(write func()) ports.Timestamp {
	w.opts.Every = time.Hour
	s := w.start()
	w.await(time.Minute, "segment", func(p Progress) bool { return p.Segments > 0 })
	start := w.progress().Position
	write()
	w.NoErr(s.stop())
	require.EqualValues(w, 2, w.progress().Segments)
	return start
}

func TestSegmentIsExactIfNoKeyBeginsWithR(t *testing.T) {
	simulate(t, sim.Config{Splits: [][]byte{[]byte("r5")}}, func(w *world) {
		for _, value := range []string{"1", "2"} { // the second run resumes the backup
			s := w.start()
			w.catchUp()
			at := w.write(data{"q\xff\xff\xff\xff\xff\xff\xff\xff": value, "s": value})
			w.NoErr(s.stop())
			require.Equal(w, at, w.requireExact(at))
			require.Equal(w, at-1, w.requireExact(at-1))
		}
	})
}

func TestKeyThatComesAndGoesMakesItsSegmentInexact(t *testing.T) {
	for _, key := range []string{"r", "r" + strings.Repeat("\xff", 20)} {
		simulate(t, sim.Config{Splits: [][]byte{[]byte("r5")}}, func(w *world) {
			var at ports.Timestamp
			start := w.inOneSegment(func() {
				at = w.write(data{"a": "1", key: "1"})
				w.write(data{key: deleted})
			})
			require.Equal(w, start, w.requireExact(at))
		})
	}
}

func TestDeletionOfAllVersionsProvesNothing(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		before := data{"a": "1", "r": "1"}
		w.write(before)
		var at ports.Timestamp
		w.inOneSegment(func() {
			at = w.write(data{"a": "2", "r": "2"})
			_, err := w.db.Admin().IgnoringBackups().DeleteRange(w.Context(), app.PrefixRange([]byte("r")))
			w.NoErr(err)
		})
		w.requireError(at, ErrInexact)
		w.requireExport(ExportOptions{At: at, AcceptEarlier: true}, before)
	})
}

func TestSegmentsBecomeExactOnceTheKeysAreGone(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.write(data{"r": "1"})
		w.write(data{"r": deleted})
		s := w.start()
		w.catchUp()
		_, err := w.db.Admin().IgnoringBackups().DeleteRange(w.Context(), app.PrefixRange([]byte("r")))
		w.NoErr(err)
		w.catchUp()
		at := w.write(data{"a": "1"})
		w.NoErr(s.stop())
		require.Equal(w, at, w.requireExact(at))
	})
}

func TestProofInManyEmptyRegionsDoesNotHoldUpTheBackup(t *testing.T) {
	var splits [][]byte
	for i := range byte(32) {
		splits = append(splits, []byte{'r', i})
	}
	simulate(t, sim.Config{Splits: splits}, func(w *world) {
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) { x.Delay(time.Second) })
		s := w.start()
		w.await(time.Minute, "base", func(p Progress) bool { return p.Position != 0 })
		w.await(20*time.Second, "segment", func(p Progress) bool { return p.Segments > 0 })
		w.NoErr(s.stop())
	})
}

func TestCommittedLockMakesItsSegmentInexact(t *testing.T) {
	simulate(t, sim.Config{Splits: [][]byte{[]byte("r"), []byte("s")}}, func(w *world) {
		remove := w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			if string(x.Request.(*ports.CommitRequest).Keys[0]) == "r" {
				x.Delay(20 * time.Second)
			}
		})
		defer remove()
		var at ports.Timestamp
		start := w.inOneSegment(func() { at = w.write(data{"a": "1", "r": "1"}) })
		require.Equal(w, start, w.requireExact(at))
		w.requireExport(ExportOptions{}, data{"a": "1", "r": "1"})
	})
}

func TestFailedSearchForWriteRecordsProvesNothing(t *testing.T) {
	for name, fail := range map[string]func(*sim.Exchange){
		"rejected":  func(x *sim.Exchange) { x.Fail(ports.CauseRejected) },
		"malformed": func(x *sim.Exchange) { x.AnswerMalformed() },
		"slow":      func(x *sim.Exchange) { x.Delay(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(w *world) {
				w.onRecordScan(fail)
				var at ports.Timestamp
				start := w.inOneSegment(func() { at = w.write(data{"a": "1"}) })
				require.Equal(w, start, w.requireExact(at))
				require.NotContains(w, w.logged(), "level=WARN")
			})
		})
	}
}

func TestCollectedWriteRecordsProveNothing(t *testing.T) {
	simulate(t, sim.Config{NoGCStates: true}, func(w *world) {
		w.opts.Range, w.opts.Every = app.PrefixRange([]byte("r")), 10*time.Second
		s := w.start()
		w.catchUp()
		w.catchUp()
		at := w.write(data{"r": "1"})
		w.write(data{"r": deleted})
		w.collect(w.now())
		w.catchUp()
		w.NoErr(s.stop())
		w.requireError(at, ErrGap)
	})
}

func TestLargeCommitInAnUnboundedRangeIsNotProvenAway(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.watchBuffer = app.KeyRange{Start: []byte("s")}, 1<<10
		key := strings.Repeat("s", 2<<10)
		w.write(data{key: "1"})
		s := w.start()
		w.catchUp()
		w.write(data{key: deleted})
		w.catchUp()
		w.NoErr(s.stop())
		require.Contains(w, w.logged(), "exceeds the watch's buffer")
		w.requireExport(ExportOptions{}, data{})
	})
}
