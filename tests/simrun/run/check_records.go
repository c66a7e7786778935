package run

import (
	"bytes"
	"io"

	records "github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// checkRecords audits the records of all clients, as an operator would. The records must explain every read.
func (r *workloadScenario) checkRecords() {
	var sources []records.Source
	for _, o := range r.opened {
		if o.process.Crashed() && o.record.Len() > 0 {
			// The record is complete up to the crash, so mark it as ended.
			o.record.Write((&record.Line{Kind: record.Ended}).Append(nil))
		}
		sources = append(sources, records.Source{Name: o.process.Name(), Open: func() (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(o.record.Bytes())), nil
		}})
	}
	report, err := records.Check(sources, record.All)
	if err != nil || report.Calls == 0 && !r.workload.RawKeys() {
		r.failf(verdict.SnapshotIsolation, "the records have %d calls, and the error %v", report.Calls, err)
	}
	for _, a := range report.Found {
		r.failf(verdict.SnapshotIsolation, "audit: %s: %s", a.Kind, a.Text)
	}
	if report.Foreign+report.Undecided+len(report.Open)+report.Unreadable > 0 {
		r.failf(verdict.SnapshotIsolation,
			"audit: %d keys have values that no record explains, %d reads are undecided, %d records are incomplete, "+
				"%d lines are unreadable", report.Foreign, report.Undecided, len(report.Open), report.Unreadable)
	}
}
