package app

import (
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Commit describes a commit that has succeeded.
type Commit struct {
	// TS is the commit timestamp, 0 when there was nothing to commit.
	TS ports.Timestamp
	// Mode is how it was committed.
	Mode CommitMode
}

// CommitMode is how a transaction was committed.
type CommitMode uint8

// The modes.
const (
	// NothingToCommit: the transaction wrote nothing, and nothing was sent.
	NothingToCommit CommitMode = iota
	// TwoPhase: all keys were prewritten, then the primary was committed.
	TwoPhase
	// OnePhase: one request committed all keys, which lie in one region.
	OnePhase
	// AsyncCommit: the transaction was committed when the last key was prewritten.
	AsyncCommit
	// ModeUnknown: the cluster was asked what became of the transaction, and found it committed.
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
	// pessimistic makes the transaction so. The other two are those of its session.
	pessimistic, lockWrites, deferUniqueness bool
	// split: regions that get much data are split before.
	split bool
	// after is what the commit timestamp exceeds, 0 if it need not.
	after ports.Timestamp
	// check is asked for each commit timestamp, unless it is nil.
	check   checkCommitTS
	reports []*Commit
}

// report stores the result of a commit where the options ask for it.
func (t *Txn) report(c Commit) Commit {
	for _, to := range t.commits.reports {
		*to = c
	}
	return c
}

// FastCommits lets transactions commit with fewer requests where that is safe: in one
// request when all their keys lie in one region and make up no more than 16 KiB, and as soon
// as the last key is prewritten when there are at most 256 keys of 4 KiB together. All others,
// old transactions, and those that meet a store that is not ready for it, commit in two
// phases. The default for a client of a real cluster, and off for [New] and for simulated
// clusters, whose fault scripts may rest on the phases. While PD's separate timestamp service
// allocates the cluster's timestamps (microservice mode), all transactions commit in two phases.
//
// With it, a commit whose answer is lost also asks the cluster what became of the
// transaction, while its context lasts, before it returns [Unknown].
//
// A process that ends in the middle of such a commit leaves locks that clients of this
// version and later ones resolve, and client-go and TiDB likewise.
func FastCommits() ClientOption { return fastCommits{} }

type fastCommits struct{}

func (fastCommits) applyClient(s *clientSettings) { s.fastCommits = true }

// WithTxnDefaults sets options of every transaction. Those of [Client.Begin] and
// [Client.Update] are applied after them.
func WithTxnDefaults(opts ...TxnOption) ClientOption { return txnDefaults(opts) }

type txnDefaults []TxnOption

func (o txnDefaults) applyClient(s *clientSettings) { s.txnDefaults = append(s.txnDefaults, o...) }

// TwoPhaseOnly commits a transaction in two phases, whatever [FastCommits] allows.
func TwoPhaseOnly() TxnOption { return twoPhaseOnly{} }

type twoPhaseOnly struct{}

func (twoPhaseOnly) applyTxn(t *Txn) { t.commits.twoPhaseOnly = true }

// CausalConsistency saves a fast commit the question to PD for the present timestamp. The
// transaction is then ordered after those that it has read from or overwritten, and after those
// that were committed before it began. A snapshot may show it without one that was committed
// elsewhere while it ran. Without [FastCommits] it changes nothing.
func CausalConsistency() TxnOption { return causalConsistency{} }

type causalConsistency struct{}

func (causalConsistency) applyTxn(t *Txn) { t.commits.causal = true }

// ReportCommit stores timestamp and mode of the commit in to when the transaction is
// committed. It is meant for [Client.Update], which returns no [Commit].
func ReportCommit(to *Commit) TxnOption { return reportCommit{to} }

type reportCommit struct{ to *Commit }

func (o reportCommit) applyTxn(t *Txn) {
	if o.to != nil {
		t.commits.reports = append(t.commits.reports, o.to)
	}
}
