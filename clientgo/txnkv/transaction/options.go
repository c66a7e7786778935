package transaction

import "github.com/tikv/client-go/v2/txnkv/txnutil"

// IsPessimistic reports the last value of [KVTxn.SetPessimistic].
func (t *KVTxn) IsPessimistic() bool { return get(t, &t.pessimistic) }

// SetPessimistic makes later lock calls take locks on the stores. Set and Delete take no lock. A written key that is
// not locked causes a write conflict if it has changed since the start timestamp. If the transaction has neither read
// nor called [KVTxn.GetSnapshot], only changes after the greatest ForUpdateTS of its successful lock calls cause one.
func (t *KVTxn) SetPessimistic(on bool) { set(t, &t.pessimistic, on) }

// SetEnable1PC allows a fast commit. With it or [KVTxn.SetEnableAsyncCommit], the commit is one-phase or async,
// whichever suits its keys. With neither, it has two phases.
func (t *KVTxn) SetEnable1PC(on bool) { set(t, &t.onePhase, on) }

// SetEnableAsyncCommit allows a fast commit; see [KVTxn.SetEnable1PC].
func (t *KVTxn) SetEnableAsyncCommit(on bool) { set(t, &t.async, on) }

// SetCausalConsistency lets a one-phase or async commit skip its timestamp request to PD; see
// [tikvx.CausalConsistency].
func (t *KVTxn) SetCausalConsistency(on bool) { set(t, &t.causal, on) }

// DisableTxnFile does nothing, because this module has no file-based transactions.
func (t *KVTxn) DisableTxnFile() {}

// SetPriority sets the priority of later reads. It also applies to the transaction's locks and its commit, if it is
// called before the first pessimistic lock call.
func (t *KVTxn) SetPriority(p txnutil.Priority) {
	t.snapshot.SetPriority(p)
	set(t, &t.attributes.Priority, p)
}

// SetResourceGroupName labels later reads with a resource group. It also applies to the transaction's locks and its
// commit, if it is called before the first pessimistic lock call. No request waits for the group's quota.
func (t *KVTxn) SetResourceGroupName(name string) {
	t.snapshot.SetResourceGroupName(name)
	set(t, &t.attributes.ResourceGroup, name)
}

// SetResourceGroupTag sets the tag of later reads. It also applies to the transaction's locks and its commit, if it is
// called before the first pessimistic lock call.
func (t *KVTxn) SetResourceGroupTag(tag []byte) {
	t.snapshot.SetResourceGroupTag(tag)
	set(t, &t.attributes.Tag, string(tag))
}
