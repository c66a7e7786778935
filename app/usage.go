package app

import "github.com/tikvx/tikvx/app/drive"

// Usage is the memory that a client currently uses, not counting its connections. Usage grows with load and shrinks
// again: an idle client runs no operations, and evicts regions that it has not used for a while.
type Usage = drive.Usage

// Usage returns the client's current memory usage. Safe for concurrent use.
func (c *Client) Usage() Usage { return c.driver.Usage() }
