package app

import (
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Commit describes a successful commit.
type Commit struct {
	// TS is the commit timestamp, or 0 if there was nothing to commit.
	TS ports.Timestamp
	// Mode is the commit protocol that was used.
	Mode CommitMode
}

// CommitMode is the protocol with which a transaction was committed.
type CommitMode uint8

// The commit modes.
const (
	// NothingToCommit means that the transaction wrote nothing, and no request was sent.
	NothingToCommit CommitMode = iota
	// TwoPhase is two-phase commit (2PC): all keys were prewritten, and then the primary was committed.
	TwoPhase
	// OnePhase is one-phase commit (1PC): all keys were in one region, and a single request committed them.
	OnePhase
	// AsyncCommit is async commit: the transaction was committed as soon as its last key was prewritten.
	AsyncCommit
	// ModeUnknown means that the client found the transaction committed by querying its status, which does not reveal the
	// protocol.
	ModeUnknown
)

var commitModes = [...]CommitMode{
	txn.TwoPhase: TwoPhase, txn.OnePhase: OnePhase, txn.AsyncCommit: AsyncCommit,
}

// String implements [fmt.Stringer].
func (m CommitMode) String() string {
	switch m {
	case NothingToCommit:
		return "nothing to commit"
	case TwoPhase:
		return "two-phase"
	case OnePhase:
		return "one-phase"
	case AsyncCommit:
		return "async"
	case ModeUnknown:
		return "unknown mode"
	}
	return "invalid"
}

// commitSettings are the options of a commit.
type commitSettings struct {
	twoPhaseOnly, causal, failOnLock bool
	// pessimistic is set by [Pessimistic]. lockWrites and deferUniqueness configure the pessimistic session.
	pessimistic, lockWrites, deferUniqueness bool
	// splitRegions is set by [SplitLargeWrites].
	splitRegions bool
	// after is the timestamp of [CommitAfter], which commit_ts must exceed, or 0.
	after ports.Timestamp
	// checkTS is the callback of [CheckCommitTS], or nil.
	checkTS checkCommitTS
	reports []*Commit
}

// reportResult stores c at the addresses given to [ReportCommit], and returns c.
func (t *Txn) reportResult(c Commit) Commit {
	for _, to := range t.commitOpts.reports {
		*to = c
	}
	return c
}

// FastCommits enables one-phase commit and async commit where they are safe. One-phase commit applies if all keys are
// in one region and the writes total at most 16 KiB. Async commit applies to at most 256 keys that total at most 4 KiB.
// All other transactions use two-phase commit, as do old transactions and those that meet a store that is not ready for
// a fast commit. While PD's separate timestamp service allocates the cluster's timestamps (microservice mode), all
// transactions use two-phase commit.
//
// The option is the default for a client of a real cluster. It is off for [New] and for simulated clusters, whose fault
// scripts may depend on the two phases.
//
// With this option, a commit whose response is lost also queries the transaction's status, until its context is done,
// before it returns [Unknown].
//
// A process that exits during a fast commit leaves locks. Clients of this and later versions resolve them, as do
// client-go and TiDB.
func FastCommits() ClientOption { return fastCommits{} }

type fastCommits struct{}

func (fastCommits) applyClient(s *clientSettings) { s.fastCommits = true }

// WithTxnDefaults sets default options for every transaction. The options passed to [Client.Begin] and [Client.Update]
// are applied after the defaults.
func WithTxnDefaults(opts ...TxnOption) ClientOption { return txnDefaults(opts) }

type txnDefaults []TxnOption

func (o txnDefaults) applyClient(s *clientSettings) { s.txnDefaults = append(s.txnDefaults, o...) }

// TwoPhaseOnly makes a transaction use two-phase commit, even with [FastCommits].
func TwoPhaseOnly() TxnOption { return twoPhaseOnly{} }

type twoPhaseOnly struct{}

func (twoPhaseOnly) applyTxn(t *Txn) { t.commitOpts.twoPhaseOnly = true }

// CausalConsistency makes a one-phase or async commit skip the request to PD for the current timestamp. The transaction
// is then ordered only after the transactions that it has read from or overwritten, and those that committed before it
// began. A snapshot may show it without an unrelated transaction that committed while it ran. Without [FastCommits] the
// option has no effect.
func CausalConsistency() TxnOption { return causalConsistency{} }

type causalConsistency struct{}

func (causalConsistency) applyTxn(t *Txn) { t.commitOpts.causal = true }

// ReportCommit stores the commit timestamp and mode in *to when the transaction commits. It is meant for
// [Client.Update], which does not return a [Commit].
func ReportCommit(to *Commit) TxnOption { return reportCommit{to} }

type reportCommit struct{ to *Commit }

func (o reportCommit) applyTxn(t *Txn) {
	if o.to != nil {
		t.commitOpts.reports = append(t.commitOpts.reports, o.to)
	}
}
