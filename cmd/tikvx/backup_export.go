package main

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx/app/backup"
)

const backupExportHelp = `Write a dump of the backup in DIR as its keys were at a moment.

"tikvx load --replace" restores that dump. The command needs no cluster, and an age counts back from the
local clock. --prefix, --from and --to select a part of the backup's range. Sorting more than 32 MiB of
changes takes a file in TMPDIR.

An export has exactly the pairs that the cluster had at the timestamp which it names, or it fails. A
failed export lacks its last line, and "tikvx load --replace" then changes nothing. Where the backup has
only the two ends of a segment, the export is at the earlier end, and a message says so.`

// backupExportFlags has the flags of the command "backup export".
type backupExportFlags struct {
	keyRange rangeFlags
	path     string
	options  backup.ExportOptions
}

func backupExportCommand(t *target) *cobra.Command {
	f := backupExportFlags{keyRange: rangeFlags{requireExplicit: true}}
	cmd := &cobra.Command{
		Use: "export DIR", Short: "Write a backup's keys at a moment, as a dump", Long: backupExportHelp,
		SuggestFor: []string{"restore"}, Args: oneFolder,
		Example: "  tikvx backup export /backups/meta --at 2026-05-04T12:00:00Z | tikvx load --replace --yes\n" +
			"  tikvx backup export /backups/meta --at 2h --prefix user/ -o users.jsonl.gz",
		RunE: func(cmd *cobra.Command, args []string) error { return f.export(cmd, t, args[0]) },
	}
	f.keyRange.add(cmd)
	flags := cmd.Flags()
	flags.Lookup("all").Usage = "all keys of the backup, as without a range"
	flags.String("at", "", pastTimeHelp+" (default: the newest moment)")
	addDumpOutputFlag(cmd, &f.path)
	flags.BoolVar(&f.options.AcceptMismatch, "accept-mismatch", false,
		"export a moment although the next base shows that the backup missed changes")
	return cmd
}

// parse validates the flags, and completes f.options.
func (f *backupExportFlags) parse(cmd *cobra.Command, dir string) (err error) {
	if err := rejectEmpty(cmd, "at", "output"); err != nil {
		return err
	}
	if f.path != "-" && isInFolder(f.path, dir) {
		return usageError("--output is in the backup's folder, which is only for the backup's own files")
	}
	if slices.ContainsFunc([]string{"prefix", "from", "to"}, cmd.Flags().Changed) {
		if f.options.Range, err = f.keyRange.parse(); err != nil {
			return err
		}
	}
	f.options.Gzip = hasGzipName(f.path)
	f.options.At, err = parseLocalTime(cmd, "at", time.Now())
	return err
}

// isInFolder reports whether path is in dir, or is a symbolic or hard link to one of its files.
func isInFolder(path, dir string) bool {
	entries, _ := os.ReadDir(dir) // the export reports the error
	isTarget := func(e os.DirEntry) bool { return sameFile(path, filepath.Join(dir, e.Name())) }
	return sameFile(filepath.Dir(path), dir) || slices.ContainsFunc(entries, isTarget)
}

func (f *backupExportFlags) export(cmd *cobra.Command, t *target, dir string) error {
	if err := f.parse(cmd, dir); err != nil {
		return err
	}
	folder, err := t.openBackup(cmd, dir)
	if err != nil {
		return err
	}
	out := &dumpOutput{t: t, path: f.path}
	report, err := backup.Export(cmd.Context(), folder, out, f.options)
	if err = out.finish(err); err != nil {
		return explainBackup(dir, err)
	}
	at := report.Header.Timestamp
	if asked := f.options.At; asked != 0 && asked != at {
		t.note("the backup does not have each commit around %s, so the export is %v earlier",
			formatMoment(asked), asked.Time().Sub(at.Time()))
	}
	t.note("exported %s at timestamp %d (%s)", formatKeyCount(report.Keys, false), at, formatMoment(at))
	return nil
}
