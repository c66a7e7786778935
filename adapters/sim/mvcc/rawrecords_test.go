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

func TestRawScanSeesLongValuesOnRequest(t *testing.T) {
	var e Engine
	long := make([]byte, shortValueMaxLen+1)
	for ts, value := range map[ports.Timestamp][]byte{10: long, 20: long[1:]} {
		b := e.begin()
		b.putWrite(e.entry([]byte("a")), Write{CommitTS: ts + 1, StartTS: ts, Kind: ports.KindPut, Value: value})
		e.apply(b)
	}
	e.PutLock([]byte("a"), Lock{Kind: ports.KindPut, StartTS: 30, Value: long})
	e.Raw(0).Put(&ports.RawPutRequest{Key: []byte("b"), Value: []byte("x")}, &ports.RawWriteReply{})
	scan := func(r Raw, req ports.RawScanRequest) []ports.Pair {
		var reply ports.RawScanReply
		r.Scan(&req, Extent{}, &reply)
		return reply.Pairs
	}
	const a = "a\x00\x00\x00\x00\x00\x00\x00\xf8\xff\xff\xff\xff\xff\xff\xff"
	all := []ports.Pair{
		{Key: []byte(a + "\xe1"), Value: long}, {Key: []byte(a + "\xf5"), Value: long},
		{Key: []byte("b"), Value: []byte("x")},
	}
	require.Equal(t, all[2:], scan(e.Raw(0), ports.RawScanRequest{Limit: 9}))

	e.LongValuesInRawScans = true
	require.Equal(t, all, scan(e.Clone().Raw(0), ports.RawScanRequest{Limit: 9}))
	require.Equal(t, all[:1], scan(e.Raw(0), ports.RawScanRequest{Limit: 1, CF: "default"}))
	require.Equal(t, all[:1], scan(e.Raw(0), ports.RawScanRequest{Limit: 9, Range: ports.KeyRange{End: all[1].Key}}))
	require.Equal(t, all[1:], scan(e.Raw(0), ports.RawScanRequest{Limit: 9, Range: ports.KeyRange{Start: all[1].Key}}))
	require.Equal(t, all[2:], scan(e.Raw(0).Versioned(true), ports.RawScanRequest{Limit: 9}), "API v2")
	require.Empty(t, scan(e.Raw(0), ports.RawScanRequest{Limit: 9, CF: "lock"}))
	e.Clear()
	require.True(t, e.LongValuesInRawScans)
}
