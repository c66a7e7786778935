package app

import (
	"strconv"

	"github.com/tikvx/tikvx/ports"
)

// checkKeyspaceState rejects a call if PD has reported that the client's keyspace is not enabled.
func (c *Client) checkKeyspaceState(op string) error {
	state := c.driver.Views().KeyspaceState
	if state == ports.KeyspaceEnabled {
		return nil
	}
	return newError(op, ErrRejected, "", "the keyspace "+strconv.Quote(c.keyspace.Name)+" is "+state.String())
}
