package mvcc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestClonedEngineCanBeEmptiedAndRefilled(t *testing.T) {
	var e Engine
	put := func(key string) {
		var reply ports.RawWriteReply
		e.Raw(1).Put(&ports.RawPutRequest{Key: []byte(key), Value: []byte(key)}, &reply)
		require.Empty(t, reply.Text)
	}
	put("a")
	old := e.Clone()
	e.Raw(1).Delete(&ports.RawDeleteRequest{Key: []byte("a")}, &ports.RawWriteReply{})
	require.Zero(t, e.RawLen())
	put("b")
	put("c")
	require.Equal(t, 2, e.RawLen())
	require.Equal(t, 1, old.RawLen())
}
