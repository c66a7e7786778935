package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/lease"
)

func TestLeasesListsLiveHoldersAsText(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "leases", "--prefix", "")
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	var tokens []any
	for _, holder := range [][2]string{{"m/a", "\x1b[2J\t\"\n"}, {"m/\xff", "\xff"}, {"other", ""}} {
		l, err := lease.Acquire(t.Context(), db, []byte(holder[0]), lease.Value([]byte(holder[1])), lease.TTL(time.Hour))
		require.NoError(t, err)
		tokens = append(tokens, l.Token())
	}
	require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("m/expired"), append([]byte("lease\x01"), make([]byte, 16)...))
	}))
	u.expect("", "put", "m/data", "v")

	status, out, stderr := call(t, "leases", "--prefix", "m/", "--pd", u.pd)
	require.Zero(t, status)
	require.Regexp(t, fmt.Sprintf(`^key +token +expires in +value\n`+`m/a +%d +\w+ +\\x1b\[2J\\t"\\n\n`+
		`m/\\xff +%d +\w+ +\\xff\n$`, tokens[:2]...), out)
	require.Contains(t, stderr, "not leases: 1")

	_, out, _ = call(t, "leases", "--prefix", "6d2f", "--key-format", "hex", "--json", "--pd", u.pd)
	const expiry = `"expires":"\d+","expires_time":"[-\dT:]+Z"`
	require.Regexp(t, fmt.Sprintf(`^{"key":"m/a","token":"%d",`+expiry+`,"value":"\\u001b\[2J\\t\\"\\n"}\n`+
		`{"key_hex":"6d2fff","token":"%d",`+expiry+`,"value_hex":"ff"}\n$`, tokens[:2]...), out)
	requireErrors(t, map[string]string{
		"leases":                              `2 ^--prefix is missing`,
		"leases --prefix x --key-format hex":  `2 ^--prefix`,
		"leases --prefix leader/ other/words": `2 `,
	})
}
