package monitor_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestFatalRequestsAreReported(t *testing.T) {
	list := func(keys ...string) (list [][]byte) {
		for _, k := range keys {
			list = append(list, []byte(k))
		}
		return list
	}
	mutations := func(keys ...string) (all []ports.Mutation) {
		for _, k := range keys {
			all = append(all, ports.Mutation{Key: []byte(k)})
		}
		return all
	}
	pairs := func(keys ...string) (all []ports.KV) {
		for _, k := range keys {
			all = append(all, ports.KV{Key: []byte(k)})
		}
		return all
	}
	for keys, wrong := range map[*[]string]bool{
		{}: false, {"a", "b", "c"}: false, {"c", "a", "b"}: false,
		{"a", "a"}: true, {"b", "a", "b"}: true, {"b", "a", "a"}: true,
	} {
		for _, req := range []ports.Request{
			&ports.PrewriteRequest{Mutations: mutations(*keys...)},
			&ports.PessimisticLockRequest{Mutations: mutations(*keys...)},
			&ports.FlushRequest{Mutations: mutations(*keys...)}, &ports.RawBatchPutRequest{Pairs: pairs(*keys...)},
			&ports.CommitRequest{Keys: list(*keys...)}, &ports.BatchRollbackRequest{Keys: list(*keys...)},
			&ports.PessimisticRollbackRequest{Keys: list(*keys...)}, &ports.ResolveLockRequest{Keys: list(*keys...)},
			&ports.RawBatchDeleteRequest{Keys: list(*keys...)},
		} {
			d := newDisk()
			d.Submitted(req)
			require.Equal(t, wrong, len(d.Wrong) > 0, "%T %v", req, *keys)
		}
	}
	for end, wrong := range map[string]bool{"a": true, "b": false, "c": false, "": false} {
		d := newDisk()
		d.Submitted(&ports.RawScanRequest{Range: ports.KeyRange{Start: []byte("b"), End: []byte(end)}})
		require.Equal(t, wrong, len(d.Wrong) > 0, "up to %q", end)
	}
	for ts, wrong := range map[ports.Timestamp]bool{1000: false, 1001: true, ports.MaxTimestamp: false} {
		d := newDisk()
		d.Submitted(&ports.GetRequest{TS: ts})
		require.Equal(t, wrong, len(d.Wrong) > 0, "%d", ts)
	}
}
