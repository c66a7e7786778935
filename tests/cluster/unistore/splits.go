package main

import (
	"bytes"
	"sync"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/pd"
)

// splitReporter gives both halves of a split region the same version, as TiKV does. unistore gives the left half
// version 1, so clients would take it for older than the region that it has replaced.
type splitReporter struct {
	pd.Client

	mu sync.Mutex
	// last is the region of the latest report. unistore reports the right half directly before the left one.
	last *metapb.Region
}

// ReportRegion implements pd.Client. The report shares its epoch with the store's own region, whose ID no client knows
// yet.
func (s *splitReporter) ReportRegion(report *pdpb.RegionHeartbeatRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := report.Region
	if s.last != nil && r.RegionEpoch.Version == 1 && len(r.EndKey) > 0 && bytes.Equal(r.EndKey, s.last.StartKey) {
		r.RegionEpoch.Version = s.last.RegionEpoch.Version
	}
	s.last = r
	s.Client.ReportRegion(report)
}
