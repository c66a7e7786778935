package rows_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/ports"
)

// The appended pairs must equal those of the reply, also after the reply's memory has been overwritten.
func TestAppendCopiesBorrowedMemory(t *testing.T) {
	for _, owned := range []bool{false, true} {
		for _, keysOnly := range []bool{false, true} {
			var list, want []ports.KV
			for page := range 3 {
				var reply []ports.Pair
				for i := range 5 * page {
					key, value := fmt.Sprint("key ", page, i), fmt.Sprint("some value ", i)[:i]
					reply = append(reply, ports.Pair{Key: []byte(key), Value: []byte(value)})
					kv := ports.KV{Key: []byte(key)}
					if !keysOnly {
						kv.Value = []byte(value)
					}
					want = append(want, kv)
				}
				list = rows.Append(list, reply, owned, keysOnly)
				require.Equal(t, want, list)
				for i := range reply {
					if !owned {
						clear(reply[i].Key)
						clear(reply[i].Value)
					}
					reply[i] = ports.Pair{}
				}
				require.Equal(t, want, list)
			}
			for i := range list {
				list[i].Value = append(list[i].Value, 'x')
				list[i].Key = append(list[i].Key, 'x')
			}
			for i := range list {
				require.Equal(t, string(want[i].Key)+"x", string(list[i].Key), "appending to one changes another")
			}
		}
	}
}

// An empty value must be distinguishable from a value that was not read.
func TestNoValueIsNil(t *testing.T) {
	reply := []ports.Pair{{Key: []byte("k")}}
	require.NotNil(t, rows.Append(nil, reply, false, false)[0].Value)
	require.NotNil(t, rows.Append(nil, reply, true, false)[0].Value)
}

func TestRecycleClearsListAndDropsLargeOnes(t *testing.T) {
	list := rows.Append(nil, []ports.Pair{{Key: []byte("a")}, {Key: []byte("b")}}, true, false)
	list = rows.Recycle(list)
	require.Empty(t, list)
	require.GreaterOrEqual(t, cap(list), 2)
	for _, kv := range list[:cap(list)] {
		require.Zero(t, kv)
	}
	require.Nil(t, rows.Recycle(make([]ports.KV, 1000)))
}

func TestReserveStaysInProportionToTheReply(t *testing.T) {
	require.Equal(t, 500, cap(rows.Reserve(nil, 500, 10, 10)), "the only reply")
	require.Equal(t, 128*2000, cap(rows.Reserve(nil, 2000, 1, 1000)), "a small batch")
	require.Equal(t, 2<<20, cap(rows.Reserve(nil, 2<<20, 1, 1000)), "a large reply")

	first := rows.Reserve(nil, 1000, 10, 80)
	require.Equal(t, cap(first), cap(rows.Reserve(first[:1000], 7100, 70, 80)), "slightly larger replies still fit")
	require.Equal(t, 2*cap(first), cap(rows.Reserve(first[:cap(first)], 1, 1, 80)))
}
