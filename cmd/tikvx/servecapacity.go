package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx/adapters/sim"
)

// registerCapacity adds the flags for a store's capacity. kind is "read" or "write".
func registerCapacity(cmd *cobra.Command, kind string, c *sim.Capacity) {
	cmd.Flags().IntVar(&c.PerSecond, kind+"-rate", 0,
		fmt.Sprintf("each store serves `N` %s requests a second (default: no limit)", kind))
	cmd.Flags().IntVar(&c.Queue, kind+"-queue", 0,
		fmt.Sprintf("with --%s-rate, a store responds with ServerIsBusy while `N` %[1]ss are\n"+
			"queued (default: no limit)", kind))
}

// checkCapacity validates the flags of registerCapacity.
func checkCapacity(kind string, c sim.Capacity) error {
	switch {
	case c.PerSecond < 0 || c.PerSecond > sim.MaxPerSecond:
		return usageError(fmt.Sprintf("--%s-rate must be from 0 to %d", kind, sim.MaxPerSecond))
	case c.Queue < 0:
		return usageError(fmt.Sprintf("--%s-queue must not be negative", kind))
	case c.Queue > 0 && c.PerSecond == 0:
		return usageError(fmt.Sprintf("--%s-queue needs --%[1]s-rate", kind))
	}
	return nil
}
