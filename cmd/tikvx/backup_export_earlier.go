package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/dump"
)

// noteEarlier says why an export precedes --at, and which flags select the keys that can be restored exactly.
func (f *backupExportFlags) noteEarlier(t *target, export *dump.Header) {
	asked := f.options.At
	early := asked.Time().Sub(export.Timestamp.Time())
	var runs []string
	for _, exact := range subtractRange(export.Range, f.compared) {
		runs = append(runs, fmt.Sprintf("--at %d %s", asked, formatRangeFlags(f.keyRange.keys, exact)))
	}
	if len(runs) == 0 {
		t.note("the backup did not record every commit around %s, so the exported data is from %v earlier",
			formatMoment(asked), early)
		return
	}
	// Every other cause makes a segment compare the backup's whole range.
	t.note(`the range can contain keys that begin with "r", of which the backup has only periodic snapshots, `+
		"so the exported data is from %v earlier", early)
	t.note("to get the other keys exactly, run the command with %s", strings.Join(runs, ", and again with "))
}

// subtractRange returns the parts of r before and after a range that overlaps it.
func subtractRange(r, hole tikvx.KeyRange) (parts []tikvx.KeyRange) {
	if bytes.Compare(r.Start, hole.Start) < 0 {
		parts = append(parts, tikvx.KeyRange{Start: r.Start, End: hole.Start})
	}
	if len(hole.End) > 0 && r.Contains(hole.End) {
		parts = append(parts, tikvx.KeyRange{Start: hole.End, End: r.End})
	}
	return parts
}

// formatRangeFlags returns the flags that select a range. It uses hexadecimal keys unless both bounds are printable.
func formatRangeFlags(keys keyFlags, r tikvx.KeyRange) string {
	var flags []string
	if slices.ContainsFunc(slices.Concat(r.Start, r.End), func(b byte) bool { return b < ' ' || b > '~' }) {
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
