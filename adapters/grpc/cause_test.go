package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// gRPC errors map to cause kinds. Only some kinds, such as CauseOtherCluster, prove that nothing was executed.
func TestGRPCErrorsMapToCauses(t *testing.T) {
	for _, tt := range []struct {
		code       codes.Code
		text, want string
		kind       ports.CauseKind
	}{
		{codes.InvalidArgument, "the cluster id of the request does not match the TiKV cluster",
			"the store belongs to another cluster", ports.CauseOtherCluster},
		{codes.InvalidArgument, "cluster of request=1 does not match TiKV cluster id=7392",
			"the store belongs to cluster 7392", ports.CauseOtherCluster},
		{codes.InvalidArgument, `RpcFailure(RpcStatus { message: "cluster of request=1 does not match TiKV cluster id=12" })`,
			"the store belongs to cluster 12", ports.CauseOtherCluster},
		{codes.InvalidArgument, "cluster id=", "the store belongs to another cluster", ports.CauseOtherCluster},
		{codes.InvalidArgument, "RemoteStopped", "gRPC: InvalidArgument: RemoteStopped", ports.CauseRejected},
		{codes.Unavailable, "cluster id=7", "gRPC: Unavailable: cluster id=7", ports.CauseConnection},
		{codes.Unimplemented, "unknown service", "gRPC: Unimplemented: unknown service", ports.CauseUnimplemented},
		{codes.Unauthenticated, "who are you", "gRPC: Unauthenticated: who are you", ports.CauseRejected},
		{codes.Canceled, "context canceled", "gRPC: Canceled: context canceled", ports.CauseConnection},
		{codes.Aborted, "", "gRPC: Aborted", ports.CauseConnection},
		{codes.Internal, "bad key: [107, 101, 121]", "gRPC: Internal: bad key: [?]", ports.CauseConnection},
	} {
		got := causeOf(status.Error(tt.code, tt.text))
		require.Equal(t, ports.Cause{Kind: tt.kind, Text: tt.want}, got, tt.text)
	}
}
