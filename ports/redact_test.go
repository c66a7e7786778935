package ports_test

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Error messages of TiKV and PD that contain no keys are not changed.
func TestRedactKeepsReasons(t *testing.T) {
	for _, text := range []string{
		"",
		"Error(KeyTooLarge { size: 8199, limit: 8192 })",
		"max key size exceeded, size: 8193, limit: 8192",
		"Error(Txn(Error(InvalidTxnTso { start_ts: TimeStamp(450000000001), commit_ts: TimeStamp(450000000000) })))",
		"Api version in request does not match with TiKV storage, cmd: raw_get, storage: V1ttl, request: V2",
		"ttl is not enabled, but get put request with ttl",
		`Error(InvalidCf("nope"))`,
		"EpochNotMatch current epoch of region 4 is conf_ver: 1 version: 5, but you sent conf_ver: 1 version: 4",
		"peer is not leader for region 4, leader may Some(id: 5 store_id: 6)",
		"raft entry is too large, region 12, entry size 9437184",
		"invalid max_ts update: 450000000000000001 exceeds the limit 450000000000000000",
		"cluster is not bootstrapped",
		"Key mode mismatched with the request mode, cmd: raw_put, storage: V2",
		"scheduler is busy",
	} {
		require.Equal(t, text, ports.Redact(text))
	}
}

func TestRedactHidesKeys(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{
			"Error(Txn(Error(Mvcc(Error(Committed { start_ts: TimeStamp(10), key: [97, 98] })))))",
			"Error(Txn(Error(Mvcc(Error(Committed { start_ts: TimeStamp(10), key: [?] })))))",
		},
		{
			"key 31 is not in region key range [, 32) for region 12",
			"key ? is not in region key range [, ?) for region 12",
		},
		{
			"Error(Txn(Error(InvalidReqRange { start: Some([1, 2]), end: None })))",
			"Error(Txn(Error(InvalidReqRange { start: Some([?]), end: None })))",
		},
		{
			`Key mode mismatched with the request mode, cmd: raw_get, range: (Some("7A"), None)`,
			`Key mode mismatched with the request mode, cmd: raw_get, range: (Some("?"), None)`,
		},
		{`Error(Other("no region for key: \"a\\\"b\" at 5"))`, `Error(Other("no region for key: \"?\" at 5"))`},
		{"locked by ‹6B› now", "locked by ? now"},
		{"bad key: secret", "bad key: ?"},
		{"stuck at 6B65790000000000FB, sorry", "stuck at ?, sorry"},
		{"\x1b[31mred\x00 \xff\u202e", `\x1b[31mred\x00 \xff\u202e`},
	} {
		require.Equal(t, tt.want, ports.Redact(tt.text))
	}
	require.Equal(t, strings.Repeat("a ", 150)+"…", ports.Redact(strings.Repeat("a ", 1000)))
}

// Redact hides a key in every format that servers print, and lets no terminal control character through.
func FuzzRedact(f *testing.F) {
	f.Add([]byte("secret"), "")
	f.Add([]byte{0}, "Error(Other(\"")
	f.Add([]byte{0x12, 0x34, 0x56}, "region 7: [")
	f.Fuzz(func(t *testing.T, key []byte, around string) {
		out := ports.Redact(around)
		require.LessOrEqual(t, len(out), 2*300)
		require.True(t, utf8.ValidString(out))
		require.Equal(t, -1, strings.IndexFunc(out, func(c rune) bool { return !unicode.IsPrint(c) }), "%q", out)
		if len(key) == 0 {
			return
		}
		upper := strings.ToUpper(hex.EncodeToString(key))
		list := strings.ReplaceAll(fmt.Sprint(key), " ", ", ")
		quoted := fmt.Sprintf("%q", key)
		for _, text := range []string{
			"key " + upper + " is not in region", "txn not found 5 key: " + upper, "key range [" + upper + ", " + upper + ")",
			"Error(Mvcc(Error(Committed { start_ts: TimeStamp(5), key: " + list + " })))", "lower_bound: Some(" + list + ")",
			"start_key: " + quoted + " end_key: " + quoted, fmt.Sprintf("Error(Other(%q))", "key: "+quoted),
		} {
			hidden := ports.Redact(text)
			// The redacted message does not depend on the key.
			require.Equal(t, ports.Redact(strings.NewReplacer(
				upper, "AB", list, "[171]", quoted, `"\xab"`, fmt.Sprintf("%q", "key: "+quoted), `"key: \"\\xab\""`,
			).Replace(text)), hidden, "%q", text)
		}
	})
}
