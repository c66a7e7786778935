package serve

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

const (
	// splitPoll is the interval at which PD checks whether the new regions have reported.
	splitPoll = 5 * time.Millisecond
	// splitTimeout is how long PD keeps trying to split a region that cannot split, for example during an election.
	splitTimeout = 5 * time.Second
)

// SplitRegions splits regions at keys in PD's key space, and waits until PD has records of the new regions. It returns
// the regions that start at the keys. Like PD, it counts a key that already is a boundary as unfinished
// (pkg/schedule/splitter/region_splitter.go).
func (d *pdServer) SplitRegions(
	ctx context.Context, req *pdpb.SplitRegionsRequest,
) (*pdpb.SplitRegionsResponse, error) {
	if _, err := d.query(ctx, ports.Query{Kind: ports.QueryStores}); err != nil {
		return nil, err // PD is unavailable
	}
	c, keys := d.cluster, req.GetSplitKeys()
	resp := &pdpb.SplitRegionsResponse{Header: d.header()}
	pending, unfinished := slices.Clone(keys), 0
	c.Do(func(w *sim.World) {
		starts := regionStarts(w)
		pending = slices.DeleteFunc(pending, func(key []byte) bool { return starts[string(key)] != 0 })
		unfinished = len(keys) - len(pending)
	})
	for end := c.caller.Now().Add(splitTimeout); len(pending) > 0 && c.caller.Now() < end; {
		c.Do(func(w *sim.World) { pending, resp.RegionsId = splitAt(w, pending, resp.RegionsId) })
		if err := c.sleep(ctx, splitPoll); err != nil {
			return nil, err
		}
	}
	slices.Sort(resp.RegionsId)
	resp.RegionsId = slices.Compact(resp.RegionsId)
	if len(keys) > 0 {
		resp.FinishedPercentage = uint64(100 - (unfinished+len(pending))*100/len(keys))
	}
	return resp, nil
}

// splitAt tries to split at each key. It returns the keys at which no region starts yet according to PD, and appends
// the regions that start at the other keys to ids.
func splitAt(w *sim.World, keys [][]byte, ids []uint64) ([][]byte, []uint64) {
	for _, key := range keys {
		w.Split(key)
	}
	starts := regionStarts(w)
	keys = slices.DeleteFunc(keys, func(key []byte) bool {
		id := starts[string(key)]
		r, known := w.ReportedRange(id)
		done := known && bytes.Equal(r.Start, key)
		if done {
			ids = append(ids, uint64(id))
		}
		return done
	})
	return keys, ids
}

// regionStarts maps the start key of each region to its ID.
func regionStarts(w *sim.World) map[string]ports.RegionID {
	starts := map[string]ports.RegionID{}
	for _, r := range w.Regions() {
		starts[string(r.Range.Start)] = r.ID
	}
	return starts
}

// SplitAndScatterRegions splits regions and starts to scatter the new ones (PD: server/grpc_service.go).
func (d *pdServer) SplitAndScatterRegions(
	ctx context.Context, req *pdpb.SplitAndScatterRegionsRequest,
) (*pdpb.SplitAndScatterRegionsResponse, error) {
	split, err := d.SplitRegions(ctx, &pdpb.SplitRegionsRequest{SplitKeys: req.GetSplitKeys()})
	if err != nil {
		return nil, err
	}
	scatter, err := d.ScatterRegion(ctx, &pdpb.ScatterRegionRequest{RegionsId: split.RegionsId, Group: req.GetGroup()})
	if err != nil {
		return nil, err
	}
	return &pdpb.SplitAndScatterRegionsResponse{
		Header: d.header(), RegionsId: split.RegionsId,
		SplitFinishedPercentage: split.FinishedPercentage, ScatterFinishedPercentage: scatter.FinishedPercentage,
	}, nil
}

// sleep waits for d on the simulation's clock, or until ctx is done.
func (c *Cluster) sleep(ctx context.Context, d time.Duration) error {
	ev := make(eventChan, 1)
	c.caller.Arm(c.caller.Now().Add(d), ports.Tok{}, ev)
	_, err := ev.wait(ctx)
	return err
}
