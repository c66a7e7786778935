package pd

import (
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/pd/client/pkg/caller"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// header is the header of every request to PD. Immutable.
type header = *pdpb.RequestHeader

func newHeader(cluster uint64) header {
	return &pdpb.RequestHeader{
		ClusterId: cluster, CallerId: string(caller.GetCallerID()), CallerComponent: "tikvx",
	}
}

// scope is the keyspace scope of a GC request. Immutable.
type scope = *pdpb.KeyspaceScope

// keyspaceOf returns the configured keyspace, or NullKeyspace if there is none.
func keyspaceOf(cfg *Config) ports.KeyspaceID {
	if cfg.Keyspace != nil {
		return *cfg.Keyspace
	}
	return ports.NullKeyspace
}

func scopeOf(id ports.KeyspaceID) scope {
	return &pdpb.KeyspaceScope{Keyspace: &pdpb.KeyspaceScope_KeyspaceId{KeyspaceId: uint32(id)}}
}

// unsupportedMethod records the connection whose server does not implement an RPC method. The method is tried again on
// a new connection, because the server may have been upgraded.
type unsupportedMethod struct {
	conn atomic.Pointer[grpc.ClientConn]
}

func (l *unsupportedMethod) appliesTo(conn *grpc.ClientConn) bool { return l.conn.Load() == conn }

// record reports whether err says that the server does not implement the method, and remembers the connection if so.
func (l *unsupportedMethod) record(conn *grpc.ClientConn, err error) bool {
	if status.Code(err) != codes.Unimplemented {
		return false
	}
	l.conn.Store(conn)
	return true
}
