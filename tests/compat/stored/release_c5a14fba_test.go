package stored

// The files of release c5a14fba, in the folder of that name: a backup of all keys in which only some segments compare
// the keys that begin with "r", and a transcript with the sites of hosts.

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/backup"
)

func fileC5a14fba(name string) string { return file(filepath.Join("c5a14fba", name)) }

// In the folder "whole", the first key with "r" is written at second 25. Earlier moments are exact. That segment and
// the later ones can be restored only at their ends.
var (
	whole        = backup.Options{Every: 10 * time.Second}
	wholeMoments = map[int]string{4: "a=1;z=1;", 6: "a=2;z=1;", 16: "a=2;s=3;", 26: "a=2;s=3;", 38: "a=4;r=4;s=3;"}
)

func isExact(t *testing.T, dir string, second int) bool {
	t.Helper()
	report, err := backup.Export(t.Context(), os.DirFS(dir), io.Discard, backup.ExportOptions{At: afterNewYear(second)})
	if errors.Is(err, backup.ErrInexact) {
		return false
	}
	ok(t, err)
	return report.Header.Timestamp == afterNewYear(second)
}

func TestRelease_c5a14fba_Backup(t *testing.T) {
	dir := fileC5a14fba("whole")
	equal(t, "the folder", described(t, dir),
		`cluster 7000000000000000001, "" to "", 1 bases, 6 segments, damaged []: 1-44`)
	hasMoments(t, dir, wholeMoments)
	equal(t, "exact", fmt.Sprint(isExact(t, dir, 6), isExact(t, dir, 16), isExact(t, dir, 26)), "true true false")
	others := backup.ExportOptions{At: afterNewYear(26), Range: tikvx.KeyRange{End: []byte("r")}}
	equal(t, "the keys before r", pairsOf(t, os.DirFS(dir), others), "a=4;")
}

// A later job continues the folder without a gap, and its new base agrees with both kinds of segments.
func TestRelease_c5a14fba_BackupIsContinued(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "whole")
	ok(t, os.CopyFS(dir, os.DirFS(fileC5a14fba("whole"))))
	var left []tikvx.Barrier
	text, err := os.ReadFile(fileC5a14fba("whole-barriers.json"))
	ok(t, errors.Join(err, json.Unmarshal(text, &left)))
	withSource(t, sim.Config{}, func(s source) {
		s.at(40, "a", "4", "r", "4", "s", "3")
		s.NoErr(s.db.Admin().SetBarrier(s.Context(), left[0]))
		s.at(50, "r", gone) // while no job runs
		opts := whole
		opts.DumpEvery = time.Minute
		p := s.backUp(dir, opts, func() {
			s.at(70, "z", "5")
			s.at(110)
		})
		if p.Gaps != 0 || p.Mismatches != 0 || p.Dumps != 1 {
			s.Errorf("progress %+v", p)
		}
	})
	hasMoments(t, dir, map[int]string{6: wholeMoments[6], 26: wholeMoments[26], 105: "a=4;s=3;z=5;"})
}

// The sites of hosts keep their names.
func TestRelease_c5a14fba_Words(t *testing.T) {
	const words = "seed 0xa\nruntime seeded\nhost-partition 0=12\nhost-stream 1=1\nhost-close 0=1\nhost-truncate 2=1\n"
	tr, err := simtest.ReadTranscript(fileC5a14fba("words.log"))
	ok(t, err)
	if !strings.HasSuffix(tr.String(), words) || tr.Len() != 4 {
		t.Errorf("%d decisions:\n%s", tr.Len(), tr)
	}
}
