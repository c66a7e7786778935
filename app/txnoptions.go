package app

import "github.com/tikvx/tikvx/ports"

// CommitAfter makes a transaction commit at a timestamp greater than ts, for instance the timestamp of a commit in
// another cluster that it must follow. If PD's timestamp oracle has not reached ts yet, the commit waits before it
// prewrites. It fails at once with [ErrUnavailable] if ts lies beyond its deadline. A transaction without writes does
// not wait.
//
// The option can be combined with every other option. A [Pessimistic] transaction keeps its locks while it waits. A
// fast commit with [CausalConsistency] requests the current timestamp from PD only if ts is later than the start
// timestamp.
func CommitAfter(ts ports.Timestamp) TxnOption { return commitAfter(ts) }

type commitAfter ports.Timestamp

func (o commitAfter) applyTxn(t *Txn) { t.commitOpts.after = ports.Timestamp(o) }

// FailOnLock makes the commit fail with [ErrConflict] when it meets the lock of a live transaction, instead of waiting
// for that transaction. Locks of finished transactions are resolved as usual. The option suits applications that prefer
// other work to waiting. [Client.Update] retries the transaction. The lock calls of a [Pessimistic] transaction are not
// affected; see [NoWait] and [WaitUpTo]. A fast commit that has lost a response still waits, because its outcome
// depends on the lock.
func FailOnLock() TxnOption { return failOnLock{} }

type failOnLock struct{}

func (failOnLock) applyTxn(t *Txn) { t.commitOpts.failOnLock = true }

// TxnSource labels a transaction's writes for readers of the change log: TiCDC uses the label to skip writes that were
// replicated from another cluster. TiCDC defines the meaning of id. The default, 0, is no label. The option works with
// every kind of transaction and commit, and applies to all attempts of [Client.Update].
func TxnSource(id uint64) TxnOption { return txnSource(id) }

type txnSource uint64

func (o txnSource) applyTxn(t *Txn) { t.snapshot.options.attributes.TxnSource = uint64(o) }

// AllowDiskFull allows a transaction to write to stores whose disks are almost full. Such stores reject other writes:
// without the option, the commit retries until its deadline and then fails with [ErrUnavailable]. The option is meant
// for transactions that delete data. Stores whose disks are completely full still reject the writes. The option works
// with every kind of transaction and commit, and also applies to the locks of a [Pessimistic] transaction.
func AllowDiskFull() TxnOption { return allowDiskFull{} }

type allowDiskFull struct{}

func (allowDiskFull) applyTxn(t *Txn) { t.snapshot.options.attributes.AllowedOnAlmostFull = true }

// applyOptions applies lists of options in order, and skips nil options.
func (t *Txn) applyOptions(lists ...[]TxnOption) {
	for _, opts := range lists {
		for _, o := range opts {
			if o != nil {
				o.applyTxn(t)
			}
		}
	}
}

// checkOptions validates the transaction's options before any request is sent.
func (t *Txn) checkOptions(op string) error {
	switch {
	case t.explicitStart && (t.startTS == 0 || t.startTS == ports.MaxTimestamp || !t.startTS.Readable()):
		return misuse(op, "StartAt", "no transaction can begin at it")
	case t.commitOpts.after != 0 && !t.commitOpts.after.Readable() || t.commitOpts.after == ports.MaxTimestamp:
		return misuse(op, "CommitAfter", "no timestamp comes after it")
	case t.snapshot.options.replicaOptions().BusyThreshold < 0:
		return misuse(op, "BusyThreshold", "negative")
	}
	return t.checkPipelined(op)
}
