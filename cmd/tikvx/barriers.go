package main

import (
	"context"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

func barriersCommand(t *target) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "barriers", Short: "Print what protects old versions from garbage collection", Args: exactArgs(0),
		Long: "Print the barriers of the cluster: nothing that was current at the time of a barrier, or later, is\n" +
			"collected until it expires or is deleted. Those that begin with tikvx- belong to programs that hold\n" +
			"snapshots, and expire within five minutes when the program dies.",
		Example: "  tikvx barriers\n" +
			"  tikvx barriers set backup --ttl 24h\n" +
			"  tikvx barriers delete backup",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.run(cmd, job{needsPD: true, do: func(ctx context.Context, db *tikvx.Client) error {
				s, err := readGCStatus(ctx, db)
				if err != nil {
					return err
				}
				if asJSON {
					return s.printBarriersJSON(t.out)
				}
				out := tabwriter.NewWriter(t.out, 0, 0, 2, ' ', 0)
				s.printBarriers(out)
				return out.Flush()
			}})
		},
	}
	cmd.PersistentFlags().BoolVar(&asJSON, "json", false, "print a JSON object for each barrier")
	cmd.AddCommand(setBarrierCommand(t, &asJSON), deleteBarrierCommand(t))
	return cmd
}

func setBarrierCommand(t *target, asJSON *bool) *cobra.Command {
	var at string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "set NAME --ttl TIME", Short: "Set a barrier, and print its timestamp", Args: exactArgs(1),
		Long: "Set a barrier, and print its timestamp: snapshots at it can be read until the barrier expires or is\n" +
			"deleted, as for a backup. A barrier that has the name is replaced. While there is one, disks fill up:\n" +
			"--ttl says for how long at most.",
		Example: "  tikvx barriers set backup --ttl 24h\n" +
			"  tikvx barriers set backup --ttl 24h --at 2026-05-04T12:00:00Z",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := rejectEmpty(cmd, "at"); err != nil {
				return err
			}
			b := tikvx.Barrier{Name: args[0], TTL: ttl}
			switch {
			case !cmd.Flags().Changed("ttl"):
				return usageError("--ttl is missing: the time after which the barrier expires, as 24h, or 0 for never")
			case ttl < 0:
				return usageError("--ttl is negative")
			case ttl == 0:
				b.TTL = tikvx.Forever
			}
			if at != "" {
				var err error
				if b.TS, err = parseTimestamp("--at", at); err != nil {
					return err
				}
			}
			return t.run(cmd, job{needsPD: true, do: func(ctx context.Context, db *tikvx.Client) error {
				now, err := db.Timestamp(ctx)
				if err != nil {
					return err
				}
				if at == "" {
					b.TS = now
				}
				if err := db.Admin().SetBarrier(ctx, b); err != nil {
					return err
				}
				if *asJSON {
					s := gcStatus{now: now, state: tikvx.GCState{Barriers: []tikvx.Barrier{b}}}
					return s.printBarriersJSON(t.out)
				}
				_, err = fmt.Fprintf(t.out, "%d\n", b.TS)
				return err
			}})
		},
	}
	cmd.Flags().StringVar(&at, "at", "", "`TIME` as 2026-05-04T12:00:00Z, or a timestamp (default: now)")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "`TIME` after which the barrier expires, 0 for never")
	return cmd
}

func deleteBarrierCommand(t *target) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a barrier, so that garbage collection goes on", Args: exactArgs(1),
		Long: "Delete a barrier. What only this barrier has protected is collected in the next round, and snapshots\n" +
			"of that time cannot be read any more. The command asks before it does so.",
		Example: "  tikvx barriers delete backup",
		RunE: func(cmd *cobra.Command, args []string) error {
			return t.run(cmd, job{needsPD: true, timeoutPerCall: !yes, do: func(ctx context.Context, db *tikvx.Client) error {
				state, err := db.Admin().GCState(ctx)
				if err != nil {
					return err
				}
				for _, b := range state.Barriers {
					if b.Name != args[0] {
						continue
					}
					if strings.HasPrefix(b.Name, "flashback-") {
						t.note("warning: a flashback has set this barrier and cannot be finished without it, so that its " +
							"range may stay closed; flashback --job or --cancel ends it and deletes the barrier")
					}
					if !yes {
						what := "let the versions be collected that " + b.Name + " protects since " + formatTime(b.TS)
						if err := t.confirm(ctx, what); err != nil {
							return err
						}
					}
					return db.Admin().DeleteBarrier(ctx, b.Name)
				}
				return usageError(fmt.Sprintf("there is no barrier %q; \"tikvx barriers\" lists them", args[0]))
			}})
		},
		ValidArgsFunction: t.completeNames(1, barrierNames),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return cmd
}

// barrierNames returns the names of the GC barriers, for shell completion.
func barrierNames(ctx context.Context, db *tikvx.Client, _ []string) (names []string, err error) {
	state, err := db.Admin().GCState(ctx)
	for _, b := range state.Barriers {
		names = append(names, b.Name)
	}
	return names, err
}
