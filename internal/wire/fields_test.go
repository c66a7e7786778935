package wire

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// exchange has the kvproto request and response types of one command. requestBase, if set, returns the request to start
// from when a test sets a single field.
type exchange struct {
	verb        ports.Verb
	request     message
	response    message
	requestBase func() message
}

func exchanges() []exchange {
	return append([]exchange{
		{verb: ports.VerbGet, request: &kvrpcpb.GetRequest{}, response: &kvrpcpb.GetResponse{}},
		{verb: ports.VerbBatchGet, request: &kvrpcpb.BatchGetRequest{}, response: &kvrpcpb.BatchGetResponse{}},
		{verb: ports.VerbScan, request: &kvrpcpb.ScanRequest{}, response: &kvrpcpb.ScanResponse{}},
		{verb: ports.VerbPrewrite, request: &kvrpcpb.PrewriteRequest{}, response: &kvrpcpb.PrewriteResponse{}},
		{verb: ports.VerbCommit, request: &kvrpcpb.CommitRequest{}, response: &kvrpcpb.CommitResponse{}},
		{
			verb: ports.VerbBatchRollback, request: &kvrpcpb.BatchRollbackRequest{},
			response: &kvrpcpb.BatchRollbackResponse{},
		},
		{
			verb: ports.VerbCheckTxnStatus, request: &kvrpcpb.CheckTxnStatusRequest{},
			response: &kvrpcpb.CheckTxnStatusResponse{},
		},
		{verb: ports.VerbResolveLock, request: &kvrpcpb.ResolveLockRequest{}, response: &kvrpcpb.ResolveLockResponse{}},
		{verb: ports.VerbTxnHeartBeat, request: &kvrpcpb.TxnHeartBeatRequest{}, response: &kvrpcpb.TxnHeartBeatResponse{}},
		{
			verb: ports.VerbPessimisticRollback, request: &kvrpcpb.PessimisticRollbackRequest{},
			response: &kvrpcpb.PessimisticRollbackResponse{},
		},
		{verb: ports.VerbRawGet, request: &kvrpcpb.RawGetRequest{}, response: &kvrpcpb.RawGetResponse{}},
		{verb: ports.VerbRawBatchGet, request: &kvrpcpb.RawBatchGetRequest{}, response: &kvrpcpb.RawBatchGetResponse{}},
		{verb: ports.VerbRawPut, request: &kvrpcpb.RawPutRequest{}, response: &kvrpcpb.RawPutResponse{}},
		{
			verb: ports.VerbRawBatchPut, request: &kvrpcpb.RawBatchPutRequest{}, response: &kvrpcpb.RawBatchPutResponse{},
			requestBase: func() message { return &kvrpcpb.RawBatchPutRequest{Pairs: []*kvrpcpb.KvPair{{}}} },
		},
		{verb: ports.VerbRawDelete, request: &kvrpcpb.RawDeleteRequest{}, response: &kvrpcpb.RawDeleteResponse{}},
		{
			verb: ports.VerbRawBatchDelete, request: &kvrpcpb.RawBatchDeleteRequest{},
			response: &kvrpcpb.RawBatchDeleteResponse{},
		},
		{
			verb: ports.VerbRawDeleteRange, request: &kvrpcpb.RawDeleteRangeRequest{},
			response: &kvrpcpb.RawDeleteRangeResponse{},
		},
		{verb: ports.VerbRawScan, request: &kvrpcpb.RawScanRequest{}, response: &kvrpcpb.RawScanResponse{}},
		{verb: ports.VerbRawGetKeyTTL, request: &kvrpcpb.RawGetKeyTTLRequest{}, response: &kvrpcpb.RawGetKeyTTLResponse{}},
		{verb: ports.VerbRawCompareAndSwap, request: &kvrpcpb.RawCASRequest{}, response: &kvrpcpb.RawCASResponse{}},
		{
			verb: ports.VerbCheckSecondaryLocks, request: &kvrpcpb.CheckSecondaryLocksRequest{},
			response: &kvrpcpb.CheckSecondaryLocksResponse{},
		},
		{
			verb: ports.VerbPessimisticLock, request: &kvrpcpb.PessimisticLockRequest{},
			response: &kvrpcpb.PessimisticLockResponse{},
		},
		{verb: ports.VerbScanLock, request: &kvrpcpb.ScanLockRequest{}, response: &kvrpcpb.ScanLockResponse{}},
		{verb: ports.VerbFlush, request: &kvrpcpb.FlushRequest{}, response: &kvrpcpb.FlushResponse{}},
		{
			verb: ports.VerbBufferBatchGet, request: &kvrpcpb.BufferBatchGetRequest{},
			response: &kvrpcpb.BufferBatchGetResponse{},
		},
		{
			verb: ports.VerbStoreSafeTS, request: &kvrpcpb.StoreSafeTSRequest{},
			response: &kvrpcpb.StoreSafeTSResponse{},
		},
		{
			verb: ports.VerbBroadcastTxnStatus, request: &kvrpcpb.BroadcastTxnStatusRequest{},
			response: &kvrpcpb.BroadcastTxnStatusResponse{},
		},
		{verb: ports.VerbMvccGetByKey, request: &kvrpcpb.MvccGetByKeyRequest{}, response: &kvrpcpb.MvccGetByKeyResponse{}},
		{
			verb: ports.VerbMvccGetByStartTS, request: &kvrpcpb.MvccGetByStartTsRequest{},
			response: &kvrpcpb.MvccGetByStartTsResponse{},
		},
		{verb: ports.VerbCoprocessor, request: &coprocessor.Request{}, response: &coprocessor.Response{}},
	}, adminExchanges()...)
}

