package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// errAnomalies sets the exit status of an audit that has found and printed anomalies.
var errAnomalies = errors.New("isolation did not hold")

func auditCommand(t *target) *cobra.Command {
	var part float64
	var asJSON, inLog bool
	cmd := &cobra.Command{
		Use: "audit FILE...", Short: "Check client records for isolation violations", Args: cobra.ArbitraryArgs,
		Long: "Read the records of all clients of a cluster (from the option WithRecord, or --record of this\n" +
			"program), and report violations of snapshot isolation: lost commits, lost updates, reads of old\n" +
			"versions, and reads of aborted data. The command does not connect to a cluster. It skips keys that a\n" +
			"client without a record has written. A key is shown as the first 16 digits of its SHA-256 hash; the\n" +
			"hash includes the keyspace prefix, if there is one.\n\n" +
			"FILE may be a pipe. If FILE is - or missing, standard input is read. A line from a pipe may have\n" +
			"16 MiB at most.\n\n" +
			"The last line has the result. The exit status is 1 if there are anomalies. Unreadable lines are\n" +
			"listed; without anomalies the result is then \"inconclusive\", and the exit status is 2.",
		Example: "  tikvx --record calls.txt put greeting hello\n" +
			"  tikvx audit calls.txt",
		RunE: func(cmd *cobra.Command, files []string) error {
			t.warnIgnored(cmd, "an audit does not connect to a cluster", "pd", "timeout", "ca", "cert", "key", "record")
			share, ok := record.ShareOf(part)
			if !ok || share == 0 {
				return usageError("--share must be above 0, and 1 at most")
			}
			usage, implied := usageError("usage: "+cmd.UseLine()), len(files) == 0
			if implied {
				if files = []string{"-"}; isTerminal(t.in) {
					return usage
				}
			}
			report, err := checkRecords(cmd.Context(), t, files, share, inLog)
			switch {
			case err != nil:
				return err
			case implied && report.Calls == 0 && report.Unreadable == 0:
				return usageError("standard input has no calls to check; " + usage.Error())
			}
			return printAudit(t, &report, asJSON)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveDefault
		},
	}
	cmd.Flags().Float64Var(&part, "share", 1, "check only this `SHARE` of all keys, to use less memory")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each anomaly, and one with the result")
	cmd.Flags().BoolVar(&inLog, "log", false,
		"the records are part of a log: skip prefixes, and the lines of\nother programs")
	return cmd
}

// checkRecords audits the named inputs.
func checkRecords(
	ctx context.Context, t *target, names []string, share record.Share, inLog bool,
) (audit.Report, error) {
	var sources auditSources
	defer sources.close()
	if err := sources.open(ctx, &t.streams, names); err != nil {
		return audit.Report{}, err
	}
	for i := range sources.list {
		sources.list[i].Log = inLog
	}
	report, err := audit.Check(sources.list, share)
	if errors.As(err, new(*audit.FormatError)) {
		err = usageError(err.Error())
	}
	if !inLog && slices.ContainsFunc(report.FirstUnreadable, hasPrefixReason) {
		t.note("some lines have a prefix; --log reads records that are part of a log")
	}
	return report, err
}

func hasPrefixReason(l audit.UnreadableLine) bool { return l.Reason == audit.Prefixed }

func printAudit(t *target, r *audit.Report, asJSON bool) error {
	if r.Calls == 0 && r.OK() {
		return usageError("the records have no calls to check")
	}
	if r.Keys == 0 && r.OK() {
		return usageError("no key of the records is in the share that is checked, which is the minimum of --share " +
			"and the records' shares")
	}
	for _, l := range r.FirstUnreadable {
		t.note("%v cannot be read: %s", l.Place, l.Reason)
	}
	write := printAuditText
	if asJSON {
		write = printAuditJSON
	}
	if err := write(t, r); err != nil {
		return err
	}
	switch {
	case r.Anomalies > 0 && r.Unreadable > 0:
		t.note("unreadable lines: %d; they may explain anomalies", r.Unreadable)
		return errAnomalies
	case r.Anomalies > 0:
		return errAnomalies
	case r.Unreadable > 0:
		return usageError(fmt.Sprintf("unreadable lines: %d; they may hide anomalies", r.Unreadable))
	}
	return nil
}

func printAuditText(t *target, r *audit.Report) error {
	for _, a := range r.Found {
		where := ""
		if a.Key != 0 {
			where = fmt.Sprintf(" on key %016x", a.Key)
		}
		if _, err := fmt.Fprintf(t.out, "%s%s: %s\n", a.Kind, where, oneLine(a.Text)); err != nil {
			return err
		}
	}
	if more := r.Anomalies - len(r.Found); more > 0 {
		fmt.Fprintf(t.out, "%d more on the same keys\n", more)
	}
	for _, name := range r.Open {
		t.note("%s ends before its client was closed; reads that the missing part may explain are not judged", name)
	}
	for _, left := range []struct {
		n    int
		what string
	}{
		{r.Foreign, "keys are left out: a client without a record has written them"},
		{r.Undecided, "reads are not judged: a missing part of a record may explain them"},
		{int(r.Skipped), "calls are not judged: they used raw keys, or read without snapshot isolation"},
		{r.OtherLines, "lines of the log are skipped: they are not part of a record"},
	} {
		if left.n > 0 {
			t.note("%d %s", left.n, left.what)
		}
	}
	result, unreadable := "ok", ""
	switch {
	case r.Anomalies > 0:
		result = "failed"
	case r.Unreadable > 0:
		result, unreadable = "inconclusive", fmt.Sprintf(" unreadable=%d", r.Unreadable)
	}
	_, err := fmt.Fprintf(t.out, "audit: %s calls=%d anomalies=%d%s\n", result, r.Calls, r.Anomalies, unreadable)
	return err
}

func printAuditJSON(t *target, r *audit.Report) error {
	for _, a := range r.Found {
		key := ""
		if a.Key != 0 {
			key = fmt.Sprintf("%016x", a.Key)
		}
		if err := printJSON(t.out, struct {
			Anomaly audit.Kind `json:"anomaly"`
			Key     string     `json:"key_hash,omitempty"`
			Text    string     `json:"text"`
		}{a.Kind, key, a.Text}); err != nil {
			return err
		}
	}
	return printJSON(t.out, struct {
		OK         bool     `json:"ok"`
		Calls      int      `json:"calls"`
		Anomalies  int      `json:"anomalies"`
		Foreign    int      `json:"keys_left_out"`
		Undecided  int      `json:"reads_not_judged"`
		Skipped    uint64   `json:"calls_not_judged"`
		Open       []string `json:"incomplete,omitempty"`
		Unreadable int      `json:"unreadable_lines,omitempty"`
		OtherLines int      `json:"other_lines,omitempty"`
	}{r.OK(), r.Calls, r.Anomalies, r.Foreign, r.Undecided, r.Skipped, r.Open, r.Unreadable, r.OtherLines})
}
