package main

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/cmd/tikvx/internal/s3store"
)

const noRawBackup = `raw keys have no continuous backup; save them with "tikvx dump --raw"`

const copyURLForm = "s3://BUCKET/PREFIX (for a service other than AWS, also set AWS_ENDPOINT_URL_S3)"

const folderRemedy = "check the folder's path and permissions, and that its disk is mounted"

// urlPattern matches a URL of any scheme. A single letter is a drive on Windows.
var urlPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]+://`)

func backupCommand(t *target) *cobra.Command {
	cmd := &cobra.Command{
		Use: "backup", Short: "Back up continuously, and restore to a point in time", Args: cobra.ArbitraryArgs,
		Long: "Back up a range of transactional keys to a folder, and restore it to a recent point in time.\n" +
			"Outside keyspaces, keys that begin with \"r\" limit a restore to the times of periodic snapshots.\n" +
			"To save a single snapshot, or to save raw keys, use \"tikvx dump\".",
		Example: "  tikvx backup run /backups/meta --all\n" +
			"  tikvx backup restore /backups/meta --at 10m",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return unknownCommand(cmd, args[0])
		},
	}
	cmd.AddCommand(backupRunCommand(t), acceptCopies(backupStatusCommand(t)), acceptCopies(backupExportCommand(t)),
		acceptCopies(backupChangesCommand(t)), acceptCopies(backupRestoreCommand(t)))
	for _, sub := range cmd.Commands() {
		sub.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	}
	return cmd
}

// oneFolder is the validator of commands whose only argument is a backup's folder.
func oneFolder(cmd *cobra.Command, args []string) error {
	if err := exactArgs(1)(cmd, args); err != nil {
		return err
	}
	if args[0] == "" {
		return usageError("DIR is empty")
	}
	if info, err := os.Stat(args[0]); err == nil && !info.IsDir() {
		return usageError(args[0] + " is not a folder")
	}
	return nil
}

// openBackup returns the folder at dir for a command that uses no cluster.
func (t *target) openBackup(cmd *cobra.Command, dir string) (fs.FS, error) {
	t.warnClusterFlags(cmd)
	folder, err := openBackupFolder(cmd, dir)
	if err != nil {
		return nil, err
	}
	if err := t.checkBackupKeyspace(cmd, dir, folder); err != nil {
		closeBackup(folder)
		return nil, err
	}
	return folder, nil
}

func (t *target) warnClusterFlags(cmd *cobra.Command) {
	t.warnIgnored(cmd, "the command only reads the folder",
		"pd", "timeout", "ca", "cert", "key", "record", "resource-group")
}

// checkBackupKeyspace fails if --keyspace names another keyspace than the one that the backup was taken from.
func (t *target) checkBackupKeyspace(cmd *cobra.Command, dir string, folder fs.FS) error {
	if t.keyspace == "" {
		return rejectEmpty(cmd, "keyspace")
	}
	switch s, err := backup.Inspect(cmd.Context(), folder, backup.InspectOptions{}); {
	case errors.Is(err, backup.ErrDamaged): // the command fails on it too, with its own exit status
	case err != nil:
		return explainBackup(dir, err)
	case s.KeyspaceName == "" && s.Keyspace != tikvx.NullKeyspace:
		t.warnIgnored(cmd, "the backup does not record the name of its keyspace", "keyspace")
	case s.KeyspaceName != t.keyspace:
		return usageError("--keyspace does not match the source of " + dir + ": " +
			describeSource(s.Cluster, s.Keyspace, s.KeyspaceName) + "; choose another backup, or leave the flag out")
	}
	return nil
}

// openBackupFolder returns the files of the backup at dir, which may be the URL of a copy. The caller passes them to
// [closeBackup].
func openBackupFolder(cmd *cobra.Command, dir string) (fs.FS, error) {
	if s3store.IsURL(dir) {
		return openOnlyCopy(cmd, dir)
	}
	_, err := os.Stat(dir)
	if err != nil && urlPattern.MatchString(dir) { // err quotes the URL, which may contain a secret
		return nil, usageError("the URL of a backup must have the form " + copyURLForm)
	}
	if cmd.Flags().Changed("identity") {
		return nil, usageError(`--identity is only for a URL; decrypt downloaded objects with "age -d"`)
	}
	if err != nil {
		return nil, usageError(err.Error() + "; " + folderRemedy)
	}
	return os.DirFS(dir), nil
}

// addBackupRangeFlags adds the flags that select a part of a backup's range.
func addBackupRangeFlags(cmd *cobra.Command, r *rangeFlags) {
	r.requireExplicit = true
	r.add(cmd)
	cmd.Flags().Lookup("all").Usage = "select all keys of the backup (the default)"
}

// parseBackupRange returns the range of those flags, which is zero for all keys of the backup.
func parseBackupRange(cmd *cobra.Command, r *rangeFlags) (tikvx.KeyRange, error) {
	if !slices.ContainsFunc([]string{"prefix", "from", "to"}, cmd.Flags().Changed) {
		return tikvx.KeyRange{}, nil
	}
	return r.parse()
}

// namesTime reports whether a flag that takes a [pastTime] is set to a time or an age, and not to a timestamp.
func namesTime(cmd *cobra.Command, flag string) bool {
	return strings.Trim(cmd.Flags().Lookup(flag).Value.String(), "0123456789") != ""
}

