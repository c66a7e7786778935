package rig

import (
	"context"
	"fmt"
	"net/http"
	"slices"
)

// Merge merges the region source into its neighbour target, and waits until PD no longer lists source.
func (c *Cluster) Merge(ctx context.Context, source, target uint64) error {
	return await(ctx, fmt.Sprintf("region %d is merged into region %d", source, target), func() (bool, error) {
		list, err := c.regions(ctx)
		if err != nil || !slices.ContainsFunc(list, func(r region) bool { return r.ID == source }) {
			return err == nil, err
		}
		// PD rejects the operator if another operator is running. The next poll submits it again.
		return false, c.callAPI(ctx, http.MethodPost, "operators", map[string]any{
			"name": "merge-region", "source_region_id": source, "target_region_id": target,
		}, nil)
	})
}

// AwaitKeyspaceSplits waits until PD has split a new cluster of real TiKV at the start and end of the raw range and of
// the transactional range of the keyspace DEFAULT. PD makes these four splits with any API version.
func (c *Cluster) AwaitKeyspaceSplits(ctx context.Context) error {
	return c.awaitRegions(ctx, 5, len(c.Stores))
}
