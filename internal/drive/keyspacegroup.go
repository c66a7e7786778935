package drive

import (
	"strconv"

	"github.com/tikvx/tikvx/ports"
)

// AdmitTimestamp reports whether the timestamp of an event may be used. If not, it replaces the event with an error
// event.
//
// Only timestamps of keyspace group 0 may be used. A store checks the timestamps of lock resolution against the
// allocator of group 0, and exits if a timestamp is ahead of that allocator. Another group's timestamps can be ahead of
// it (tikv: components/concurrency_manager: double_check; PD: server/forward.go). Every timestamp is checked, because a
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