// unused lists the fields that are not converted, with the reason.
var unused = map[string]string{
	"Context.Term":           "for an optional check of the Raft term",
	"Context.SyncLog":        "TiKV ignores it since 2.0",
	"Context.RecordTimeStat": "TiKV reports execution details without it",
	"Context.RecordScanStat": "TiKV reports execution details without it",
	"Context.AppliedIndex":   "for TiFlash",
	"Context.TraceContext":   "for spans that stores export themselves",
	"Context.KeyspaceName":   "TiKV knows keyspaces by their numbers",
	"Context.Keyspace":       "the null keyspace, unless ApiVersion is V2",
	"Context.BucketsVersion": "TiKV checks it for coprocessor requests only",
	"Context.SourceStmt":     "for SQL statements of TiDB",

	"Consumption.RRU":                      "TiKV ignores it in a penalty",
	"Consumption.WRU":                      "TiKV ignores it in a penalty",
	"Consumption.ReadBytes":                "TiKV ignores it in a penalty",
	"Consumption.SqlLayerCpuTimeMs":        "TiKV ignores it in a penalty",
	"Consumption.KvReadRpcCount":           "TiKV ignores it in a penalty",
	"Consumption.KvWriteRpcCount":          "TiKV ignores it in a penalty",
	"Consumption.ReadCrossAzTrafficBytes":  "TiKV ignores it in a penalty",
	"Consumption.WriteCrossAzTrafficBytes": "TiKV ignores it in a penalty",
	"Consumption.TikvRUV2":                 "TiKV ignores it in a penalty",
	"Consumption.TidbRUV2":                 "TiKV ignores it in a penalty",
	"Consumption.TiflashRUV2":              "TiKV ignores it in a penalty",

	"PrewriteRequest.TxnFileChunks":             "for TiDB's file-based transactions",
	"CommitRequest.UseAsyncCommit":              "the client does not set it",
	"CommitRequest.IsTxnFile":                   "for TiDB's file-based transactions",
	"BatchRollbackRequest.IsTxnFile":            "for TiDB's file-based transactions",
	"ResolveLockRequest.IsAsync":                "for requests of TiDB's background worker",
	"TxnHeartBeatRequest.IsTxnFile":             "for TiDB's file-based transactions",
	"GetResponse.ExecDetailsV2":                 "StoreTimes reads it for observers",
	"BatchGetResponse.ExecDetailsV2":            "StoreTimes reads it for observers",
	"PrewriteResponse.ExecDetailsV2":            "StoreTimes reads it for observers",
	"CommitResponse.ExecDetailsV2":              "StoreTimes reads it for observers",
	"BatchRollbackResponse.ExecDetailsV2":       "StoreTimes reads it for observers",
	"CheckTxnStatusResponse.ExecDetailsV2":      "StoreTimes reads it for observers",
	"ResolveLockResponse.ExecDetailsV2":         "StoreTimes reads it for observers",
	"TxnHeartBeatResponse.ExecDetailsV2":        "StoreTimes reads it for observers",
	"PessimisticRollbackResponse.ExecDetailsV2": "StoreTimes reads it for observers",

	"CheckSecondaryLocksResponse.ExecDetailsV2": "StoreTimes reads it for observers",
	"PessimisticLockResponse.ExecDetailsV2":     "StoreTimes reads it for observers",
	"PessimisticLockResponse.CommitTs":          "deprecated: TiKV does not set it",
	"PessimisticLockResponse.Value":             "deprecated: TiKV does not set it",
	"ScanLockResponse.ExecDetailsV2":            "StoreTimes reads it for observers",
	"FlushResponse.ExecDetailsV2":               "StoreTimes reads it for observers",
	"BufferBatchGetResponse.ExecDetailsV2":      "StoreTimes reads it for observers",
	"Deadlock.DeadlockKey":                      "TiKV does not set it",
	"PessimisticLockRequest.Force":              "deprecated: TiKV ignores it",
	"WaitForEntry.WaitTime":                     "TiKV does not set it",

	"Request.IsTraceEnabled":               "TiKV ignores it",
	"Request.ConnectionId":                 "names a session of TiDB in TiFlash's log",
	"Request.ConnectionAlias":              "names a session of TiDB in TiFlash's log",
	"Request.TableShardInfos":              "for TiDB's full-text search",
	"Request.VersionedRanges":              "for TiDB's full-text search",
	"Request.MaxKeysRead":                  "ends a page like PagingSizeBytes, and is wrong for plans with state",
	"StoreBatchTask.VersionedRanges":       "for TiDB's full-text search",
	"StoreBatchTask.BucketsVersion":        "TiKV uses the version in the request's context",
	"Response.ExecDetails":                 "replaced by ExecDetailsV2",
	"Response.ExecDetailsV2":               "StoreTimes reads it for observers",
	"StoreBatchTaskResponse.ExecDetailsV2": "StoreTimes reads it for observers",

	"RawBatchPutRequest.Ttl": "deprecated: each pair has its own",
	"KeyError.DebugInfo":     "debugging information, which contains keys",

	"NotLeader.RegionId":                   "known from the request",
	"IsWitness.RegionId":                   "known from the request",
	"RegionNotFound.RegionId":              "known from the request",
	"RegionNotInitialized.RegionId":        "known from the request",
	"KeyNotInRegion.Key":                   "known from the request",
	"KeyNotInRegion.RegionId":              "known from the request",
	"KeyNotInRegion.StartKey":              "the region is loaded from PD; these bounds have no epoch",
	"KeyNotInRegion.EndKey":                "the region is loaded from PD; these bounds have no epoch",
	"ServerIsBusy.AppliedIndex":            "TiKV does not set it",
	"RaftEntryTooLarge.RegionId":           "known from the request",
	"RaftEntryTooLarge.EntrySize":          "known from the request",
	"ReadIndexNotReady.RegionId":           "known from the request",
	"ProposalInMergingMode.RegionId":       "known from the request",
	"DataIsNotReady.RegionId":              "known from the request",
	"DataIsNotReady.PeerId":                "known from the request",
	"RecoveryInProgress.RegionId":          "known from the request",
	"FlashbackInProgress.RegionId":         "known from the request",
	"FlashbackInProgress.FlashbackStartTs": "for TiDB's flashback",
	"SplitRegionRequest.SplitKey":          "deprecated",
	"SplitRegionResponse.Left":             "deprecated",
	"SplitRegionResponse.Right":            "deprecated",
	"SplitRegionResponse.Errors":           "for TiDB's file-based transactions",
	"RawChecksumRequest.Algorithm":         "there is only one algorithm",
	"FlashbackNotPrepared.RegionId":        "known from the request",
	"MismatchPeerId.RequestPeerId":         "known from the request",
	"MismatchPeerId.StorePeerId":           "the region is loaded from PD",
	"StoreNotMatch.RequestStoreId":         "known from the request",
	"Region.EncryptionMeta":                "for internal use by TiKV",
	"Region.IsInFlashback":                 "for TiDB's flashback",
	"Region.FlashbackStartTs":              "for TiDB's flashback",
}

