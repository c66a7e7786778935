package store

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A snapshot read that skipped the in-memory locks could miss an async commit below its read timestamp.
func TestEverySnapshotReadMeetsInMemoryLocks(t *testing.T) {
	key := []byte("k")
	locks := new(mvcc.Engine).Prepare(mvcc.StoreState{}, &ports.PrewriteRequest{
		Mutations: []ports.Mutation{{Kind: ports.KindPut, Key: key}}, Primary: key, StartTS: 10, UseAsyncCommit: true,
	})
	memory := memoryLocks{{locks: locks}}
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		if !v.ReadsSnapshot() {
			continue
		}
		req := ports.NewRequest(v)
		for s, i := reflect.ValueOf(req).Elem(), 0; i < s.NumField(); i++ {
			switch f := s.Field(i).Addr().Interface().(type) {
			case *[]byte:
				*f = key
			case *[][]byte:
				*f = [][]byte{key}
			case *[]ports.KeyRange:
				*f = []ports.KeyRange{{}}
			case *ports.Timestamp:
				*f = 20
			}
		}
		require.True(t, memory.Meets(&ports.Header{}, req, ports.NewReply(v)), v.Command().Name)
	}
}
