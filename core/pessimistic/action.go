package pessimistic

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Action is what the driver of a [Session] does next. After every kind but Done it calls [Session.Next]. All memory of
// an action is borrowed and must not be changed, except for Pairs.
type Action struct {
	Kind Kind
	// Keys are sorted and distinct. TS is the timestamp of a read, the for_update_ts of a release or a heartbeat, and in
	// Done that of the locked versions.
	Keys [][]byte
	TS   ports.Timestamp
	// Acquire lacks what depends on time and on the client: Began, Patience, Leaves, Deadline and Attributes. The driver
	// clears Force if the stores lack fair locking.
	Acquire txn.AcquireParams
	// Cleanup is the ID of the cleanup to await.
	Cleanup int
	// Locks are those of Commit and Rollback.
	Locks txn.Locks
	// End says how the call has ended. Pairs are the locked versions that a successful Lock was asked for, in memory of
	// their own.
	End
	Pairs []ports.KV
}

// Kind names an [Action].
type Kind uint8

// The actions.
const (
	// Done: the call has ended.
	Done Kind = iota
	// GetTS requests a timestamp from PD.
	GetTS
	// Read reads Keys at TS.
	Read
	// ReadCommitTS reads Keys at TS with the commit timestamps of their values.
	ReadCommitTS
	// Acquire runs [txn.Acquire].
	Acquire
	// Release runs [txn.Release]. The driver need not wait for its end.
	Release
	// AwaitCleanup waits until an Acquire or a Release that went on in the background is done.
	AwaitCleanup
	// StartHeartbeat starts [txn.KeepAlive] for the primary, which is the only one of Keys. StopHeartbeat cancels it.
	StartHeartbeat
	StopHeartbeat
	// Commit runs [txn.Commit]. Rollback runs it with [txn.Params].Abort.
	Commit
	Rollback
)

// Result is what an [Action] has come to.
type Result struct {
	// Failed: GetTS, a read, Acquire or AwaitCleanup has failed. The driver keeps the error. Conflict: it was a write
	// conflict of Acquire.
	Failed, Conflict bool
	// TS is the result of GetTS, or the last for_update_ts of Acquire, also of one that failed.
	TS ports.Timestamp
	// Versions are those of a read, in key order. Absent keys have none.
	Versions []Version
	// Found and Ended are those of [txn.Acquire].
	Found []txn.Held
	Ended ports.Timestamp
	// Cleanup describes the machine of Acquire, Release or AwaitCleanup.
	Cleanup Cleanup
	// Contention is that of [txn.Commit].
	Contention txn.Contention
}

// Version is a value that was read. CommitTS is set by ReadCommitTS only.
type Version struct {
	Key, Value []byte
	CommitTS   ports.Timestamp
}

// Cleanup says what a machine that locks or releases keys leaves behind.
type Cleanup struct {
	// ID is not 0 if the machine goes on in the background. The driver chooses it.
	ID int
	// Locked: a store may have had a lock of the machine.
	Locked bool
	// Orphans: a request may be executed late, or a lock could not be released.
	Orphans bool
}

// AcquireResult returns the result of a machine that has answered. The driver adds the ID of the cleanup.
func AcquireResult(m *txn.Acquire) Result {
	f := m.Failure()
	return Result{
		Failed: f.Failed(), Conflict: f.Code == sm.FailConflict, TS: m.ForUpdateTS(), Found: m.Found(), Ended: m.Ended(),
		Cleanup: Cleanup{Locked: m.MayHaveLocked(), Orphans: m.Unanswered() || m.Trouble() != nil},
	}
}

// End says how a call has ended.
type End struct {
	Verdict Verdict
	// Key is the key of Conflict, Rerun and KeyExists.
	Key []byte `fp:"shared"`
	// Argument and Text describe Misuse.
	Argument, Text string `fp:"-"`
	// EndsRun: the run of the statement cannot succeed any more, and its further calls of Lock end in the same way.
	EndsRun bool
}

// Verdict is the kind of an [End].
type Verdict uint8

// The verdicts.
const (
	OK Verdict = iota
	// Failed: an action has failed, or the statement.
	Failed
	// Conflict: a key has a newer version than the transaction reads. Only a new transaction can succeed.
	Conflict
	// Rerun: a key has a newer version than the run of the statement reads. Another run can succeed.
	Rerun
	// KeyExists: a key that the transaction has inserted has a value.
	KeyExists
	// Misuse: the call contradicts an earlier one, and has changed nothing.
	Misuse
	// Ended: [Session.Close] was called.
	Ended
)