// mappedToText lists the fields that become the text of a region error.
var mappedToText = []string{
	"ServerIsBusy.Reason", "DiskFull.Reason", "ReadIndexNotReady.Reason", "UndeterminedResult.Message",
}

// TestEveryFieldIsMappedOrListed sets one field of one message at a time, and converts the message to the types of
// ports and back. The field must have the same value, or be listed in unused.
func TestEveryFieldIsMappedOrListed(t *testing.T) {
	met := map[string]bool{}
	for _, x := range exchanges() {
		encoder, decoder := &Encoder{}, &Decoder{}
		request := func(body []byte) ([]byte, error) {
			r, err := DecodeRequest(x.verb, body)
			if err != nil {
				return nil, err
			}
			return encoder.Append(nil, r.Cluster, &r.Header, r.Request), nil
		}
		response := func(body []byte) ([]byte, error) {
			r, err := decoder.Decode(x.verb, body)
			if err != nil {
				return nil, err
			}
			return AppendReply(nil, r), nil
		}
		checkFields(t, x.request, x.requestBase, request, met)
		checkFields(t, x.response, nil, response, met)
	}
	for name := range unused {
		require.True(t, met[name], "no message has the unused field %s", name)
	}
	for _, name := range mappedToText {
		require.True(t, met[name], name)
	}
}

