package main

import (
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/internal/diskspace"
)

// exportMonitor checks that an export fits into TMPDIR, and shows its progress.
type exportMonitor struct {
	t *target
	// isOutputTemporary is set if the export itself is written to TMPDIR.
	isCopy, isOutputTemporary, hasTerminal bool
	plan                                   backup.ExportPlan
	// bar is nil until it is first drawn.
	bar   *progressbar.ProgressBar
	shown time.Time
	// log, if not nil, gets the progress if there is no terminal.
	log *progressLog
}

func newExportMonitor(t *target, folder fs.FS) *exportMonitor {
	_, isCopy := folder.(*backup.Copy)
	return &exportMonitor{t: t, isCopy: isCopy, hasTerminal: isTerminal(t.stderr), shown: time.Now()}
}

// attach returns the options with the monitor's callbacks.
func (m *exportMonitor) attach(opts backup.ExportOptions) backup.ExportOptions {
	opts.OnProgress = m.show
	opts.Logger = slog.New(noteHandler{streams: &m.t.streams})
	opts.OnDamaged = func(file *backup.FileError) {
		m.clear()
		m.t.note("warning: %v; the export has used other files instead", file)
	}
	opts.Confirm = func(plan backup.ExportPlan) error {
		m.plan = plan
		if gap := plan.IgnoredGap; gap.Before != 0 {
			m.t.note("the backup has an old gap that ends at %s; if the cluster was replaced then, this is the new "+
				"cluster's data, and --at %d selects the old one's", gap.Before.Time().UTC().Format(time.RFC3339), gap.After)
		}
		if free, isKnown := diskspace.Free(os.TempDir()); isKnown {
			return m.checkRoom(free)
		}
		return nil
	}
	return opts
}

// checkRoom fails if TMPDIR is plainly too small. It only warns about what the sizes of the files do not prove: the
// sorted changes, and an export that deletions may have made smaller. It leaves both out for a part of the range.
func (m *exportMonitor) checkRoom(free int64) error {
	var needed int64
	if m.isCopy {
		needed = m.plan.DumpBytes
	}
	fitsDownload := needed <= free
	remedy := "set TMPDIR to a larger disk"
	if m.isOutputTemporary && !m.plan.Partial {
		if fitsDownload {
			remedy += `, or use "tikvx backup export -o FILE" and "tikvx load --replace FILE"`
		}
		needed += m.plan.DumpBytes
	}
	sorted := m.sortedBytes()
	if needed+sorted <= free {
		return nil
	}
	size := formatFileSize(needed + sorted)
	if sorted > 0 {
		size += fmt.Sprintf(", including an estimated %s to sort the changes", formatFileSize(sorted))
	}
	err := fmt.Errorf("the temporary files need about %s, but %s has only %s free; %s",
		size, os.TempDir(), formatFileSize(free), remedy)
	switch {
	case needed <= free:
		m.t.note("warning: %v", err)
	case fitsDownload && m.plan.SegmentBytes > 0:
		m.t.note("warning: unless many keys were deleted since the full snapshot, %v", err)
	default:
		return err
	}
	return nil
}

// sortedBytes estimates the changes that are sorted in TMPDIR. It assumes that the segments compress them by half.
func (m *exportMonitor) sortedBytes() int64 {
	const sortedInMemory = 32 << 20
	if size := 2 * m.plan.SegmentBytes; size > sortedInMemory && !m.plan.Partial {
		return size
	}
	return 0
}

func (m *exportMonitor) show(p backup.ExportProgress) {
	switch {
	case m.hasTerminal && time.Since(m.shown) >= redrawInterval:
		if m.bar == nil {
			m.bar = newBar(m.t.stderr, -1, progressbar.OptionSetSpinnerChangeInterval(0))
		}
		m.bar.Describe(m.describe(p))
		m.shown = time.Now()
	case !m.hasTerminal && m.log != nil:
		m.log.set(m.describe(p))
	}
}

func (m *exportMonitor) describe(p backup.ExportProgress) string {
	if p.Keys > 0 || !m.isCopy {
		return "exporting: " + formatKeyCount(p.Keys, false)
	}
	total := max(m.plan.DumpBytes+m.plan.SegmentBytes, p.Downloaded)
	return "downloading: " + formatFileSize(p.Downloaded) + " of " + formatFileSize(total)
}

// clear removes the progress from the terminal.
func (m *exportMonitor) clear() {
	if m.bar != nil {
		_ = m.bar.Clear() // a drawing error does not fail the command
	}
}

// formatFileSize returns a text such as "1.5 GiB".
func formatFileSize(bytes int64) string {
	size, units := float64(bytes)/1024, "KMGT"
	for size >= 1024 && len(units) > 1 {
		size, units = size/1024, units[1:]
	}
	return fmt.Sprintf("%.1f %ciB", size, units[0])
}