// parseLocalTime parses the value of a flag that takes a [pastTime]. An age counts back from now, the local time. The
// result is 0 only if the flag is not set.
func parseLocalTime(cmd *cobra.Command, flag string, now time.Time) (tikvx.Timestamp, error) {
	if !cmd.Flags().Changed(flag) {
		return 0, nil
	}
	p, err := parsePastTime("--"+flag, cmd.Flags().Lookup(flag).Value.String())
	if p.relative {
		p.ts = tikvx.TimestampAt(now.Add(-p.age))
	}
	if err == nil && p.ts == 0 {
		err = usageError("--" + flag + ": the time must be after the start of 1970")
	}
	return p.ts, err
}

// addHistoryFlag adds the flag that chooses between the histories of a mixed copy.
func addHistoryFlag(cmd *cobra.Command, names *[]string) {
	cmd.Flags().StringArrayVar(names, "without-history", nil,
		"if the backup contains two conflicting histories, ignore the one\nthat includes the file `NAME` (repeatable)")
}

// explainBackup adds the folder and a remedy to an error of package backup. Errors of the command line become usage
// errors.
func explainBackup(dir string, err error) error {
	text := func(remedy string) string { return dir + ": " + err.Error() + remedy }
	misuse := &tikvx.Error{}
	errors.As(err, &misuse)
	file := &backup.FileError{}
	errors.As(err, &file)
	switch {
	case misuse.Argument == "MaxLag":
		return usageError("--max-lag must be at least twice --every")
	case misuse.Code == tikvx.ErrMisuse && (misuse.Argument == "range" || misuse.Argument == "Range"):
		return usageError("the range is " + misuse.Text)
	case misuse.Argument == "WithoutHistory":
		return usageError("--without-history " + misuse.Text)
	case errors.Is(err, dump.ErrKind):
		return usageError(err.Error() + "; " + noRawBackup)
	case errors.Is(err, backup.ErrKey):
		return usageError(text("; pass the file that contains the secret key to --identity, which can be repeated"))
	case errors.Is(err, backup.ErrEncrypted):
		return usageError(text("; add --encrypt-to, or choose another prefix"))
	case errors.Is(err, backup.ErrNoBackup) && !s3store.IsURL(dir) && containsBase(os.DirFS(dir)):
		return usageError(text("; " + identityRemedy))
	case errors.Is(err, backup.ErrNoBackup) && s3store.IsURL(dir):
		return usageError(text("; " + lastNoteRemedy))
	case errors.Is(err, backup.ErrNoBackup):
		return usageError(text("; " + folderRemedy + `; to start a new backup, use "tikvx backup run" on an empty ` +
			"folder, without --existing"))
	case errors.Is(err, backup.ErrOtherSource):
		return usageError(text(`; "tikvx backup status" shows what it backs up; use a new folder for this source`))
	case errors.Is(err, backup.ErrInexact):
		return usageError(text("; pass one of these two times to --at, or add --accept-earlier"))
	case errors.Is(err, backup.ErrDiverged):
		return usageError(text("; to ignore one history, pass its file to --without-history. To recover writes " +
			"that were lost when a disk was restored from a snapshot, ignore the history that ends last"))
	case errors.Is(err, backup.ErrGap):
		return usageError(text(`; "tikvx backup status" lists the times that --at accepts`))
	case errors.Is(err, backup.ErrMismatch):
		return errors.New(strings.Replace(text(""), "set AcceptMismatch", "add --accept-mismatch", 1))
	case metadataRemedy(file.Name) != "":
		return errors.New(text("; " + metadataRemedy(file.Name)))
	case errors.Is(err, backup.ErrDamaged):
		return errors.New(text(`; "tikvx backup status --verify" lists the times that can still be restored`))
	case errors.Is(err, backup.ErrInUse):
		return errors.New(text("; stop that job first, or give this one a folder of its own"))
	case errors.Is(err, backup.ErrFolderLost):
		return errors.New(text(""))
	}
	return err
}

// The remedies for a missing or damaged backup.json, and for a copy without notes. A bucket has no backup.json from
// which to restore that of the folder, but a note has all its members.
const (
	identityRemedy = "copy the newest backup-*.json to backup.json, or write it again as docs/internals/formats.md shows"
	lastNoteRemedy = "if the job is gone and no other backup-*.json is left, write a backup.json as " +
		"docs/internals/formats.md shows"
)

// containsBase reports whether a folder or a copy has a base, so that repairing its metadata is worthwhile.
func containsBase(dir fs.FS) bool {
	bases, _ := fs.Glob(dir, "base-*.jsonl.gz") // the pattern is valid
	return len(bases) > 0
}

// metadataRemedy says how to repair backup.json or the note of a base. It returns "" for any other file.
func metadataRemedy(name string) string {
	switch {
	case name == "backup.json":
		return identityRemedy
	case strings.HasPrefix(name, "backup-"):
		return "replace it with an intact version, or remove it so that the job writes it again; " + lastNoteRemedy
	}
	return ""
}

// formatMoment returns the time of a timestamp, to the millisecond.
func formatMoment(ts tikvx.Timestamp) string {
	return ts.Time().UTC().Format("2006-01-02T15:04:05.000Z")
}