func checkFields(
	t *testing.T, m message, base func() message, through func([]byte) ([]byte, error), met map[string]bool,
) {
	root := reflect.TypeOf(m).Elem()
	if base == nil {
		base = func() message { return reflect.New(root).Interface().(message) }
	}
	for _, path := range leafPaths(root, nil, nil) {
		var names []string
		for _, step := range path {
			names = append(names, step.name)
			met[step.name] = true
		}
		if names[0] == "RawBatchPutRequest.Pairs" && (names[1] == "KvPair.Error" || names[1] == "KvPair.CommitTs") {
			continue // the pairs of a request have only keys and values
		}
		last := names[len(names)-1]
		sent := base()
		set(reflect.ValueOf(sent).Elem(), path)
		body := marshal(t, sent)
		require.NotEmpty(t, body)
		back, err := through(body)
		require.NoError(t, err, "%v", names)
		got := reflect.New(root).Interface().(message)
		require.NoError(t, got.Unmarshal(back))
		survived := reflect.DeepEqual(get(reflect.ValueOf(got).Elem(), path), get(reflect.ValueOf(sent).Elem(), path))
		switch {
		case unused[last] != "" && (last != "Context.BucketsVersion" || names[0] != "Request.Context"):
			require.False(t, survived, "%v is converted, but listed as unused", names)
		case slices.Contains(mappedToText, last):
			require.Contains(t, string(back), "x", "%v", names)
		default:
			require.True(t, survived, "%v is neither converted nor listed as unused", names)
		}
	}
}

// step is one field on the path from a message to a leaf.
type step struct {
	name  string
	index int
}

// leafPaths returns the paths to all scalar fields, and to all submessages that have no converted field.
func leafPaths(typ reflect.Type, path []step, ancestors []reflect.Type) [][]step {
	if slices.Contains(ancestors, typ) {
		return nil
	}
	ancestors = append(slices.Clone(ancestors), typ)
	var all [][]step
	for i := range typ.NumField() {
		f := typ.Field(i)
		if strings.HasPrefix(f.Name, "XXX_") {
			continue
		}
		here := append(slices.Clone(path), step{name: typ.Name() + "." + f.Name, index: i})
		inner := messageType(f.Type)
		if inner == nil || unused[typ.Name()+"."+f.Name] != "" || len(ancestors) > 4 {
			all = append(all, here)
			continue
		}
		deeper := leafPaths(inner, here, ancestors)
		if !slices.ContainsFunc(deeper, func(p []step) bool { return unused[p[len(p)-1].name] == "" }) {
			deeper = append(deeper, here)
		}
		all = append(all, deeper...)
	}
	return all
}

// messageType returns the message type of a singular or repeated message field, and nil for any other field.
func messageType(typ reflect.Type) reflect.Type {
	if typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() == reflect.Pointer && typ.Elem().Kind() == reflect.Struct {
		return typ.Elem()
	}
	return nil
}

// set sets the field at the end of a path, and every message on the path.
func set(v reflect.Value, path []step) {
	f := v.Field(path[0].index)
	if len(path) == 1 {
		setLeaf(f)
		return
	}
	if f.Kind() == reflect.Slice {
		f.Set(reflect.MakeSlice(f.Type(), 1, 1))
		f = f.Index(0)
	}
	if f.IsNil() {
		f.Set(reflect.New(f.Type().Elem()))
	}
	set(f.Elem(), path[1:])
}

