package script

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestCanTargetPrimaryAgreesWithTargetsPrimary(t *testing.T) {
	a := []byte("a")
	for _, req := range []ports.Request{
		&ports.PrewriteRequest{Primary: a, Mutations: []ports.Mutation{{Key: a}}},
		&ports.CommitRequest{Primary: a, Keys: [][]byte{a}}, &ports.CheckTxnStatusRequest{}, &ports.TxnHeartBeatRequest{},
		&ports.GetRequest{}, &ports.BatchRollbackRequest{}, &ports.ScanRequest{}, &ports.RawPutRequest{},
	} {
		require.Equal(t, targetsPrimary(req), canTargetPrimary(req.Verb()), "%v", req.Verb())
	}
}
