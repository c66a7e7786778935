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
		Long: "Check that a cluster has kept its transactions isolated. Each client first records its reads and\n" +
			"writes in a file, with the option WithRecord in Go or the flag --record of tikvx. The audit reads\n" +
			"the records of all clients, and reports violations of snapshot isolation: lost commits, lost\n" +
			"updates, reads of old versions, and reads of aborted data. The command does not connect to a\n" +
			"cluster. It skips keys that a client without a record has written. A key is shown as the first 16\n" +
			"digits of its SHA-256 hash; the hash includes the keyspace prefix, if there is one.\n\n" +
			"FILE may be a pipe. If FILE is - or missing, standard input is read. A line from a pipe is limited\n" +
			"to 16 MiB.\n\n" +
			"The last line of the output gives the result. The exit status is 1 if there are anomalies.\n" +
			"Unreadable lines are listed. If there are unreadable lines but no anomalies, the result is\n" +
			"\"inconclusive\", and the exit status is 2.",
		Example: "  tikvx --record calls.txt put greeting hello\n" +
			"  tikvx audit calls.txt",
		RunE: func(cmd *cobra.Command, files []string) error {
			t.warnIgnored(cmd, "an audit does not connect to a cluster", "pd", "timeout", "ca", "cert", "key", "record")
			share, ok := record.ShareOf(part)
			if !ok || share == 0 {
				return usageError("--share must be greater than 0 and at most 1")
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
				return usageError("standard input contains no recorded calls to check; " + usage.Error())
			}
			return printAudit(t, &report, asJSON)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveDefault
		},
	}
	cmd.Flags().Float64Var(&part, "share", 1, "check only this `SHARE` of all keys, for example 0.1 for a\n"+
		"tenth, to use less memory")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each anomaly, and one with the result")
	cmd.Flags().BoolVar(&inLog, "log", false,
		"read records that are mixed into a log: skip the logger's prefix on each\n"+
			"line, and the lines of other programs")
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
		t.note("some lines have a prefix before the record; if the file is a log, add --log")
	}
	return report, err
}

func hasPrefixReason(l audit.UnreadableLine) bool { return l.Reason == audit.Prefixed }

func printAudit(t *target, r *audit.Report, asJSON bool) error {
	if r.Calls == 0 && r.OK() {
		return usageError("the records contain no reads or writes to check")
	}
	if r.Keys == 0 && r.OK() {
		return usageError("nothing was checked: no recorded key is in the sample; raise --share, " +
			"or the share that the clients pass to WithRecord")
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
		t.note("unreadable lines: %d; the anomalies may be false alarms caused by these lines", r.Unreadable)
		return errAnomalies
	case r.Anomalies > 0:
		return errAnomalies
	case r.Unreadable > 0:
		return usageError(fmt.Sprintf("unreadable lines: %d; the audit is inconclusive, "+
			"because they may hide anomalies", r.Unreadable))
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
		t.note("the record %s ends before its client was closed, so it may lack writes; "+
			"reads that may have seen such writes are not checked", name)
	}
	for _, left := range []struct {
		n    int
		what string
	}{
		{r.Foreign, "keys are not checked, because a client that kept no record has written them"},
		{r.Undecided, "reads are not checked, because they may have seen writes that an incomplete record lacks"},
		{int(r.Skipped), "calls are not checked, because they used raw keys, or read without snapshot isolation"},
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
