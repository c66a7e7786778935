package audit_test

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// BenchmarkCheck audits a million calls. Each of 100,000 keys is written once and read nine times.
func BenchmarkCheck(b *testing.B) {
	const calls, keys = 1_000_000, 100_000
	text := (&record.Line{Kind: record.Opened, Numbers: [4]uint64{record.Version, 1, uint64(record.All), 1}}).Append(nil)
	for i := uint64(10); i < calls; i += 10 {
		pair := []record.Pair{{Key: i / 10 % keys * 0x9e3779b97f4a7c15, Value: record.Value(i)}}
		text = (&record.Line{Kind: record.Written, Numbers: [4]uint64{i}, Pairs: pair}).Append(text)
		text = (&record.Line{Kind: record.Committed, Numbers: [4]uint64{i, i + 1}}).Append(text)
		for n := range uint64(9) {
			text = (&record.Line{Kind: record.Read, Numbers: [4]uint64{i + 1 + n}, Pairs: pair}).Append(text)
		}
	}
	text = (&record.Line{Kind: record.Ended}).Append(text)
	sources := []audit.Source{source("record", string(text))}
	b.SetBytes(int64(len(text)))
	b.ReportAllocs()
	for b.Loop() {
		report, err := audit.Check(sources, record.All)
		require.NoError(b, err)
		require.Zero(b, report.Anomalies)
	}
	runtime.KeepAlive(text)
}
