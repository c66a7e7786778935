package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// errAnomalies is the result of an audit that has printed what it found.
var errAnomalies = errors.New("isolation did not hold")

func auditCommand(t *target) *cobra.Command {
	var part float64
	var asJSON bool
	cmd := &cobra.Command{
		Use: "audit FILE...", Short: "Check from the records of clients whether isolation held", Args: cobra.ArbitraryArgs,
		Long: "Read the records of all clients of a cluster (the option WithRecord, or --record of this program), and\n" +
			"report reads and commits that snapshot isolation does not allow: lost commits and updates, old versions, data\n" +
			"of aborted transactions. No cluster is asked. Keys that a client without a record has written are left out. A\n" +
			"key is shown as the first 16 digits of its SHA-256, one in a keyspace with the prefix that it has in the\n" +
			"stores.\n\n" +
			"The last line has the result. The exit status is 1 if there are anomalies.",
		Example: "  tikvx --record calls.txt put greeting hello\n" +
			"  tikvx audit calls.txt",
		RunE: func(cmd *cobra.Command, files []string) error {
			t.ignores(cmd, "an audit asks no cluster", "pd", "timeout", "ca", "cert", "key", "record")
			share, ok := record.ShareOf(part)
			switch {
			case !ok || share == 0:
				return usageError("--share must be above 0, and 1 at most")
			case len(files) == 0:
				return usageError("usage: " + cmd.UseLine())
			}
			sources, err := sourcesOf(cmd.Context(), files)
			if err != nil {
				return err
			}
			report, err := audit.Check(sources, share)
			if err != nil {
				if errors.As(err, new(*audit.FormatError)) {
					err = usageError(err.Error())
				}
				return err
			}
			return printAudit(t, &report, asJSON)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveDefault
		},
	}
	cmd.Flags().Float64Var(&part, "share", 1, "look at this `SHARE` of all keys, to need less memory")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each anomaly, and one with the result")
	return cmd
}

// sourcesOf checks that there are files which can be read twice, each named once.
func sourcesOf(ctx context.Context, files []string) ([]audit.Source, error) {
	var sources []audit.Source
	var infos []os.FileInfo
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil {
			return nil, usageError(err.Error())
		}
		if !info.Mode().IsRegular() {
			return nil, usageError(name + " is no file; records are read twice")
		}
		for i, other := range infos {
			if os.SameFile(info, other) {
				return nil, usageError(name + " and " + files[i] + " are the same file")
			}
		}
		infos = append(infos, info)
		sources = append(sources, audit.Source{Name: name, Open: func() (io.ReadCloser, error) {
			file, err := os.Open(name)
			return recordFile{ctx, file}, err
		}})
	}
	return sources, nil
}

// recordFile is read until the command is interrupted.
type recordFile struct {
	ctx context.Context
	*os.File
}

// Read implements [io.Reader].
func (f recordFile) Read(p []byte) (int, error) {
	if err := f.ctx.Err(); err != nil {
		return 0, err
	}
	return f.File.Read(p)
}

func printAudit(t *target, r *audit.Report, asJSON bool) error {
	if r.Calls == 0 {
		return usageError("the records have no calls to check")
	}
	if r.Keys == 0 && r.Anomalies == 0 {
		return usageError("no key of the records is in the share that is checked, the least of --share and those of " +
			"the records")
	}
	write := printAuditText
	if asJSON {
		write = printAuditJSON
	}
	if err := write(t, r); err != nil {
		return err
	}
	if r.Anomalies > 0 {
		return errAnomalies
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
	} {
		if left.n > 0 {
			t.note("%d %s", left.n, left.what)
		}
	}
	result := "ok"
	if r.Anomalies > 0 {
		result = "failed"
	}
	_, err := fmt.Fprintf(t.out, "audit: %s calls=%d anomalies=%d\n", result, r.Calls, r.Anomalies)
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
		OK        bool     `json:"ok"`
		Calls     int      `json:"calls"`
		Anomalies int      `json:"anomalies"`
		Foreign   int      `json:"keys_left_out"`
		Undecided int      `json:"reads_not_judged"`
		Skipped   uint64   `json:"calls_not_judged"`
		Open      []string `json:"incomplete,omitempty"`
	}{r.Anomalies == 0, r.Calls, r.Anomalies, r.Foreign, r.Undecided, r.Skipped, r.Open})
}
