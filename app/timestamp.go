package app

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// firstTiKV is a timestamp from before TiKV existed, so it is older than any stored data.
var firstTiKV = ports.TimestampAt(time.Date(2015, 1, 1, 0, 0, 0, 0, time.UTC))

// precedesTiKVText is the error text for a timestamp that precedesTiKV rejects.
const precedesTiKVText = "it is older than TiKV; use TimestampAt to convert a time"

// precedesTiKV reports whether ts is older than TiKV itself. This catches Unix seconds or milliseconds that were
// mistaken for a PD timestamp. It is false if the cluster's own clock is that old, as in a simulation.
func precedesTiKV(ts, now ports.Timestamp) bool { return ts < firstTiKV && now >= firstTiKV }
