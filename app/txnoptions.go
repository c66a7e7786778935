package app

import "github.com/tikvx/tikvx/ports"

// CommitAfter lets a transaction commit at a timestamp greater than ts, for instance that of a commit in another
// cluster which it follows. When the oracle has not reached ts yet, the commit waits before it writes its locks, and
// fails at once with [ErrUnavailable] if ts is further away than its deadline. A transaction that writes nothing does
// not wait. It goes together with every other option; a [Pessimistic] transaction keeps its locks meanwhile, and a
// fast commit with
// [CausalConsistency] asks PD for the present timestamp only if ts is later than the start.
func CommitAfter(ts ports.Timestamp) TxnOption { return commitAfter(ts) }

type commitAfter ports.Timestamp

func (o commitAfter) applyTxn(t *Txn) { t.commits.after = ports.Timestamp(o) }

// FailOnLock lets the commit fail with [ErrConflict] when it meets the lock of another transaction that is alive,
// instead of waiting until that has ended. Locks of transactions that have ended are removed as usual. It suits
// programs that have something better to do than to wait. [Client.Update] runs the transaction again. In a
// [Pessimistic] transaction the calls that lock keys wait as [NoWait] and [WaitUpTo] say. A fast commit of which an
// answer was lost still waits, since its outcome depends on the lock.
func FailOnLock() TxnOption { return failOnLock{} }

type failOnLock struct{}

func (failOnLock) applyTxn(t *Txn) { t.commits.failOnLock = true }

// TxnSource labels what a transaction writes for readers of the change log: TiCDC leaves out what comes from another
// cluster that it replicates. 0 is the default and no label. The number has the meaning that TiCDC gives it. It goes
// together with every kind of transaction and commit, and holds for all runs of [Client.Update].
func TxnSource(id uint64) TxnOption { return txnSource(id) }

type txnSource uint64

func (o txnSource) applyTxn(t *Txn) { t.snapshot.options.attributes.TxnSource = uint64(o) }

// AllowDiskFull lets a transaction also write to stores that have hardly any space left, which refuse other writes: the
// commit of such a transaction waits until its deadline, and is then [ErrUnavailable]. It is meant for transactions
// that delete data. Stores without any space refuse it, too. It goes together with every kind of transaction and
// commit, and holds for the locks of a [Pessimistic] one.
func AllowDiskFull() TxnOption { return allowDiskFull{} }

type allowDiskFull struct{}

func (allowDiskFull) applyTxn(t *Txn) { t.snapshot.options.attributes.AllowedOnAlmostFull = true }

// apply sets the options of a transaction.
func (t *Txn) apply(lists ...[]TxnOption) {
	for _, opts := range lists {
		for _, o := range opts {
			if o != nil {
				o.applyTxn(t)
			}
		}
	}
}

// check returns what is wrong with the options of a transaction, before anything is sent.
func (t *Txn) check(op string) error {
	switch {
	case t.chosen && (t.start == 0 || t.start == ports.MaxTimestamp || !t.start.Readable()):
		return misuse(op, "StartAt", "no transaction can begin at it")
	case t.commits.after != 0 && !t.commits.after.Readable() || t.commits.after == ports.MaxTimestamp:
		return misuse(op, "CommitAfter", "no timestamp comes after it")
	case t.snapshot.options.replicaOptions().BusyThreshold < 0:
		return misuse(op, "BusyThreshold", "negative")
	}
	return t.checkPipelined(op)
}
