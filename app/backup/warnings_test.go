package backup

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// manualSection returns the text under a heading of a page in docs.
func manualSection(t require.TestingT, page, heading string) string {
	text, err := os.ReadFile("../../docs/" + page)
	require.NoError(t, err)
	_, section, isFound := strings.Cut(string(text), "## "+heading+"\n")
	require.True(t, isFound)
	section, _, _ = strings.Cut(section, "\n#")
	return section
}

// listedWarnings maps the beginning of each warning in the manual to its alert, or to "".
func listedWarnings(t *testing.T) map[string]string {
	alerts := map[string]string{}
	row := regexp.MustCompile("(?m)^\\| (.+?) \\| (?:`(Backup\\w+)`)?")
	for _, match := range row.FindAllStringSubmatch(manualSection(t, "backup.md", "Warnings in the log"), -1) {
		alerts[match[1]] = match[2]
	}
	return alerts
}

func TestManualListsEveryWarning(t *testing.T) {
	var source string
	patterns := []string{"*.go", "../watch_backlog.go", "../internal/rangeread/*.go", "../../cmd/tikvx/backup*.go"}
	for _, pattern := range patterns {
		names, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			source += string(text)
		}
	}
	call := regexp.MustCompile(`\.(?:Warn\(|(?:WarnContext|Failed|Pending)\((?:w\.)?ctx,)\s*(?:(\w+)|.(.*))`)
	calls, listed := call.FindAllStringSubmatch(source, -1), listedWarnings(t)
	require.Greater(t, len(calls), 30)
	for _, match := range calls {
		message, isListed := match[2], false
		if constant := match[1]; constant != "" {
			definition := regexp.MustCompile(constant + ` += .(.*)`).FindStringSubmatch(source)
			require.NotNil(t, definition, "%s is not a constant", constant)
			message = definition[1]
		}
		for beginning := range listed {
			isListed = isListed || strings.HasPrefix(message, beginning)
		}
		require.True(t, isListed, "docs/backup.md lacks the warning: %s", message)
	}
}

// alertCondition returns the first comparison in the manual's rule for an alert, as a condition on the progress.
func (w *world) alertCondition(alert string) func(Progress) bool {
	rules, err := os.ReadFile("../../docs/alerts.yml")
	w.NoErr(err)
	rule := regexp.MustCompile(`alert: ` + alert + `\b.*\s+expr: (.*)`).FindStringSubmatch(string(rules))[1]
	if strings.HasSuffix(rule, "unless tikvx_backup_copy_position_age_seconds") {
		return func(p Progress) bool { return p.Position != 0 && p.CopyPosition == 0 }
	}
	terms, threshold, _ := strings.Cut(rule, " > ")
	limit, err := strconv.ParseInt(threshold, 10, 64)
	w.NoErr(err)
	return func(p Progress) bool {
		var sum int64
		for gauge, value := range map[string]int64{
			"folder_gaps": p.FolderGaps, "folder_mismatches": p.FolderMismatches, "copy_gaps": p.CopyGaps,
			"position_age_seconds":      int64(w.now().Time().Sub(p.Position.Time()).Seconds()),
			"copy_position_age_seconds": int64(w.now().Time().Sub(p.CopyPosition.Time()).Seconds()),
		} {
			if strings.Contains(terms, "tikvx_backup_"+gauge) {
				sum += value
			}
		}
		return sum > limit
	}
}

// warningCauses has a way to cause each warning that has an alert. It is called between two runs.
var warningCauses = map[string]func(*world, *memStore){
	"the backup is not advancing": func(w *world, _ *memStore) {
		w.disk.setFull(true)
		w.skip(5 * time.Minute)
	},
	"the backup has a gap": func(w *world, _ *memStore) { w.replaceSource() },
	"the backup has a damaged file": func(w *world, _ *memStore) { // retention finds it, and an older base stands in
		w.runUntilBase()
		w.flipBit(baseAt(w.progress().LastDump).name())
		w.opts.Keep, w.opts.DumpEvery = time.Millisecond, time.Second
		s := w.start()
		w.await(time.Minute, "damage", func(Progress) bool { return strings.Contains(w.logged(), "damaged") })
		w.NoErr(s.stop())
		w.opts.Keep, w.opts.DumpEvery = time.Hour, time.Hour
	},
	"a backup file is gone": func(w *world, _ *memStore) {
		s := w.start()
		w.catchUp()
		for _, e := range w.listing().inOrder() {
			w.NoErr((&process{memDisk: w.disk}).remove(e.name()))
		}
		w.catchUp()
		w.NoErr(s.stop())
	},
	"a damaged file is not uploaded": func(w *world, store *memStore) {
		w.flipBit(w.listing().segments[0].name())
		clear(store.objects)
	},
	"the new full snapshot cannot be checked": func(w *world, _ *memStore) {
		w.flipBit(w.listing().bases[0].name())
		w.runUntilBase()
	},
	"the new full snapshot does not match": func(w *world, _ *memStore) {
		w.destroy("a")
		w.runUntilBase()
	},
	moveWarning: func(w *world, store *memStore) {
		position := w.progress().Position
		lost := entry{segmentKind, position, position + 1}
		store.objects[w.progress().Job+"/"+lost.name()+encryptedSuffix] = memObject{data: make([]byte, 1000)}
	},
	copyFailing: func(w *world, store *memStore) {
		store.fail("put", "", errOutage)
		w.skip(15 * time.Minute)
	},
	"the copy has a gap": func(w *world, _ *memStore) { w.replaceSource() },
	"the bucket has truncated or archived objects": func(w *world, store *memStore) {
		w.truncate(store, w.listing().segments[0])
	},
	"the backup is no longer uploaded": func(w *world, _ *memStore) { w.opts.Copy = nil },
}

func TestAlertFiresForEachWarningOfALoss(t *testing.T) {
	for warning, alert := range listedWarnings(t) {
		if alert == "" {
			continue
		}
		t.Run(warning, func(t *testing.T) {
			require.Contains(t, warningCauses, warning)
			simulateCopy(t, func(w *world, store *memStore) {
				fires := w.alertCondition(alert)
				w.copyOnce()
				w.copyOnce()
				require.False(w, fires(w.progress()))
				warningCauses[warning](w, store)
				for range sized(2, 1) { // a restart does not end the alert
					s := w.start()
					w.await(2*time.Minute, "warning", func(Progress) bool { return strings.Contains(w.logged(), warning) })
					time.Sleep(3 * w.opts.Every)
					require.True(w, fires(w.progress()), "%+v", w.progress())
					w.NoErr(s.stop())
				}
			})
		})
	}
}
