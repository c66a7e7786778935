package connect

import (
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"
)

// HideTimestamps tells a search of package simtest that the caller's timestamps until end do not reach the application.
// They serve the transaction with the given start timestamp, or with 0 a new one.
func (c *Client) HideTimestamps(startTS uint64) (end func()) {
	return c.access().Search().HideTimestamps(tikvx.Timestamp(startTS))
}

// OnFinish tells a search that a transaction has finished.
func (c *Client) OnFinish(startTS uint64) { c.access().Search().OnFinish(tikvx.Timestamp(startTS)) }

// OnTimestampUse tells a search that the application gets a timestamp. It accepts the nil client of a zero KVTxn.
func (c *Client) OnTimestampUse(feature string) {
	if c != nil && c.DB != nil {
		c.access().Search().OnTimestampUse(feature)
	}
}

func (c *Client) access() app.Access { return app.AccessOf(c.DB.SnapshotAt(0)) }
