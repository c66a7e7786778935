package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/internal/jsonbytes"
)

// watchFlags has the flags of the command "watch".
type watchFlags struct {
	keys  rangeFlags
	since string
	json  bool
	// buffer is the size of the watch's buffer in MiB.
	buffer int
}

func watchCommand(t *target) *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use: "watch", Short: "Print the changes of a range as they are committed", Args: exactArgs(0),
		Long: "Print the changes of a range in commit order, until the process is interrupted. A line has the commit\n" +
			"timestamp, put or delete, the key and the value, separated by tabs and with escapes (\\x00, \\n, \\\\).\n" +
			"When the command ends, it prints the flag that resumes after the last change. An outage only delays it.\n" +
			"Without --keyspace the range must not overlap the keys that begin with r: TiKV does not report them.",
		Example: "  tikvx watch --prefix user/\n" +
			"  tikvx watch --from a --to m --since 5m --json",
		RunE: func(cmd *cobra.Command, _ []string) error { return f.watch(cmd, t) },
	}
	f.keys.add(cmd)
	flags := cmd.Flags()
	flags.Lookup("from").Usage = "first `KEY`; with --prefix, another name for --since"
	flags.StringVar(&f.since, "since", "", "start after a "+pastTimeHelp+"\n(default: now)")
	flags.BoolVar(&f.json, "json", false, "print one JSON object per change, also with its start timestamp and the\n"+
		"previous value; data that is not UTF-8 is printed in hexadecimal, under key_hex etc.")
	flags.IntVar(&f.buffer, "buffer", tikvx.DefaultWatchBuffer>>20, "hold at most `N` MiB of changes")
	return cmd
}

// parse returns the range and the position that the flags describe.
func (f *watchFlags) parse(cmd *cobra.Command) (r tikvx.KeyRange, since pastTime, err error) {
	if err := rejectEmpty(cmd, "since"); err != nil {
		return r, since, err
	}
	if f.buffer < 1 {
		return r, since, usageError("--buffer must be positive")
	}
	since = pastTime{name: "--since", relative: true}
	if f.keys.prefix != "" && cmd.Flags().Changed("from") { // a prefix has no first key
		if f.since != "" {
			return r, since, usageError("with --prefix, --from and --since exclude each other")
		}
		since, err = parsePastTime("--from", f.keys.from)
		f.keys.from = ""
	} else if f.since != "" {
		since, err = parsePastTime("--since", f.since)
	}
	if err == nil {
		r, err = f.keys.parse()
	}
	return r, since, err
}

func (f *watchFlags) watch(cmd *cobra.Command, t *target) error {
	r, since, err := f.parse(cmd)
	if err != nil {
		return err
	}
	return t.run(cmd, job{needsPD: true, timeoutPerCall: true, do: func(ctx context.Context, db *tikvx.Client) error {
		after, err := since.resolve(ctx, db)
		if err != nil {
			return err
		}
		printed, err := f.print(ctx, t, db, r, after)
		if canResume(err) {
			t.note("to resume after the last change, use %s %d", since.name, printed)
		}
		if ctx.Err() != nil { // an interruption is the ordinary end
			return nil
		}
		return err
	}})
}

// canResume reports whether another watch can continue where one has ended with err.
func canResume(err error) bool {
	final := []error{tikvx.ErrTooOld, tikvx.ErrProtocol, tikvx.ErrMisuse, tikvx.ErrUnsupported}
	return !slices.ContainsFunc(final, func(code error) bool { return errors.Is(err, code) })
}

// print prints the changes until the watch or the output fails. It returns the timestamp up to which all are printed.
func (f *watchFlags) print(
	ctx context.Context, t *target, db *tikvx.Client, r tikvx.KeyRange, after tikvx.Timestamp,
) (tikvx.Timestamp, error) {
	var lines []byte
	for batch, err := range db.Watch(ctx, r, after, tikvx.WatchBuffer(min(f.buffer, math.MaxInt>>20)<<20)) {
		if err != nil {
			return after, err
		}
		for i := range batch.Changes {
			c := &batch.Changes[i]
			lines = f.appendChange(lines, c)
			// Each write ends with a commit timestamp, so that a failed write leaves a position to resume from.
			if last := i == len(batch.Changes)-1; last || len(lines) >= 32<<10 && batch.Changes[i+1].CommitTS > c.CommitTS {
				if _, err := t.out.Write(lines); err != nil {
					return after, err
				}
				lines, after = lines[:0], c.CommitTS
			}
		}
		after = batch.Through
	}
	return after, ctx.Err()
}

// appendChange appends the line of a change. Timestamps are JSON strings, because they exceed the precision of a float.
func (f *watchFlags) appendChange(line []byte, c *tikvx.Change) []byte {
	op := "put"
	if c.Deleted {
		op = "delete"
	}
	if !f.json {
		line = appendPrintable(fmt.Appendf(line, "%d\t%s\t", c.CommitTS, op), c.Key, "")
		if !c.Deleted {
			line = appendPrintable(append(line, '\t'), c.Value, "")
		}
		return append(line, '\n')
	}
	line = fmt.Appendf(line, `{"commit_ts":"%d","start_ts":"%d","op":%q,`, c.CommitTS, c.StartTS, op)
	line = jsonbytes.AppendMember(line, "key", c.Key)
	if !c.Deleted {
		line = jsonbytes.AppendMember(append(line, ','), "value", c.Value)
	}
	if len(c.Previous) > 0 {
		line = jsonbytes.AppendMember(append(line, ','), "previous", c.Previous)
	}
	return append(line, "}\n"...)
}
