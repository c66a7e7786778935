package limit

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// SlotClaim asks for a slot of the store that the lookup names. The runner answers it itself, from the store's
// [Gate], because only the runner sees the results of requests whose operations have ended.
//
// A Tell event without a cause grants the slot, for the duration of the step that handles the event. If that step sends
// a request from the claim's address to the store, the request keeps the slot until its result arrives. Otherwise the
// slot is free again after the step. A claim that is not granted by the lookup's deadline fails. The cause is then
// [ports.CauseRejected] if a reply has freed one of the store's slots within the last [ports.SilenceLimit], and
// [ports.CauseTimeout] otherwise.
type SlotClaim struct {
	// Priority orders the waiting claims. Claims of equal priority are granted in the order of Since, and then of their
	// arrival.
	Priority ports.Priority
	// Since is when the call made its first claim, so that a call that claims again keeps its place.
	Since ports.Instant
	// Until is the caller's deadline, or 0 if there is none.
	Until ports.Instant
	Lane  sm.Lane
	// Long is set unless the command [IsBrief].
	Long bool
	// FollowUps is the number of further round trips that the caller needs before Until.
	FollowUps uint8
	// Urgent puts the claim before those of any priority, because locks or a lease depend on it.
	Urgent bool
	// Rollback asks for one of the slots that pace repeated rollbacks. They are apart from the store's limit and windows.
	Rollback bool
	// Region is the request's region, or 0 if it has none.
	Region ports.RegionID
}

// SlotPause is the name under which observers see the wait for a slot.
const SlotPause = "storeLimit"

// NeedsSlot reports whether requests of a command count towards the limit of a store.
//
// No request may keep a slot while it waits for another transaction, because that transaction may need a slot to
// finish. Lock requests do wait in the store, which also detects a deadlock only if all of its requests are there.
// Commits and upkeep release or protect locks, so their delay would hold up other transactions, or abort their own.
func NeedsSlot(verb ports.Verb) bool {
	return !verb.Upkeep() && verb != ports.VerbCommit && verb != ports.VerbPessimisticLock
}

// FillsWindow reports whether requests of a command count towards the window for writes, although they need no slot.
// Otherwise a client would take its own commits, rollbacks and lock resolution for the load of others.
func FillsWindow(verb ports.Verb) bool {
	return verb == ports.VerbCommit || verb.Upkeep() && verb.Proposes()
}
