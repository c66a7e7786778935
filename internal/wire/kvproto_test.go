package wire

import (
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// The test decodes encoded requests with kvproto's generated code and compares each field. A round trip would miss two
// fields that are swapped in both the encoder and the decoder.
func TestRequestFieldsMatchKvproto(t *testing.T) {
	key, primary := []byte("k"), []byte("p")
	for _, c := range []struct {
		request ports.Request
		want    message
	}{
		{
			&ports.CheckTxnStatusRequest{
				Primary: primary, LockTS: 1, CallerStartTS: 2, CurrentTS: 3, RollbackIfNotExist: true, VerifyIsPrimary: true,
			},
			&kvrpcpb.CheckTxnStatusRequest{
				PrimaryKey: primary, LockTs: 1, CallerStartTs: 2, CurrentTs: 3, RollbackIfNotExist: true, VerifyIsPrimary: true,
			},
		},
		{
			&ports.CheckTxnStatusRequest{ForceSyncCommit: true, ResolvingPessimisticLock: true},
			&kvrpcpb.CheckTxnStatusRequest{ForceSyncCommit: true, ResolvingPessimisticLock: true},
		},
		{
			&ports.ResolveLockRequest{StartTS: 1, CommitTS: 2, Keys: [][]byte{key}},
			&kvrpcpb.ResolveLockRequest{StartVersion: 1, CommitVersion: 2, Keys: [][]byte{key}},
		},
		{
			&ports.TxnHeartBeatRequest{Primary: primary, StartTS: 1, AdviseLockTTL: 2, MinCommitTS: 3},
			&kvrpcpb.TxnHeartBeatRequest{PrimaryLock: primary, StartVersion: 1, AdviseLockTtl: 2, MinCommitTs: 3},
		},
		{
			&ports.PessimisticRollbackRequest{Keys: [][]byte{key}, StartTS: 1, ForUpdateTS: 2},
			&kvrpcpb.PessimisticRollbackRequest{Keys: [][]byte{key}, StartVersion: 1, ForUpdateTs: 2},
		},
		{
			&ports.RawPutRequest{Key: key, Value: primary, TTL: 3, CF: "lock"},
			&kvrpcpb.RawPutRequest{Key: key, Value: primary, Ttl: 3, Cf: "lock"},
		},
	} {
		body := (&Encoder{}).Append(nil, 0, &ports.Header{}, c.request)
		got := reflect.New(reflect.TypeOf(c.want).Elem())
		require.NoError(t, got.Interface().(message).Unmarshal(body))
		got.Elem().FieldByName("Context").SetZero()
		require.Equal(t, c.want, got.Interface())
	}
}

// The test decodes responses that kvproto's generated code has encoded, and compares each field.
func TestReplyFieldsMatchKvproto(t *testing.T) {
	for _, c := range []struct {
		sent message
		want ports.Reply
	}{
		{
			&kvrpcpb.CheckTxnStatusResponse{LockTtl: 1, CommitVersion: 2, Action: kvrpcpb.Action_TTLExpireRollback},
			&ports.CheckTxnStatusReply{TTL: 1, CommitTS: 2, Action: ports.ActionTTLExpireRollback},
		},
		{
			&kvrpcpb.CheckTxnStatusResponse{Action: kvrpcpb.Action_LockNotExistRollback},
			&ports.CheckTxnStatusReply{Action: ports.ActionLockNotExistRollback},
		},
		{&kvrpcpb.CommitResponse{CommitVersion: 7}, &ports.CommitReply{CommitTS: 7}},
		{&kvrpcpb.PrewriteResponse{MinCommitTs: 1, OnePcCommitTs: 2}, &ports.PrewriteReply{MinCommitTS: 1, OnePCCommitTS: 2}},
		{
			&kvrpcpb.RawCASResponse{Succeed: true, PreviousNotExist: true},
			&ports.RawCompareAndSwapReply{Succeeded: true, PreviousAbsent: true},
		},
		{&kvrpcpb.RawGetKeyTTLResponse{Ttl: 5}, &ports.RawGetKeyTTLReply{TTL: 5}},
		{&kvrpcpb.RawGetKeyTTLResponse{NotFound: true}, &ports.RawGetKeyTTLReply{NotFound: true}},
	} {
		got, err := (&Decoder{}).Decode(c.want.Verb(), marshal(t, c.sent))
		require.NoError(t, err)
		requireSame(t, c.want, got)
	}
}
