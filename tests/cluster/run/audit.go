package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// auditRecord audits the record written by a cluster's only client. It then injects an anomaly into the record and
// checks that the audit finds it.
func auditRecord(name string, sum *result) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	report, err := checkRecord(text)
	if err != nil {
		return err
	}
	for _, a := range report.Found {
		sum.violations = append(sum.violations, fmt.Sprintf("%s: %s", a.Kind, a.Text))
	}
	if report.Calls == 0 || report.Foreign+report.Undecided+len(report.Open)+report.Unreadable > 0 {
		return fmt.Errorf("the record does not explain what was read: %+v", report)
	}
	if report.Anomalies > 0 {
		return nil
	}
	logf("  audit: ok calls=%d anomalies=0", report.Calls)
	planted, err := checkRecord(loseCommit(text))
	if err == nil && planted.Anomalies == 0 {
		err = errors.New("the audit has not found a lost commit")
	}
	return err
}

func checkRecord(text []byte) (audit.Report, error) {
	return audit.Check([]audit.Source{{Name: "record", Open: func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(text)), nil
	}}}, record.All)
}

// loseCommit returns a copy of the record in which the last read that found a value finds one key absent.
func loseCommit(text []byte) []byte {
	lines := bytes.Split(text, []byte("\n"))
	for i := len(lines) - 1; i >= 0; i-- {
		var l record.Line
		if !l.Parse(lines[i]) || l.Kind != record.Read {
			continue
		}
		for p := range l.Pairs {
			if l.Pairs[p].Value != record.Absent {
				l.Pairs[p].Value = record.Absent
				lines[i] = bytes.TrimSpace(l.Append(nil))
				return bytes.Join(lines, []byte("\n"))
			}
		}
	}
	return text
}
