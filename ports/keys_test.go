package ports_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// keyFields classifies every byte-string field of this package. "user" is a user key, which core/key encodes in
// requests and decodes in replies. "pd" is a region bound in PD's key space. "value" is not a key. A new field must be
// added here, so that its encoding is not forgotten.
var keyFields = map[string]string{
	"KeyRange.Start": "owner", "KeyRange.End": "owner", // the enclosing struct determines the key space
	"KV.Key": "user", "KV.Value": "value",
	"Pair.Key": "user", "Pair.Value": "value",
	"Mutation.Key": "user", "Mutation.Value": "value",
	"Lock.Key": "user", "Lock.Primary": "user", "Lock.Secondaries": "user",
	"KeyError.Key": "user", "KeyError.Primary": "user",
	"RegionFault.BucketKeys": "pd",
	"Buckets.Keys":           "pd",
	"Region.Range":           "pd", "StoreSafeTSRequest.Range": "pd",
	"Ask.Key": "pd", "Ask.Until": "pd", "Query.Key": "pd", "Query.End": "pd", "Fact.Key": "pd",
	"Ask.Keys": "pd", "Query.Keys": "pd",
	"LeftLocks.Keys": "user", "OpaqueRequest.Data": "value", "OpaqueReply.Data": "value",

	"CoprocessorRequest.Ranges": "user", "CoprocessorTask.Ranges": "user", "CoprocessorRequest.Data": "value",
	"CoprocessorResult.Data": "value",

	"GetRequest.Key": "user", "BatchGetRequest.Keys": "user", "ScanRequest.Range": "user",
	"PrewriteRequest.Secondaries": "user", "CheckSecondaryLocksRequest.Keys": "user",
	"PessimisticLockRequest.Primary": "user", "PessimisticLockReply.Values": "value", "LockResult.Value": "value",
	"RawChecksumRequest.Ranges": "user", "RawBatchScanRequest.Ranges": "user",
	"RawCoprocessorRequest.Ranges": "user", "RawCoprocessorRequest.Data": "value", "RawCoprocessorReply.Data": "value",
	"DeleteRangeRequest.Range": "user", "SplitRegionRequest.Keys": "user",
	"UnsafeDestroyRangeRequest.Range": "user", "PrepareFlashbackToVersionRequest.Range": "user",
	"FlashbackToVersionRequest.Range": "user",
	"ScanLockRequest.Range":           "user",
	"FlushRequest.Primary":            "user", "BufferBatchGetRequest.Keys": "user",
	"MvccGetByKeyRequest.Key": "user", "MvccGetByStartTSReply.Key": "user", "MvccValue.Value": "value",
	"MvccLock.Primary": "user", "MvccLock.Secondaries": "user", "MvccLock.ShortValue": "value",
	"MvccWrite.ShortValue": "value",
	"WaitFor.Key":          "user", "WaitFor.ResourceGroupTag": "label", "Header.ResourceGroupTag": "label",
	"PrewriteRequest.Primary": "user", "CommitRequest.Keys": "user", "CommitRequest.Primary": "user",
	"BatchRollbackRequest.Keys": "user", "CheckTxnStatusRequest.Primary": "user",
	"ResolveLockRequest.Keys": "user", "TxnHeartBeatRequest.Primary": "user",
	"PessimisticRollbackRequest.Keys": "user",
	"RawGetRequest.Key":               "user", "RawBatchGetRequest.Keys": "user", "RawPutRequest.Key": "user",
	"RawPutRequest.Value": "value", "RawDeleteRequest.Key": "user", "RawBatchDeleteRequest.Keys": "user",
	"RawDeleteRangeRequest.Range": "user", "RawScanRequest.Range": "user", "RawGetKeyTTLRequest.Key": "user",
	"RawCompareAndSwapRequest.Key": "user", "RawCompareAndSwapRequest.Value": "value",
	"RawCompareAndSwapRequest.Previous": "value",
	"GetReply.Value":                    "value", "RawGetReply.Value": "value", "RawCompareAndSwapReply.Previous": "value",
}

// requests and replies have an empty request and an empty reply of each command.
var requests, replies = func() (requests []ports.Request, replies []ports.Reply) {
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		requests, replies = append(requests, ports.NewRequest(v)), append(replies, ports.NewReply(v))
	}
	return requests, replies
}()

func TestEveryKeyFieldIsClassified(t *testing.T) {
	found := map[string]bool{}
	seen := map[reflect.Type]bool{}
	for _, r := range requests {
		collectKeyFields(reflect.TypeOf(r), seen, found)
	}
	for _, r := range replies {
		collectKeyFields(reflect.TypeOf(r), seen, found)
	}
	for _, v := range []any{ports.Region{}, ports.Ask{}, ports.Query{}, ports.Fact{}, ports.Event{}, ports.Header{}} {
		collectKeyFields(reflect.TypeOf(v), seen, found)
	}
	var missing, obsolete []string
	for f := range found {
		if keyFields[f] == "" {
			missing = append(missing, f)
		}
	}
	for f := range keyFields {
		if !found[f] {
			obsolete = append(obsolete, f)
		}
	}
	slices.Sort(missing)
	slices.Sort(obsolete)
	require.Empty(t, missing, "fields without a key space")
	require.Empty(t, obsolete, "classified fields that do not exist")
}

func collectKeyFields(typ reflect.Type, seen map[reflect.Type]bool, found map[string]bool) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct || seen[typ] {
		return
	}
	seen[typ] = true
	keyTypes := []reflect.Type{
		reflect.TypeFor[[]byte](), reflect.TypeFor[[][]byte](), reflect.TypeFor[ports.KeyRange](),
		reflect.TypeFor[[]ports.KeyRange](),
	}
	for i := range typ.NumField() {
		f := typ.Field(i)
		if slices.Contains(keyTypes, f.Type) {
			found[typ.Name()+"."+f.Name] = true
		}
		collectKeyFields(f.Type, seen, found)
	}
}

func TestEveryVerbHasItsRequestAndReply(t *testing.T) {
	hasRequest, hasReply := map[ports.Verb]bool{}, map[ports.Verb]bool{}
	for _, r := range requests {
		require.False(t, hasRequest[r.Verb()], "two requests of verb %d", r.Verb())
		hasRequest[r.Verb()] = true
	}
	for _, r := range replies {
		hasReply[r.Verb()] = true
		require.Nil(t, r.Region())
	}
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		require.True(t, hasRequest[v], "no request of verb %d", v)
		require.True(t, hasReply[v], "no reply of verb %d", v)
		require.Equal(t, v, ports.NewRequest(v).Verb())
		require.Equal(t, v, ports.NewReply(v).Verb())
	}
	for _, v := range []ports.Verb{ports.VerbNone, ports.Verb(ports.Verbs)} {
		require.Nil(t, ports.NewRequest(v))
		require.Nil(t, ports.NewReply(v))
	}
}

func TestReplyCarriesItsRegionFault(t *testing.T) {
	fault := &ports.RegionFault{Kind: ports.FaultNotLeader}
	r := &ports.GetReply{ReplyHeader: ports.ReplyHeader{Fault: fault}}
	require.Same(t, fault, ports.Reply(r).Region())
}
