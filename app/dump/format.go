package dump

import (
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// Version is the version of the format that [Write] writes, and the newest that [Load] reads.
const Version = dumpfile.Version

// Header is the first line of a dump.
type Header struct {
	// Version is the version of the format.
	Version int
	// Raw is set for raw keys. A dump of raw keys is not a snapshot.
	Raw bool
	// TTLs is set if raw pairs were dumped with their times of expiry.
	TTLs bool
	// Range is the key range that was dumped.
	Range app.KeyRange
	// Timestamp is the read timestamp. For raw keys it is the time at which the dump began.
	Timestamp ports.Timestamp
}
