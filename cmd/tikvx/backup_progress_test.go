package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/backup"
)

func TestBackupExportNeedsRoomForWhatGoesToTMPDIR(t *testing.T) {
	whole, part := backup.ExportPlan{DumpBytes: 10}, backup.ExportPlan{DumpBytes: 10, Partial: true}
	for m, needed := range map[*exportMonitor]int64{
		{plan: whole}:                                        0,
		{plan: whole, isCopy: true}:                          10,
		{plan: whole, isOutputTemporary: true}:               10,
		{plan: whole, isOutputTemporary: true, isCopy: true}: 20,
		{plan: part, isOutputTemporary: true}:                0,
		{plan: part, isOutputTemporary: true, isCopy: true}:  10,
	} {
		require.NoError(t, m.checkRoom(needed))
		require.ErrorContains(t, m.checkRoom(needed-1), "set TMPDIR")
	}
	confirm := (&exportMonitor{t: new(target), isCopy: true}).attach(backup.ExportOptions{}).Confirm
	require.NoError(t, confirm(whole))
	require.ErrorContains(t, confirm(backup.ExportPlan{DumpBytes: 1 << 60}), "need about 1048576.0 TiB, but")
}

func TestBackupRestoreTriesASmallTMPDIRIfKeysMayHaveBeenDeleted(t *testing.T) {
	var stderr strings.Builder
	m := exportMonitor{t: &target{}, isCopy: true, isOutputTemporary: true}
	m.t.stderr, m.plan = &stderr, backup.ExportPlan{DumpBytes: 10, SegmentBytes: 5}
	require.Error(t, m.checkRoom(9), "the download cannot fit")
	require.NoError(t, m.checkRoom(20))
	require.Empty(t, stderr.String())
	require.NoError(t, m.checkRoom(10))
	require.Regexp(t, "warning: .*set TMPDIR", stderr.String())
}

func TestBackupExportWarnsIfTheChangesMayNotFit(t *testing.T) {
	const gib = 1 << 30
	var stderr strings.Builder
	m := exportMonitor{t: &target{}, isCopy: true, isOutputTemporary: true}
	m.t.stderr, m.plan = &stderr, backup.ExportPlan{DumpBytes: gib, SegmentBytes: gib}
	require.NoError(t, m.checkRoom(4*gib))
	require.ErrorContains(t, m.checkRoom(gib-1), "need about 4.0 GiB")
	m.plan.Partial = true
	require.NoError(t, m.checkRoom(gib))
	require.Empty(t, stderr.String())

	m.plan.Partial = false
	require.NoError(t, m.checkRoom(3*gib))
	require.Contains(t, stderr.String(), "warning: the temporary files need about 4.0 GiB, including an estimated 2.0 GiB")
}

func TestBackupExportMentionsAnIgnoredGap(t *testing.T) {
	var stderr strings.Builder
	m := exportMonitor{t: &target{}}
	m.t.stderr = &stderr
	confirm := m.attach(backup.ExportOptions{}).Confirm
	require.NoError(t, confirm(backup.ExportPlan{}))
	require.Empty(t, stderr.String())

	end := tikvx.TimestampAt(time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC))
	require.NoError(t, confirm(backup.ExportPlan{IgnoredGap: backup.Span{After: 42, Before: end}}))
	require.Regexp(t, "old gap that ends at 2026-03-01T12:00:00Z; .* --at 42 selects", stderr.String())
}

func TestBackupRestoreShowsItsDownload(t *testing.T) {
	for _, hasTerminal := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var stderr lockedBuffer
			m := exportMonitor{t: &target{}, isCopy: true, hasTerminal: hasTerminal}
			m.t.stderr, m.plan = &stderr, backup.ExportPlan{DumpBytes: 1 << 30, SegmentBytes: 1 << 29}
			m.log = m.t.startProgressLog("")
			defer m.log.stop()
			m.show(backup.ExportProgress{Downloaded: 3 << 20})
			time.Sleep(progressLogInterval + time.Second)
			require.Contains(t, stderr.String(), "downloading: 3.0 MiB of 1.5 GiB")
			m.show(backup.ExportProgress{Keys: 2})
			if hasTerminal {
				m.show(backup.ExportProgress{Keys: 3}) // too soon for another drawing
			}
			time.Sleep(progressLogInterval)
			require.Contains(t, stderr.String(), "exporting: 2 keys")
			require.NotContains(t, stderr.String(), "exporting: 3 keys")
		})
	}
}
