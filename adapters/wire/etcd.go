package wire

import "strconv"

// The part of etcd's protocol with which clients write to the etcd inside PD (etcd: api/etcdserverpb/rpc.proto). It is
// declared here because etcd's own module must match the version of gRPC, and would constrain every program that
// imports this one. A member of a oneof is an optional field, which is the same on the wire.

// EtcdService and EtcdTxnMethod name the gRPC method of transactions.
const (
	EtcdService   = "etcdserverpb.KV"
	EtcdTxnMethod = "Txn"
)

// EtcdTxn executes the operations of Success atomically if all comparisons hold.
type EtcdTxn struct {
	Compare []*EtcdCompare `protobuf:"bytes,1,rep,name=compare"`
	Success []*EtcdOp      `protobuf:"bytes,2,rep,name=success"`
}

// EtcdCompare is a condition on one key. Make it with [EtcdExists] or [EtcdEquals].
type EtcdCompare struct {
	Result         int32  `protobuf:"varint,1,opt,name=result,proto3"`
	Target         int32  `protobuf:"varint,2,opt,name=target,proto3"`
	Key            []byte `protobuf:"bytes,3,opt,name=key"`
	CreateRevision *int64 `protobuf:"varint,5,opt,name=create_revision"`
	Value          []byte `protobuf:"bytes,7,opt,name=value"`
}

// EtcdOp is one operation of a transaction. One field is set.
type EtcdOp struct {
	Put    *EtcdPut    `protobuf:"bytes,2,opt,name=request_put"`
	Delete *EtcdDelete `protobuf:"bytes,3,opt,name=request_delete_range"`
}

// EtcdPut writes a key.
type EtcdPut struct {
	Key   []byte `protobuf:"bytes,1,opt,name=key"`
	Value []byte `protobuf:"bytes,2,opt,name=value"`
}

// EtcdDelete deletes a key.
type EtcdDelete struct {
	Key []byte `protobuf:"bytes,1,opt,name=key"`
}

// EtcdTxnResponse says whether the comparisons of a transaction held.
type EtcdTxnResponse struct {
	Succeeded *bool `protobuf:"varint,2,opt,name=succeeded"`
}

// The values of EtcdCompare.Result and EtcdCompare.Target.
const (
	etcdEqual, etcdGreater  = 0, 1
	etcdCreate, etcdOfValue = 1, 3
)

// EtcdExists returns the condition that a key exists, or that it does not.
func EtcdExists(key string, exists bool) *EtcdCompare {
	c := &EtcdCompare{Result: etcdEqual, Target: etcdCreate, Key: []byte(key), CreateRevision: new(int64)}
	if exists {
		c.Result = etcdGreater
	}
	return c
}

// EtcdEquals returns the condition that a key has a value.
func EtcdEquals(key string, value []byte) *EtcdCompare {
	return &EtcdCompare{Result: etcdEqual, Target: etcdOfValue, Key: []byte(key), Value: append([]byte{}, value...)}
}

// Reset implements the interface by which gRPC recognizes a message.
func (m *EtcdTxn) Reset() { *m = EtcdTxn{} }

// String returns the name of the message.
func (*EtcdTxn) String() string { return "etcd transaction" }

// ProtoMessage marks a message.
func (*EtcdTxn) ProtoMessage() {}

// Reset implements the interface by which gRPC recognizes a message.
func (m *EtcdTxnResponse) Reset() { *m = EtcdTxnResponse{} }

// String returns the name of the message.
func (*EtcdTxnResponse) String() string { return "response to an etcd transaction" }

// ProtoMessage marks a message.
func (*EtcdTxnResponse) ProtoMessage() {}

// Keys of garbage collection in PD's etcd (PD: pkg/utils/keypath/absolute_key_path.go). Timestamps are decimal.
const (
	// SavedSafePointKey has the txn safe point.
	SavedSafePointKey = "/tidb/store/gcworker/saved_safe_point"
	// MinStartTSPrefix begins a key for each TiDB server, with the start timestamp of its oldest transaction.
	MinStartTSPrefix = "/tidb/server/minstartts/"
	// TiDBKeyspacesPrefix and the id of a keyspace stand before both for a keyspace.
	TiDBKeyspacesPrefix = "/keyspaces/tidb/"
)

// GCRevisionKey returns the key that a PD with GC states writes with every change of them.
func GCRevisionKey(cluster uint64) string { return gcPrefix(cluster) + "gc_state_revision" }

// ServicePrefix returns what stands before the name in the key of a [ServiceSafePoint].
func ServicePrefix(cluster uint64) string { return gcPrefix(cluster) + "safe_point/service/" }

func gcPrefix(cluster uint64) string { return "/pd/" + strconv.FormatUint(cluster, 10) + "/gc/" }

// ServiceSafePoint is a service safe point as PD stores it, in JSON (PD: pkg/storage/endpoint/gc_safe_point.go).
type ServiceSafePoint struct {
	Name string `json:"service_id"`
	// Expires is the last second, since 1970, during which it holds.
	Expires int64  `json:"expired_at"`
	TS      uint64 `json:"safe_point"`
}
