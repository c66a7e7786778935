package drive

import (
	"strconv"

	"github.com/tikvx/tikvx/ports"
)

// AdmitTimestamp reports whether the timestamp of an event may be used, and turns the event into a refusal if not.
// Only those of keyspace group 0 may. The allocator of another group can be ahead of that one, against which a store
// checks the timestamps of lock resolution: it ends its process for one that is ahead (tikv:
// components/concurrency_manager: double_check; PD: server/forward.go). The check is made for each timestamp, since a
// keyspace can be moved to another group at any time.
func AdmitTimestamp(ev *ports.Event) bool {
	if ev.KeyspaceGroup == 0 {
		return true
	}
	text := "the keyspace is in keyspace group " + strconv.FormatUint(uint64(ev.KeyspaceGroup), 10) +
		", whose timestamps can end a store; merge it into group 0"
	*ev = ports.Event{
		Kind: ports.EventRefused, Tok: ev.Tok, Now: ev.Now, Cause: ports.Cause{Kind: ports.CauseRejected, Text: text},
	}
	return false
}
