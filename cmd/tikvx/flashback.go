package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// flashback is one as a command line describes it.
type flashback struct {
	bounds           rangeFlags
	at, path         string
	cancel           uint64
	end, yes, asJSON bool
	parallel         parallelFlag
}

// storedFlashback is what the file of a flashback has.
type storedFlashback struct {
	tikvx.FlashbackJob
	// Ended: it must not be run again.
	Ended bool `json:",omitempty"`
}

func flashbackCommand(t *target) *cobra.Command {
	f := flashback{bounds: rangeFlags{explicit: true, unconfined: true}}
	cmd := &cobra.Command{
		Use: "flashback --at TIME --job FILE", Short: "Give a range of keys back its old values", Args: words(0),
		Long: "Give the keys of a range back the values that they had at a time, as after a mistake. Until the end\n" +
			"nothing can be read or written in the range. The job is stored in a file before anything happens: if the\n" +
			"command ends early, the same command with only --job goes on. No garbage is collected in the cluster until\n" +
			"the flashback has ended. Stop the writers of the range first: a transaction that commits while the\n" +
			"flashback begins can lose writes, also outside the range.\n\n" +
			"Keep the file for an hour after the end. Should regions still refuse requests because of a flashback then,\n" +
			"--end opens them. If the file is lost before the end, --cancel opens the range with its present data; the\n" +
			"number is the first one in the name of the barrier that 'tikvx barriers' shows as flashback-NUMBER-...",
		Example: "  tikvx flashback --prefix user/ --at 2026-05-04T12:00:00Z --job flashback.json\n" +
			"  tikvx flashback --job flashback.json   # go on\n" +
			"  tikvx flashback --job flashback.json --end   # open regions that are still closed after the end\n" +
			"  tikvx flashback --cancel 456789012345678901 --all",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := refuseEmpty(cmd, "at"); err != nil {
				return err
			}
			do, err := f.plan(t)
			if err != nil {
				return err
			}
			return t.run(cmd, job{real: true, lasting: true, do: func(ctx context.Context, db *tikvx.Client) error {
				report, err := do(ctx, db)
				if err == nil && f.asJSON {
					err = printJSON(t.out, reportOf(report))
				}
				return err
			}})
		},
	}
	f.bounds.add(cmd)
	f.parallel.add(cmd, "")
	flags := cmd.Flags()
	flags.StringVar(&f.at, "at", "", "`TIME` as 2026-05-04T12:00:00Z, or a timestamp")
	flags.StringVar(&f.path, "job", "", "`FILE` that stores how far the flashback has come")
	flags.BoolVar(&f.end, "end", false, "open regions that are still closed after the end")
	flags.Uint64Var(&f.cancel, "cancel", 0, "give up the flashback with this `NUMBER`, whose file is lost")
	flags.BoolVar(&f.yes, "yes", false, "do not ask")
	flags.BoolVar(&f.asJSON, "json", false, "print a JSON object")
	completesFiles(cmd, "job")
	return cmd
}

// flashbackRun begins a flashback, or goes on with one.
type flashbackRun func(context.Context, *tikvx.Client) (tikvx.RangeReport, error)

// plan returns what the flags ask for.
func (f *flashback) plan(t *target) (flashbackRun, error) {
	if f.cancel != 0 {
		return f.giveUp(t)
	}
	if f.path == "" {
		return nil, usageError("--job is missing: the file that stores how far the flashback has come")
	}
	stored, err := os.ReadFile(f.path)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case err == nil && f.at != "":
		return nil, usageError("--job: the file exists; without --at the command goes on with its flashback")
	case err != nil && f.end:
		return nil, usageError(fmt.Sprintf("--job: %q does not exist", f.path))
	case err == nil:
		return f.resume(t, stored)
	case f.at == "" && !f.bounds.all && !f.bounds.named():
		return nil, usageError(fmt.Sprintf("--job: %q does not exist: there is no flashback to go on with", f.path))
	case f.at == "":
		return nil, usageError("--at is missing: the time whose values come back")
	}
	return f.begin(t)
}

