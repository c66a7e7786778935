package backup

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// history has the key that a cluster has written at each timestamp. The value is that timestamp.
type history map[ports.Timestamp]string

func (h history) at(at ports.Timestamp) data {
	pairs := data{"a": "own"}
	for ts := range at + 1 {
		if h[ts] != "" {
			pairs[h[ts]] = fmt.Sprint(uint64(ts))
		}
	}
	return pairs
}

// record adds the segments from timestamp 1 to each of ends. They compare the key "r".
func (b *builder) record(files fstest.MapFS, h history, ends ...ports.Timestamp) (segments []entry) {
	s, compared := entry{segmentKind, 0, 1}, &comparison{app.PrefixRange([]byte("r")), DefaultEvery}
	for _, end := range ends {
		s.after, s.through = s.through, end
		var changes []app.Change
		for ts := s.after + 1; ts <= end; ts++ {
			if h[ts] != "" && h[ts] != "r" {
				changes = append(changes, app.Change{Key: []byte(h[ts]), Value: []byte(h.at(ts)[h[ts]]), CommitTS: ts})
			}
		}
		if value := h.at(end)["r"]; value != h.at(s.after)["r"] {
			changes = append(changes, app.Change{Key: []byte("r"), Value: []byte(value), CommitTS: end})
		}
		files[s.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", s, compared, changes))}
		segments = append(segments, s)
	}
	return segments
}

func countChanges(dir fs.FS, opts ChangesOptions) (n int, err error) {
	_, err = Changes(context.Background(), dir, opts, func(Change) error {
		n++
		return nil
	})
	return n, err
}

// Two runs record the same time, one at odd timestamps and one at even ones. The second may lack the later writes.
func TestReadersRefuseExactlyTheMomentsAtWhichHistoriesDisagree(t *testing.T) {
	var b builder
	rapid.Check(t, func(t *rapid.T) {
		const end = 13
		first, second, lostAfter := history{}, history{}, ports.Timestamp(rapid.IntRange(1, 2*end).Draw(t, "snapshot"))
		ends := [2][]ports.Timestamp{}
		files, _ := b.build("own", nil)
		for ts := ports.Timestamp(2); ts <= end+1; ts++ {
			first[ts] = rapid.SampledFrom([]string{"", "a", "b", "r"}).Draw(t, "key")
			if ts <= lostAfter || first[ts] == "r" {
				second[ts] = first[ts]
			}
			event := rapid.IntRange(0, 3).Draw(t, "cut")
			if event > 1 || ts >= end {
				ends[ts%2] = append(ends[ts%2], ts)
			}
			if event == 3 {
				pairs := []history{second, first}[ts%2].at(ts)
				files[baseAt(ts).name()] = &fstest.MapFile{Data: b.zip(baseText("own", ts, pairs, false))}
			}
		}
		b.record(files, first, ends[1]...)
		later := rapid.SampledFrom(b.record(files, second, ends[0]...)).Draw(t, "ignored")
		at := ports.Timestamp(rapid.IntRange(1, end+1).Draw(t, "at"))
		got, ts, err := exportOrEarlier(files, ExportOptions{At: at, AcceptMismatch: true})
		if at <= end && !maps.Equal(first.at(at), second.at(at)) {
			require.ErrorIs(t, err, ErrDiverged)
		} else {
			require.NoError(t, err)
			require.Equal(t, second.at(ts), got)
		}
		got, ts, err = exportOrEarlier(files, ExportOptions{At: min(at, end), WithoutHistory: []string{later.name()}})
		require.NoError(t, err)
		require.Equal(t, first.at(ts), got)
		require.Equal(t, []Overlap{{2, end, !maps.Equal(first.at(end), second.at(end))}}, inspect(t, files).Overlaps)
	})
}

func TestMixedCopyHidesNoWrite(t *testing.T) {
	type ends = []ports.Timestamp
	for name, c := range map[string]struct {
		key    string
		second ends
		at     ports.Timestamp
	}{
		"one long catch-up":         {"b", ends{50}, 25},
		"a catch-up in steps":       {"b", ends{8, 18, 28, 38, 50}, 25},
		"only compared keys":        {"r", ends{8, 18, 28, 38, 50}, 25},
		"short compared segments":   {"r", ends{8, 18, 22, 26, 28, 38, 50}, 25},
		"histories that meet again": {"b", ends{40, 50}, 45},
	} {
		t.Run(name, func(t *testing.T) {
			var b builder
			files, _ := b.build("own", nil)
			lost := history{15: c.key, 29: c.key}
			b.record(files, lost, 10, 20, 30, 40)
			second := b.record(files, nil, c.second...)
			_, _, err := exportOrEarlier(files, ExportOptions{At: c.at})
			require.ErrorIs(t, err, ErrDiverged)
			named := slices.DeleteFunc(regexp.MustCompile(`changes-\S+`).FindAllString(err.Error(), -1), func(s string) bool {
				e, _ := parseName(s)
				return !slices.Contains(second, e)
			})
			got, ts, err := exportOrEarlier(files, ExportOptions{At: c.at, WithoutHistory: named})
			require.NoError(t, err)
			require.Equal(t, lost.at(ts), got)
			require.Contains(t, got, c.key)
			_, _, err = exportOrEarlier(files, ExportOptions{At: c.at, Range: app.SingleKey([]byte("a"))})
			require.NoError(t, err, "the histories agree on this key")
			require.True(t, inspect(t, files).Overlaps[0].Diverged)

			n, err := countChanges(files, ChangesOptions{})
			require.ErrorIs(t, err, ErrDiverged)
			require.Zero(t, n)
			n, err = countChanges(files, ChangesOptions{WithoutHistory: named})
			require.NoError(t, err)
			require.Equal(t, 2, n)
			_, err = countChanges(files, ChangesOptions{Until: 10})
			require.NoError(t, err)
		})
	}
}

func TestExactSegmentContradictsAComparedOne(t *testing.T) {
	var b builder
	files, _ := b.build("own", nil)
	b.record(files, history{15: "b", 16: "b"}, 20)
	exact, last := entry{segmentKind, 1, 30}, app.Change{Key: []byte("b"), Value: []byte("16"), CommitTS: 16}
	files[exact.name()] = &fstest.MapFile{Data: b.zip(segmentText("own", exact, nil, []app.Change{last}))}
	_, err := countChanges(files, ChangesOptions{})
	require.ErrorIs(t, err, ErrDiverged)
}

func TestBrokenHistoryStillContradictsTheOther(t *testing.T) {
	for _, second := range []history{nil, {15: "b"}} {
		for _, isMissing := range []bool{false, true} {
			var b builder
			files, _ := b.build("own", nil)
			broken := b.record(files, history{15: "b"}, 10, 20, 30)[0].name()
			b.record(files, second, 22, 50)
			files[baseAt(22).name()] = &fstest.MapFile{Data: b.zip(baseText("own", 22, second.at(22), false))}
			files[broken].Data = nil
			if isMissing {
				delete(files, broken)
			}
			_, _, err := exportOrEarlier(files, ExportOptions{At: 25})
			if second == nil {
				require.ErrorIs(t, err, ErrDiverged)
			} else {
				require.NoError(t, err)
			}
		}
	}
}
