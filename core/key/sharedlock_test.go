package key

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// lockedByHolders returns a reply with a set of shared locks in the keyspace 7. As in TiKV, the set has no primary.
func lockedByHolders() (*ports.PrewriteReply, *ports.Lock) {
	key, primary := []byte("x\x00\x00\x07k"), []byte("x\x00\x00\x07p")
	reply := &ports.PrewriteReply{Errors: []ports.KeyError{{Kind: ports.KeyLocked, Lock: ports.Lock{
		Key: key, Shared: []ports.Lock{{Key: key, Primary: primary}, {Key: key, Primary: primary}},
	}}}}
	return reply, &reply.Errors[0].Lock
}

func TestSetOfSharedLocksNeedsNoPrimary(t *testing.T) {
	reply, set := lockedByHolders()
	require.True(t, Codec{Keyspace: &Keyspace{ID: 7}}.Reply(reply))
	holder := ports.Lock{Key: []byte("k"), Primary: []byte("p")}
	require.Equal(t, ports.Lock{Key: []byte("k"), Shared: []ports.Lock{holder, holder}}, *set)
}

func TestSharedLockOutsideTheKeyspaceIsRejected(t *testing.T) {
	for field, assign := range map[string]func(l *ports.Lock, key []byte){
		"key":       func(l *ports.Lock, key []byte) { l.Key = key },
		"primary":   func(l *ports.Lock, key []byte) { l.Primary = key },
		"secondary": func(l *ports.Lock, key []byte) { l.Secondaries = [][]byte{key} },
	} {
		for _, key := range []string{"x\x00\x00\x08k", "r\x00\x00\x07k", "x\x00"} {
			for _, ofHolder := range []bool{false, true} {
				reply, lock := lockedByHolders()
				if ofHolder {
					lock = &lock.Shared[1]
				}
				assign(lock, []byte(key))
				require.False(t, Codec{Keyspace: &Keyspace{ID: 7}}.Reply(reply), "%s %q, holder: %t", field, key, ofHolder)
			}
		}
	}
}
