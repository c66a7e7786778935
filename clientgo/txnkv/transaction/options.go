package transaction

import "github.com/tikv/client-go/v2/txnkv/txnutil"

// IsPessimistic reports the last value of [KVTxn.SetPessimistic].
func (t *KVTxn) IsPessimistic() bool { return get(t, &t.pessimistic) }

// SetPessimistic makes later lock calls take locks on the stores. Writes take no lock. A written key that is not locked
// causes a write conflict if it has changed since the start. If the transaction has neither read nor called
// [KVTxn.GetSnapshot], only changes since its last lock call count.
func (t *KVTxn) SetPessimistic(on bool) { set(t, &t.pessimistic, on) }

// SetEnable1PC allows a fast commit. With it or [KVTxn.SetEnableAsyncCommit], the commit is one-phase or async,
// whichever suits its keys. With neither, it has two phases.
func (t *KVTxn) SetEnable1PC(on bool) { set(t, &t.onePhase, on) }

// SetEnableAsyncCommit allows a fast commit; see [KVTxn.SetEnable1PC].
func (t *KVTxn) SetEnableAsyncCommit(on bool) { set(t, &t.async, on) }

// SetCausalConsistency saves a fast commit its request to PD; see [tikvx.CausalConsistency].
func (t *KVTxn) SetCausalConsistency(on bool) { set(t, &t.causal, on) }

// SetPriority sets the priority of later reads, and of all writes unless a key is locked already.
func (t *KVTxn) SetPriority(p txnutil.Priority) {
	t.snapshot.SetPriority(p)
	set(t, &t.attributes.Priority, p)
}

// SetResourceGroupName labels later reads with a resource group, and all writes unless a key is locked already. They do
// not wait for its quota.
func (t *KVTxn) SetResourceGroupName(name string) {
	t.snapshot.SetResourceGroupName(name)
	set(t, &t.attributes.ResourceGroup, name)
}

// SetResourceGroupTag sets the tag of later reads, and of all writes unless a key is locked already.
func (t *KVTxn) SetResourceGroupTag(tag []byte) {
	t.snapshot.SetResourceGroupTag(tag)
	set(t, &t.attributes.Tag, string(tag))
}
