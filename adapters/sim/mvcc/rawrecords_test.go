package mvcc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A raw scan of the "write" column family returns transactional write records, newest first, among the raw keys.
func TestRawScanSeesWriteRecords(t *testing.T) {
	var e Engine
	for _, k := range []string{"a", "b"} {
		b, at := e.begin(), e.entry([]byte(k))
		for _, ts := range []ports.Timestamp{10, 20} {
			b.changes = append(b.changes, change{kind: putWrite, entry: at, write: Write{
				CommitTS: ts + 1, StartTS: ts, Kind: ports.KindPut, Value: []byte("v"),
			}})
		}
		e.apply(b)
	}
	raw := e.Raw(0)
	raw.Put(&ports.RawPutRequest{Key: []byte("aa"), CF: "write", Value: []byte("x")}, &ports.RawWriteReply{})

	const a, b = "a\x00\x00\x00\x00\x00\x00\x00\xf8", "b\x00\x00\x00\x00\x00\x00\x00\xf8"
	const newer, older = "\xff\xff\xff\xff\xff\xff\xff\xea", "\xff\xff\xff\xff\xff\xff\xff\xf4"
	all := []string{a + newer, a + older, "aa", b + newer, b + older}
	scan := func(req ports.RawScanRequest) (keys []string) {
		var reply ports.RawScanReply
		raw.Scan(&req, Extent{}, &reply)
		for _, p := range reply.Pairs {
			keys = append(keys, string(p.Key))
			if string(p.Key) == a+newer {
				require.Equal(t, "P\x14v\x01v", string(p.Value))
			}
		}
		return keys
	}
	for limit := range uint32(6) {
		require.Equal(t, all[:limit:limit], append([]string{}, scan(ports.RawScanRequest{CF: "write", Limit: limit})...))
	}
	require.Equal(t, all[1:3], scan(ports.RawScanRequest{
		CF: "write", Limit: 9, Range: ports.KeyRange{Start: []byte(a + newer + "\x00"), End: []byte(b)},
	}))
	require.Equal(t, []string{b + older, b + newer}, scan(ports.RawScanRequest{CF: "write", Limit: 2, Reverse: true}))
	require.Empty(t, scan(ports.RawScanRequest{Limit: 9}), "other families have none")
}
