package wire

import (
	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

func locksToProto(list []ports.Lock) []*kvrpcpb.LockInfo {
	var locks []*kvrpcpb.LockInfo
	for i := range list {
		locks = append(locks, lockToProto(&list[i]))
	}
	return locks
}

func deadlockFromProto(d *kvrpcpb.Deadlock) ports.KeyError {
	k := ports.KeyError{
		Kind: ports.KeyDeadlock, LockTS: ports.Timestamp(d.GetLockTs()), Key: d.GetLockKey(),
		DeadlockKeyHash: d.GetDeadlockKeyHash(),
	}
	k.WaitChain = waitsFromProto(d.GetWaitChain())
	return k
}

func waitsFromProto(list []*deadlock.WaitForEntry) []ports.WaitFor {
	var waits []ports.WaitFor
	for _, w := range list {
		waits = append(waits, ports.WaitFor{
			Txn: ports.Timestamp(w.GetTxn()), WaitForTxn: ports.Timestamp(w.GetWaitForTxn()), KeyHash: w.GetKeyHash(),
			Key: w.GetKey(), ResourceGroupTag: w.GetResourceGroupTag(),
		})
	}
	return waits
}

func deadlockToProto(k *ports.KeyError) *kvrpcpb.Deadlock {
	return &kvrpcpb.Deadlock{
		LockTs: uint64(k.LockTS), LockKey: k.Key, DeadlockKeyHash: k.DeadlockKeyHash, WaitChain: waitsToProto(k.WaitChain),
	}
}

func waitsToProto(waits []ports.WaitFor) []*deadlock.WaitForEntry {
	var list []*deadlock.WaitForEntry
	for i := range waits {
		w := &waits[i]
		list = append(list, &deadlock.WaitForEntry{
			Txn: uint64(w.Txn), WaitForTxn: uint64(w.WaitForTxn), KeyHash: w.KeyHash, Key: w.Key,
			ResourceGroupTag: w.ResourceGroupTag,
		})
	}
	return list
}

func mutationsFromProto(list []*kvrpcpb.Mutation) []ports.Mutation {
	mutations := make([]ports.Mutation, 0, len(list))
	for _, m := range list {
		mutations = append(mutations, ports.Mutation{
			Kind: kindFromProto(m.GetOp()), Key: m.GetKey(), Value: m.GetValue(),
			Assertion: ports.Assertion(m.GetAssertion()),
		})
	}
	return mutations
}
