package measure

import (
	"encoding/binary"
	"fmt"
)

// The table that plans read has TableRegions regions of RegionRows rows. A query has at most Tasks requests in flight.
const (
	TableRegions = 100
	RegionRows   = 10
	Tasks        = 15
)

// RowKey returns the key of a row in TiDB's format. The IDs begin at 0.
func RowKey(id int) []byte {
	return binary.BigEndian.AppendUint64([]byte("t\x80\x00\x01\x00\x00\x00\x00\x01_r"), 1<<63|uint64(id))
}

// RowValue returns the value of a row that has no column besides its ID.
func RowValue() []byte { return []byte{0x80, 0, 0, 0, 0, 0} }

// PlanKind is the number of a DAG in TiKV's protocol.
const PlanKind = 103

// Plan returns an encoded tipb.DAGRequest that reads the IDs of the rows, or the simulator's toy plan.
func Plan(simulated bool) []byte {
	if simulated {
		return []byte("pairs")
	}
	return []byte("\x12\x0d\x08\x00" + // an executor of the type TableScan
		"\x12\x09\x12\x07" + // with one column
		"\x08\x01\x10\x08\xa8\x01\x01" + // that has the ID 1, is a BIGINT, and is the handle
		"\x28\x00\x40\x01") // the output is that column, in chunks
}

// CheckResult returns an error if the result of [Plan] is too short for the rows of a region.
func CheckResult(data []byte) error {
	if len(data) < 8*RegionRows {
		return fmt.Errorf("a result of %d bytes: %q", len(data), data)
	}
	return nil
}

// CheckRegions returns an error unless a query has had one result for each region of the table.
func CheckRegions(results int) error {
	if results != TableRegions {
		return fmt.Errorf("results of %d regions", results)
	}
	return nil
}
