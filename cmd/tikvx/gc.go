package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// collection is a garbage collection as a command line describes it.
type collection struct {
	keep, every                    time.Duration
	once, dryRun, besideTiDB, json bool
}

func gcCommand(t *target) *cobra.Command {
	var c collection
	cmd := &cobra.Command{
		Use: "gc --keep TIME", Short: "Collect garbage in a cluster without TiDB", Args: words(0),
		Long: "Collect garbage again and again until the process is interrupted: old versions of transactional keys, and\n" +
			"the locks of clients that have died. TiDB does that for its own cluster; without TiDB nothing else does, and\n" +
			"disks fill up. Any number of processes may run for one cluster: they take turns.\n\n" +
			"Snapshots and transactions that are older than --keep fail. What a barrier protects is kept; \"tikvx gc\n" +
			"status\" lists the barriers. A round takes 100 seconds or more, up to five minutes if --keep is below 200s, and\n" +
			"prints a line when it is done. --timeout limits the whole only if it is given.",
		Example: "  tikvx gc --keep 10m\n" +
			"  tikvx gc --keep 10m --dry-run   # what would happen, and what is in the way?",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.check(cmd); err != nil {
				return err
			}
			return t.run(cmd, job{real: true, lasting: true, do: func(ctx context.Context, db *tikvx.Client) error {
				if c.once || c.dryRun {
					return c.collect(ctx, db, t)
				}
				return c.serve(ctx, db, t)
			}})
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&c.keep, "keep", 0, "`TIME` for which old versions can be read, as 10m")
	flags.DurationVar(&c.every, "every", 0, "`TIME` between two rounds (default: that of --keep, 10m at most)")
	flags.BoolVar(&c.once, "once", false, "collect once, then end")
	flags.BoolVar(&c.dryRun, "dry-run", false, "change nothing, and print what a collection would do")
	flags.BoolVar(&c.besideTiDB, "beside-tidb", false, "collect although a TiDB uses the cluster, or although PD does\n"+
		"not say whether one does")
	flags.BoolVar(&c.json, "json", false, "print a JSON object for each round")
	cmd.AddCommand(gcStatusCommand(t), gcEstimateCommand(t))
	return cmd
}

func (c *collection) check(cmd *cobra.Command) error {
	paced := cmd.Flags().Changed("every")
	switch {
	case !cmd.Flags().Changed("keep"):
		return usageError("--keep is missing: the time for which old versions can be read, as 10m")
	case c.keep <= 0:
		return usageError("--keep must be positive")
	case paced && (c.once || c.dryRun):
		return usageError("--every and --once or --dry-run exclude each other")
	case paced && c.every <= 0:
		return usageError("--every must be positive")
	}
	return nil
}

func (c *collection) options() []tikvx.GCOption {
	var opts []tikvx.GCOption
	if c.dryRun {
		opts = append(opts, tikvx.DryRun())
	}
	if c.besideTiDB {
		opts = append(opts, tikvx.BesideTiDB())
	}
	if c.every > 0 {
		opts = append(opts, tikvx.Every(c.every))
	}
	return opts
}

func (c *collection) collect(ctx context.Context, db *tikvx.Client, t *target) error {
	watch, end := t.followGC()
	report, err := db.Admin().GC(ctx, c.keep, append(c.options(), watch)...)
	end()
	if err != nil {
		return err
	}
	return c.print(t, report)
}

// serve collects until ctx ends. That is no failure, even without a round: another process may have had the turn.
func (c *collection) serve(ctx context.Context, db *tikvx.Client, t *target) error {
	t.note("collecting garbage that is older than %s, until this process is interrupted (Ctrl-C)", span(c.keep))
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	collected := false
	each := tikvx.OnRound(func(report tikvx.GCReport, err error) {
		if err != nil {
			t.note("the round failed and will be repeated: %s", explain(err, "tikvx gc", false))
			return
		}
		collected = true
		if err = c.print(t, report); err != nil {
			stop(unwritten{err})
		}
	})
	err := db.Admin().ServeGC(ctx, c.keep, append(c.options(), each)...)
	if ctx.Err() == nil {
		return err
	}
	if lost, is := context.Cause(ctx).(unwritten); is {
		return lost.error
	}
	switch timeout := errors.Is(ctx.Err(), context.DeadlineExceeded); {
	case timeout && collected:
		t.note("--timeout has passed: garbage is not collected any more")
	case timeout:
		t.note("--timeout has passed before a round was done: a round begins when it is due (--once begins at once), " +
			"and takes 100 seconds or more")
	}
	return nil
}

// unwritten is why results could not be printed.
type unwritten struct{ error }

// print writes what a round has done, or would do.
func (c *collection) print(t *target, r tikvx.GCReport) error {
	if c.json {
		return printJSON(t.out, struct {
			SafePoint string `json:"safe_point"`
			Time      string `json:"safe_point_time"`
			BlockedBy string `json:"blocked_by,omitempty"`
			Locks     int    `json:"locks"`
			DryRun    bool   `json:"dry_run,omitempty"`
		}{fmt.Sprint(uint64(r.SafePoint)), moment(r.SafePoint), r.BlockedBy, r.Locks, c.dryRun})
	}
	format := "garbage is collected until %s, %s resolved"
	if c.dryRun {
		format = "garbage would be collected until %s, %s would be resolved"
	}
	locks := fmt.Sprintf("%d locks", r.Locks)
	if r.Locks == 1 {
		locks = "1 lock"
	}
	line := fmt.Sprintf(format, moment(r.SafePoint), locks)
	if r.BlockedBy != "" {
		line += "; held back by " + string(appendPrintable(nil, []byte(r.BlockedBy), ""))
	}
	_, err := fmt.Fprintln(t.out, line)
	return err
}

// moment writes the time of a timestamp, which is never for none.
func moment(ts tikvx.Timestamp) string {
	if ts == 0 {
		return "never"
	}
	return ts.Time().UTC().Format(time.RFC3339)
}

// span writes a length of time, in days where it has several.
func span(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	text := d.Truncate(time.Second).String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