func (f *flashback) begin(t *target) (flashbackRun, error) {
	r, err := f.bounds.parse()
	if err != nil {
		return nil, err
	}
	at, err := parseMoment("--at", f.at)
	if err != nil {
		return nil, err
	}
	// A job that cannot be stored would leave its barrier for an hour.
	if err := cmp.Or(os.WriteFile(f.path+".new", nil, 0o600), os.Remove(f.path+".new")); err != nil {
		return nil, usageError("--job: " + err.Error())
	}
	return func(ctx context.Context, db *tikvx.Client) (tikvx.RangeReport, error) {
		where, err := f.bounds.scope(ctx, db, t)
		if err != nil {
			return tikvx.RangeReport{}, err
		}
		if !f.yes {
			what := "lock all keys " + described(r) + where + ", and undo what was written since " + moment(at)
			if err := t.confirm(ctx, what); err != nil {
				return tikvx.RangeReport{}, err
			}
		}
		watch, end := t.follow(ctx, db.Admin(), r, "flashback")
		defer end()
		var last tikvx.FlashbackJob
		report, err := db.Admin().Flashback(ctx, r, at, storeJob(f.path, &last), watch, f.parallel.option())
		return report, f.ended(last, err)
	}, nil
}

func (f *flashback) resume(t *target, stored []byte) (flashbackRun, error) {
	var j storedFlashback
	if err := json.Unmarshal(stored, &j); err != nil {
		return nil, usageError(fmt.Sprintf("--job: %q is no job: %v", f.path, err))
	}
	if err := f.sameRange(j.Range); err != nil {
		return nil, err
	}
	switch {
	case f.end && !j.Ended:
		return nil, usageError("--end: the flashback has not ended; without --end the command goes on with it")
	case f.end:
		return func(ctx context.Context, db *tikvx.Client) (tikvx.RangeReport, error) {
			return tikvx.RangeReport{}, db.Admin().EndFlashback(ctx, j.FlashbackJob, f.parallel.option())
		}, nil
	case j.Ended:
		return nil, usageError("--job: the flashback has ended; --end opens regions that are still closed")
	}
	return func(ctx context.Context, db *tikvx.Client) (tikvx.RangeReport, error) {
		watch, end := t.follow(ctx, db.Admin(), j.Range, "flashback")
		defer end()
		last := j.FlashbackJob
		report, err := db.Admin().ResumeFlashback(ctx, last, tikvx.SaveFlashback(storeJob(f.path, &last)), watch,
			f.parallel.option())
		return report, f.ended(last, err)
	}, nil
}

// sameRange fails if the command line names another range than that of the stored job.
func (f *flashback) sameRange(stored tikvx.KeyRange) error {
	if !f.bounds.all && !f.bounds.named() {
		return nil
	}
	r, err := f.bounds.parse()
	if err != nil || bytes.Equal(r.Start, stored.Start) && bytes.Equal(r.End, stored.End) {
		return err
	}
	return usageError("--job: the file has the flashback of the keys " + described(stored) +
		"; another range needs another file")
}

// giveUp cancels a flashback whose file is lost.
func (f *flashback) giveUp(t *target) (flashbackRun, error) {
	if f.path != "" || f.at != "" || f.end {
		return nil, usageError("--cancel is for a flashback whose file is lost, without --job, --at and --end")
	}
	r, err := f.bounds.parse()
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, db *tikvx.Client) (tikvx.RangeReport, error) {
		if !f.yes {
			if err := t.confirm(ctx, "give up the flashback of all keys "+described(r)); err != nil {
				return tikvx.RangeReport{}, err
			}
		}
		return tikvx.RangeReport{}, db.Admin().CancelFlashback(ctx, r, tikvx.Timestamp(f.cancel), f.parallel.option())
	}, nil
}

// ended marks the file of a flashback that has succeeded.
func (f *flashback) ended(last tikvx.FlashbackJob, err error) error {
	if err != nil {
		return err
	}
	return store(f.path, storedFlashback{FlashbackJob: last, Ended: true})
}

// storeJob returns a function that replaces a file by the present state of a flashback, and notes it in last.
func storeJob(path string, last *tikvx.FlashbackJob) func(tikvx.FlashbackJob) error {
	return func(j tikvx.FlashbackJob) error {
		*last = j
		return store(path, storedFlashback{FlashbackJob: j})
	}
}

func store(path string, j storedFlashback) error {
	text, err := json.Marshal(j)
	if err == nil {
		err = os.WriteFile(path+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	return err
}
