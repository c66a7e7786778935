package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
)

// noteEarlier says why an export precedes --at, and which flags select the keys that can be restored exactly.
func (f *backupExportFlags) noteEarlier(t *target, export *dump.Header) {
	asked := f.options.At
	early := asked.Time().Sub(export.Timestamp.Time())
	if len(f.exact) == 0 {
		t.note("the backup did not record every commit around %s, so the exported data is from %v earlier",
			formatMoment(asked), early)
		return
	}
	// Every other cause makes a segment compare the backup's whole range.
	t.note(`keys that begin with "r" may have existed at that time, and the backup has only periodic snapshots of them, `+
		"so the exported data is from %v earlier", early)
	t.note("%s", f.exactAdvice())
}

// explain is explainBackup for an export. If that needs --accept-earlier, it adds the flags that avoid the need.
func (f *backupExportFlags) explain(dir string, err error) error {
	explained := explainBackup(dir, err)
	if errors.Is(err, backup.ErrInexact) && len(f.exact) > 0 {
		return usageError(explained.Error() + "; " + f.exactAdvice())
	}
	return explained
}

func (f *backupExportFlags) exactAdvice() string {
	var runs []string
	for _, exact := range f.exact {
		runs = append(runs, fmt.Sprintf("--at %d %s", f.options.At, formatRangeFlags(f.keyRange.keys, exact)))
	}
	return "to get the other keys exactly, run the command with " + strings.Join(runs, ", and again with ")
}

// formatRangeFlags returns the flags that select a range. It uses hexadecimal keys unless both bounds are plain text.
func formatRangeFlags(keys keyFlags, r tikvx.KeyRange) string {
	var flags []string
	if !isPlainText(r.Start) || !isPlainText(r.End) {
		keys.format = string(asHex)
		flags = append(flags, "--key-format", keys.format)
	}
	if len(r.Start) > 0 {
		flags = append(flags, "--from", keys.argument(r.Start))
	}
	if len(r.End) > 0 {
		flags = append(flags, "--to", keys.argument(r.End))
	}
	return strings.Join(flags, " ")
}
