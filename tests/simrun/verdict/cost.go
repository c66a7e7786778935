package verdict

// Cost names a way in which a client can be wasteful or slow without breaking a [Promise].
type Cost string

// The costs of finding regions and leaders. Package monitor has their limits.
const (
	DeadStoreTried  Cost = "dead-store-tried"
	BusyStoreTried  Cost = "busy-store-tried"
	NoAddress       Cost = "no-address"
	NeedlessProbe   Cost = "needless-probe"
	NeedlessBackoff Cost = "needless-backoff"
	Misrouted       Cost = "misrouted"
	StaleEpoch      Cost = "stale-epoch"
	RepeatedLookup  Cost = "repeated-lookup"
	SlowRecovery    Cost = "slow-recovery"
)

// The costs of locks.
const (
	RepeatedLockHit Cost = "repeated-lock-hit"
	RetryUnresolved Cost = "retry-unresolved"
	EarlyRollback   Cost = "early-rollback"
	ShortTTL        Cost = "short-ttl"
	LongTTL         Cost = "long-ttl"
	NoHeartbeat     Cost = "no-heartbeat"
	LeftoverLock    Cost = "leftover-lock"
)

// The costs of calls.
const (
	CommitRequests Cost = "commit-requests"
	CallRequests   Cost = "call-requests"
	SlotOrder      Cost = "slot-order"
	// FailedStep is a step that fails although the faults are mild, or have ended.
	FailedStep Cost = "failed-step"
	// Slow is a call or a task that takes longer than usual, but stays within the bound of [Liveness].
	Slow       Cost = "slow"
	ClockError Cost = "clock-error"
	Memory     Cost = "memory"
	// WatchLag is a watch that lags or scans more than usual, or that a lost request delays beyond its bound.
	WatchLag Cost = "watch-lag"
)