func setLeaf(f reflect.Value) {
	switch f.Kind() {
	case reflect.Pointer:
		f.Set(reflect.New(f.Type().Elem()))
	case reflect.Bool:
		f.SetBool(true)
	case reflect.String:
		f.SetString("x")
	case reflect.Int32, reflect.Int64:
		f.SetInt(1)
	case reflect.Uint32, reflect.Uint64:
		f.SetUint(7)
	case reflect.Float64:
		f.SetFloat(7)
	case reflect.Interface:
		f.Set(reflect.ValueOf(&kvrpcpb.Context_KeyspaceId{KeyspaceId: 7}))
	case reflect.Slice:
		if f.Type().Elem().Kind() == reflect.Uint8 {
			f.SetBytes([]byte("x"))
			return
		}
		f.Set(reflect.MakeSlice(f.Type(), 1, 1))
		setLeaf(f.Index(0))
	default:
		panic("unknown kind of field: " + f.Kind().String())
	}
}

// get returns the field at the end of a path, nil if a message on the path is missing. For a message it returns
// whether it is set.
func get(v reflect.Value, path []step) any {
	f := v.Field(path[0].index)
	if len(path) == 1 {
		if f.Kind() == reflect.Pointer {
			return !f.IsNil()
		}
		return f.Interface()
	}
	if f.Kind() == reflect.Slice {
		if f.Len() == 0 {
			return nil
		}
		f = f.Index(0)
	}
	if f.IsNil() {
		return nil
	}
	return get(f.Elem(), path[1:])
}

func marshal(t interface{ Fatal(...any) }, m message) []byte {
	body := make([]byte, m.Size())
	if _, err := m.MarshalToSizedBuffer(body); err != nil {
		t.Fatal(err)
	}
	return body
}

// TestVerbsMatchTheService compares the names and field numbers of the commands with kvproto's description of the
// service.
func TestVerbsMatchTheService(t *testing.T) {
	client := reflect.TypeFor[tikvpb.TikvClient]()
	requests, responses := map[uint32]string{}, map[uint32]string{}
	collectCommands(&tikvpb.BatchCommandsRequest_Request{}, requests)
	collectCommands(&tikvpb.BatchCommandsResponse_Response{}, responses)
	require.NotEmpty(t, requests)
	for _, x := range exchanges() {
		c := x.verb.Command()
		method, ok := client.MethodByName(c.Method)
		require.True(t, ok, c.Method)
		require.Equal(t, reflect.TypeOf(x.request), method.Type.In(1), c.Method)
		require.Equal(t, reflect.TypeOf(x.response), method.Type.Out(0), c.Method)
		back, ok := VerbOf(Method(x.verb))
		require.True(t, ok)
		require.Equal(t, x.verb, back)
		require.Equal(t, c.Batch != 0, Batchable(x.verb))
		name := reflect.TypeOf(x.request).Elem().Name()
		if c.Batch == 0 {
			require.NotContains(t, slices.Collect(maps.Values(requests)), name, "BatchCommands has a command for it")
			continue
		}
		require.Equal(t, name, requests[c.Batch], c.Method)
		require.Equal(t, reflect.TypeOf(x.response).Elem().Name(), responses[c.Batch], c.Method)
	}
	_, ok := VerbOf(BatchCommands)
	require.False(t, ok)
	_, ok = VerbOf("")
	require.False(t, ok)
	require.Empty(t, Method(ports.VerbNone))
	const opaqueVerbs = 3
	require.Equal(t, ports.Verbs-1-opaqueVerbs, len(exchanges()))
}

// collectCommands adds the message type of each command in BatchCommands, by field number.
func collectCommands(m interface{ XXX_OneofWrappers() []any }, to map[uint32]string) {
	for _, w := range m.XXX_OneofWrappers() {
		f := reflect.TypeOf(w).Elem().Field(0)
		parts := strings.Split(f.Tag.Get("protobuf"), ",")
		var number uint32
		for _, c := range parts[1] {
			number = number*10 + uint32(c-'0')
		}
		to[number] = f.Type.Elem().Name()
	}
}
