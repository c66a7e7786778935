package main

// changes lists the patches that adapt client-go of May 2025 to the dependencies that it has required since August
// 2026.
var changes = []struct{ file, old, new string }{
	// In PD's client, GetStore takes options, and resource control needs more properties of a request.
	{
		"util/pd_interceptor.go", "GetStore(ctx context.Context, storeID uint64) (",
		"GetStore(ctx context.Context, storeID uint64, opts ...opt.GetStoreOption) (",
	},
	{"util/pd_interceptor.go", "m.Client.GetStore(ctx, storeID)", "m.Client.GetStore(ctx, storeID, opts...)"},
	{
		"internal/resourcecontrol/resource_control.go", "import (",
		"import (\n\t\"github.com/tikv/pd/client/resource_group/controller\"\n",
	},
	{
		"internal/resourcecontrol/resource_control.go", "// IsWrite returns",
		"func (*RequestInfo) RequestSize() uint64 { return 0 }\n" +
			"func (*ResponseInfo) ResponseSize() uint64 { return 0 }\n" +
			"func (*RequestInfo) AccessLocationType() controller.AccessLocationType { return controller.AccessUnknown }\n\n" +
			"// IsWrite returns",
	},
	// gRPC has removed the receive buffer pool.
	{"internal/client/client.go", "experimental.WithRecvBufferPool(grpc.NewSharedBufferPool())", "grpc.EmptyDialOption{}"},
	{"internal/client/client.go", "\t\"google.golang.org/grpc/experimental\"\n", ""},
	// In kvproto, a keyspace is now given by either an ID or an identity.
	{
		"internal/apicodec/codec.go", "r.Context.KeyspaceId = uint32(c.GetKeyspaceID())",
		"r.Context.Keyspace = &kvrpcpb.Context_KeyspaceId{KeyspaceId: uint32(c.GetKeyspaceID())}",
	},
	{"internal/apicodec/codec.go", "meta.KeyspaceId = r.Context.KeyspaceId", ""},
	{"internal/apicodec/codec.go", "compact.KeyspaceId = r.Context.KeyspaceId", ""},
	{"internal/apicodec/codec_v2.go", "keyspaceMeta.Id", "keyspaceMeta.GetId()"},
	{"internal/locate/pd_codec.go", "meta.Id", "meta.GetId()"},
	{"tikv/test_util.go", "keyspaceMeta.Id", "keyspaceMeta.GetId()"},
}
