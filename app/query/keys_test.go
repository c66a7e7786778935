package query_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// This example reads a region bound as PD's HTTP API reports it for a cluster of API version 2.
func ExampleCutMemcomparable() {
	bound := query.AppendMemcomparable(nil, []byte("x\x00\x00\x07user/1"))
	fmt.Printf("%X\n", bound)

	stored, _, _ := query.CutMemcomparable(bound)
	keyspace, key, ok := query.CutKeyspace(stored)
	fmt.Printf("%d %s %t\n", keyspace, key, ok)
	// Output:
	// 7800000775736572FF2F31000000000000F9
	// 7 user/1 true
}

func TestMemcomparableKeyIsCutFromTheDataThatFollows(t *testing.T) {
	for _, fill := range []byte{0, 'a', 0xFF} {
		for n := range 26 {
			key := bytes.Repeat([]byte{fill}, n)
			encoded := query.AppendMemcomparable(nil, key)
			for _, tail := range []string{"", "\xff", "more than one group"} {
				got, rest, ok := query.CutMemcomparable(append(bytes.Clone(encoded), tail...))
				require.True(t, ok)
				require.Equal(t, key, got)
				require.Equal(t, tail, string(rest))
			}
			for cut := range encoded {
				_, _, ok := query.CutMemcomparable(encoded[:cut])
				require.False(t, ok, "%d of %d bytes", cut, len(encoded))
			}
		}
	}
	for _, malformed := range []string{"a\x00\x00\x00\x00\x00\x00\x01\xf8", "\x00\x00\x00\x00\x00\x00\x00\x00\xf6"} {
		_, _, ok := query.CutMemcomparable([]byte(malformed))
		require.False(t, ok, "%q", malformed)
	}
}

func TestOnlyKeysWithAPrefixHaveAKeyspace(t *testing.T) {
	for stored, want := range map[string]struct {
		id  ports.KeyspaceID
		key string
		ok  bool
	}{
		"x\x01\x02\x03k": {0x010203, "k", true},
		"r\xff\xff\xff":  {0xFFFFFF, "", true},
		"t\x00\x00\x01k": {},
		"x\x00\x00":      {},
		"":               {},
	} {
		id, key, ok := query.CutKeyspace([]byte(stored))
		require.Equal(t, []any{want.id, want.key, want.ok}, []any{id, string(key), ok}, "%q", stored)
	}
}
