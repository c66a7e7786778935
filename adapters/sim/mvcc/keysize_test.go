package mvcc

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A request has no effect if any of its keys exceeds 8 KiB in encoded form.
func TestLongKeysAreRejected(t *testing.T) {
	for size, rejected := range map[int]bool{7279: false, 7280: true} {
		mutations := []ports.Mutation{
			{Key: []byte("a"), Value: []byte("v")}, {Key: bytes.Repeat([]byte("k"), size), Value: []byte("v")},
		}
		for name, write := range map[string]func(*Engine) []ports.KeyError{
			"prewrite": func(e *Engine) []ports.KeyError {
				var reply ports.PrewriteReply
				e.Prewrite(&ports.PrewriteRequest{Mutations: mutations, Primary: []byte("a"), StartTS: 10, TTL: 9}, &reply)
				return reply.Errors
			},
			"lock": func(e *Engine) []ports.KeyError {
				var reply ports.PessimisticLockReply
				e.PessimisticLock(&ports.PessimisticLockRequest{
					Mutations: mutations, Primary: []byte("a"), StartTS: 10, ForUpdateTS: 10, TTL: 9}, &reply)
				return reply.Errors
			},
			"flush": func(e *Engine) []ports.KeyError {
				var reply ports.FlushReply
				e.Flush(&ports.FlushRequest{Mutations: mutations, Primary: []byte("a"), StartTS: 10, Generation: 1, TTL: 9}, &reply)
				return reply.Errors
			},
		} {
			e := new(Engine)
			errs := write(e)
			require.Equal(t, rejected, len(errs) > 0, "%s of %d bytes: %v", name, size, errs)
			at := e.keys.get([]byte("a"))
			require.Equal(t, !rejected, at != nil && at.value.lock != nil, "%s of %d bytes", name, size)
		}
	}
}
