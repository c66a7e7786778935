package main

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/backup"
)

// copyStatus is the command "backup status" for a URL.
type copyStatus struct {
	options backup.InspectOptions
	now     time.Time
	// oldest is as for [backupStatus.problems].
	oldest tikvx.Timestamp
	// show prints the status of one job.
	show func(*backupStatus) error
	// isText is set if an empty line separates the jobs.
	isText bool
}

// run prints the status of each job. With --max-age it does not judge the jobs that later ones have replaced, since
// they are expected to have ended.
func (c *copyStatus) run(cmd *cobra.Command, t *target, url string) error {
	store, copies, err := openCopies(cmd, url, !c.options.Verify)
	if err != nil {
		return err
	}
	var jobs []*backupStatus
	var problems backupProblems
	for i, job := range copies {
		s := &backupStatus{now: c.now, url: store.URL(job.Folder())}
		s.Status, err = backup.Inspect(cmd.Context(), job, c.options)
		closeBackup(job)
		// Without --verify, only a note can have failed. That of an earlier job must not hide the later jobs.
		isUnreadable := errors.Is(err, backup.ErrStore) && !c.options.Verify && i < len(copies)-1
		if isUnreadable || errors.Is(err, backup.ErrNoBackup) || errors.Is(err, backup.ErrDamaged) {
			// An expiry rule or a retired KMS key leaves such remains of an ended job.
			text := s.url + " has no valid metadata file (backup-*.json), so it cannot be restored"
			if isUnreadable {
				text = s.url + ": " + err.Error()
			} else if file := new(backup.FileError); errors.As(err, &file) {
				text += ": " + file.Error() + "; " + metadataRemedy(file.Name)
			} else if containsBase(job) {
				text += "; " + lastNoteRemedy
			}
			if c.oldest == 0 || i == len(copies)-1 || hasObjectSince(job, c.oldest.Time()) {
				problems = append(problems, text)
			} else {
				t.note("%s", text)
			}
			continue
		} else if err != nil {
			return explainBackup(s.url, err)
		}
		if c.isText && len(jobs) > 0 {
			fmt.Fprintln(t.out)
		}
		if err := c.show(s); err != nil {
			return err
		}
		jobs = append(jobs, s)
	}
	if !c.options.Verify {
		t.note("the objects' contents were not checked; --verify downloads and checks them all")
	}
	for i, s := range jobs {
		for _, problem := range c.jobProblems(jobs, i) {
			problems = append(problems, s.url+": "+problem)
		}
	}
	if len(problems) > 0 {
		return problems
	}
	return nil
}

// describeJob returns what a person needs to choose a job: its position, its size, its keyspace and its range.
func describeJob(cmd *cobra.Command, job *backup.Copy) string {
	s, err := backup.Inspect(cmd.Context(), job, backup.InspectOptions{})
	if errors.Is(err, backup.ErrStore) {
		return "a metadata file cannot be read"
	}
	about := "nothing to restore"
	if err != nil {
		return about
	}
	if s.Position != 0 {
		about = "up to " + formatMoment(s.Position)
	}
	if s.LastDumpKeys >= 0 {
		about += ", " + formatKeyCount(s.LastDumpKeys, false)
	}
	if s.KeyspaceName != "" {
		about += ", keyspace " + escaped(s.KeyspaceName)
	} else if s.Keyspace != tikvx.NullKeyspace {
		about += fmt.Sprint(", keyspace ID ", s.Keyspace)
	}
	var keys keyFlags
	if flag := cmd.Flags().Lookup("key-format"); flag != nil {
		keys.format = flag.Value.String()
	}
	return about + ", keys " + keys.describeRange(s.Range)
}

// hasObjectSince reports whether a job has uploaded anything after a time, on the bucket's clock.
func hasObjectSince(job *backup.Copy, since time.Time) bool {
	list, _ := job.ReadDir(".") // it is in memory
	return slices.ContainsFunc(list, func(item fs.DirEntry) bool {
		info, err := item.Info()
		return err == nil && info.ModTime().After(since)
	})
}

// hasSameKeys compares keyspaces by their names where both are recorded: a rebuilt cluster assigns other IDs.
func (s *backupStatus) hasSameKeys(other *backupStatus) bool {
	isSameKeyspace := s.Keyspace == other.Keyspace
	if s.KeyspaceName != "" && other.KeyspaceName != "" {
		isSameKeyspace = s.KeyspaceName == other.KeyspaceName
	}
	return isSameKeyspace && slices.Equal(s.Range.Start, other.Range.Start) &&
		slices.Equal(s.Range.End, other.Range.End)
}
