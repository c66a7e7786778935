package choose

// Site names one kind of decision. The names are stable: logs of decisions refer to them.
type Site uint8

// The sites. Fault sites are consulted only while fault injection is on; the other sites are always consulted.
const (
	// SiteDelay picks a message's latency. SiteExecute picks a request's execution time at the store.
	SiteDelay Site = iota
	SiteExecute
	// SiteOracleDelay picks the latency of a message to or from PD.
	SiteOracleDelay
	// SiteElection picks the duration of a leader election. SiteCandidate picks the peer that wins it.
	SiteElection
	SiteCandidate
	// SiteHint omits the leader hint from a NotLeader error.
	SiteHint

	// SiteRequestLost and SiteReplyLost lose one message.
	SiteRequestLost
	SiteReplyLost
	// SiteDuplicate delivers a request twice: 1 soon, 2 very late.
	SiteDuplicate
	// SiteSlow delays one message far beyond the normal latency.
	SiteSlow
	// SiteReset breaks a connection and fails its in-flight requests. SiteDial fails a connection attempt.
	SiteReset
	SiteDial
	// SiteBusy injects ServerIsBusy. SiteStale injects StaleCommand: with choice 1 the proposal is dropped, and with 2 it
	// is applied. Choices 3 and 4 do the same with UndeterminedResult, 5 and 6 with a removed peer, and 7 and 8 with a
	// merged region. The last choice aborts a request after its first proposal, if it can have several.
	SiteBusy
	SiteStale
	// SiteOracleGap makes the TSO skip timestamps. SiteOracleSlow delays its response.
	SiteOracleGap
	SiteOracleSlow
	// SiteStalePD makes PD respond from an older state. SiteGapPD omits a region from the response.
	SiteStalePD
	SiteGapPD
	// SiteDisturb picks the next cluster fault, SiteVictim its target, and SiteOutage its duration.
	SiteDisturb
	SiteVictim
	SiteOutage
	// SiteSplit picks a split key.
	SiteSplit
	// SiteWorkload makes a workload's decisions, such as keys, amounts and delays.
	SiteWorkload
	// SiteScatter picks the new leader of a scattered region.
	SiteScatter
	// SiteMerge picks the time until the next step of a merge.
	SiteMerge
	// SiteMovePeer picks the peer to move and the delay of the move's next step. SiteCatchUp picks the delay of a lagging
	// peer's next catch-up step.
	SiteMovePeer
	SiteCatchUp
	// SiteCompaction picks the garbage that a region's compaction drops: 0 for none, 1 for old versions, 2 for old
	// versions and deletions.
	SiteCompaction
	// SiteKeep keeps a pessimistic lock only in the leader's memory (choice 1), or acknowledges and loses it (2).
	// SiteHandOver makes a leader transfer leadership without persisting its in-memory locks.
	SiteKeep
	SiteHandOver
	// SiteMemoryLock picks how long locks stay only in memory before they are applied.
	SiteMemoryLock
	// SiteBlankPD makes a PD response incomplete: choice 1 omits leaders and addresses, and 2 omits everything.
	SiteBlankPD
	// SiteBuckets picks the delay until a leader refreshes its buckets, and until its report reaches PD.
	SiteBuckets
	// SiteRawError fails a raw command with an error text. With choice 1 the command does not start, with 2 and 4 it has
	// no effect, and with 3 and 5 it takes effect.
	SiteRawError
	// SiteReorder picks the task that overtakes the calling task, or none. Only package simtest consults it.
	SiteReorder
	// These sites inject the classes of [AppFaults], and pick each fault's variant. Only package simtest consults them.
	SiteCutOff
	SiteConflict
	SiteStall
	SiteSuspension
	SiteClocks
	SiteKill
	// SiteSplitRequest picks the key of a request at which its region splits, or none. Only package simtest consults it,
	// and never in a search.
	SiteSplitRequest
	// SiteHostPartition partitions the network between hosts. SiteHostStream splits a write to a connection, or joins it
	// with the next ones. SiteHostClose ends a dead host's connections with FIN. SiteHostTruncate breaks a connection, or
	// kills its host, after a part of a write. Only package simtest consults them.
	SiteHostPartition
	SiteHostStream
	SiteHostClose
	SiteHostTruncate
	// SiteSetUp is SiteWorkload before a test's first task. SiteSplitRaw is SiteSplitRequest for a raw request on a
	// cluster whose configured boundaries are transactional keys. Only package simtest consults them.
	SiteSetUp
	SiteSplitRaw
	numSites
)

// Sites is the number of sites.
const Sites = int(numSites)

var siteNames = [numSites]string{
	"delay", "execute", "oracle-delay", "election", "candidate", "hint",
	"request-lost", "reply-lost", "duplicate", "slow", "reset", "dial", "busy", "stale-command",
	"oracle-gap", "oracle-slow", "stale-pd", "gap-pd", "disturb", "victim", "outage", "split", "workload", "scatter",
	"merge", "move-peer", "catch-up", "compaction", "keep", "hand-over", "memory-lock", "blank-pd", "buckets", "raw-error",
	"reorder", "cut-off", "conflict", "stall", "suspension", "clocks", "kill", "split-request",
	"host-partition", "host-stream", "host-close", "host-truncate", "set-up", "split-raw",
}

// String returns the site's name.
func (s Site) String() string {
	if s < numSites {
		return siteNames[s]
	}
	return "no-site"
}

// Faults returns the fault classes that the site injects. The set is empty for a site that picks a delay, a target or
// an order.
func (s Site) Faults() FaultSet {
	if s < numSites {
		return siteFaults[s]
	}
	return 0
}
