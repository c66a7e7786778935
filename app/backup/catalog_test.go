package backup

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

const lastMoment = 14

// drawEntries returns any set of files, also with gaps and with segments that overlap.
func drawEntries(t *rapid.T) []entry {
	return rapid.SliceOfNDistinct(rapid.Custom(func(t *rapid.T) entry {
		after := ports.Timestamp(rapid.IntRange(1, lastMoment-3).Draw(t, "after"))
		switch n := ports.Timestamp(rapid.IntRange(0, 9).Draw(t, "kind")); {
		case n < 7:
			return entry{segmentKind, after, after + 1 + n%3}
		case n < 9:
			return baseAt(after)
		default:
			return markerAt(after)
		}
	}), 4, 24, rapid.ID).Draw(t, "files")
}

// reaches reports whether a base leads to a moment, by a search of all paths.
func reaches(files []entry, from, at ports.Timestamp) bool {
	return from == at || from < at && slices.ContainsFunc(files, func(e entry) bool {
		return e.kind == segmentKind && e.after == from && (at <= e.through || reaches(files, e.through, at))
	})
}

func TestChainsAndIntervalsAgreeWithASearch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		files := drawEntries(t)
		c := newCatalog(files)
		for at := ports.Timestamp(1); at <= lastMoment; at++ {
			var newest entry
			for _, base := range c.bases {
				if reaches(files, base.through, at) {
					newest = base
				}
			}
			chain := c.chain(at)
			isListed := slices.ContainsFunc(c.intervals(), func(i Interval) bool { return i.From <= at && at <= i.Through })
			require.Equal(t, newest.through != 0, isListed, "at %d", at)
			require.Equal(t, isListed, len(chain) > 0, "at %d", at)
			if isListed {
				require.Equal(t, newest, chain[0])
				require.True(t, reaches(chain, newest.through, at))
			}
		}
	})
}

// A deletion may stop after any file.
func TestRetentionKeepsEveryMomentSinceTheHorizon(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		files := drawEntries(t)
		whole := newCatalog(files)
		horizon := ports.Timestamp(rapid.IntRange(0, lastMoment).Draw(t, "horizon"))
		kept, ok := whole.oldestNeeded(horizon)
		if !ok {
			return
		}
		bases, rest := whole.before(kept)
		obsolete := slices.Concat(bases, rest)
		obsolete = obsolete[:len(obsolete)-rapid.IntRange(0, len(obsolete)).Draw(t, "left")]
		c := newCatalog(slices.DeleteFunc(files, func(e entry) bool { return slices.Contains(obsolete, e) }))
		for at := ports.Timestamp(1); at <= lastMoment; at++ {
			before, after := whole.chain(at), c.chain(at)
			if at >= horizon {
				require.Equal(t, before, after, "at %d", at)
			}
			if len(after) > 0 && slices.Equal(before, after) {
				require.Equal(t, whole.isMismatched(after[0].through, at), c.isMismatched(after[0].through, at), "at %d", at)
			}
		}
	})
}

func TestOnlyTheNamesOfTheFormatAreParsed(t *testing.T) {
	for _, e := range []entry{baseAt(1), markerAt(ports.MaxTimestamp), {segmentKind, 1, 2}} {
		parsed, ok := parseName(e.name())
		require.True(t, ok)
		require.Equal(t, e, parsed)
	}
	for _, name := range []string{
		"", "base-1.jsonl.gz", baseAt(0).name(), baseAt(1).name() + partialSuffix, markerAt(1).name() + ".jsonl.gz",
		entry{segmentKind, 2, 2}.name(), entry{segmentKind, 2, 1}.name(), "mismatch-99999999999999999999",
	} {
		_, ok := parseName(name)
		require.False(t, ok, name)
	}
}
