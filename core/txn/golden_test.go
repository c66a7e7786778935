package txn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// TestConversations plays the scripts in testdata/commit: each says what a transaction
// writes, and what happens to it.
func TestConversations(t *testing.T) {
	datadriven.Walk(t, "testdata/commit", func(t *testing.T, path string) {
		var p *play
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "txn":
				p = newPlay(parseTxn(t, d))
				return writesText(p.c)
			case "play":
				transcript := p.script(t, d.Input)
				// A reset skips the children that have not run. Wherever a commit ends, nothing of it may stay.
				var used Commit
				p.c.CloneInto(&used)
				used.Forget()
				require.Equal(t, fingerprint(&Commit{}), fingerprint(&used), d.Pos)
				return transcript
			default:
				d.Fatalf(t, "unknown command")
			}
			return ""
		})
	})
}

// parseTxn reads what a transaction writes, which keys it asserts to exist or to be absent, and how long it has.
func parseTxn(t *testing.T, d *datadriven.TestData) Params {
	written, claims := writesAndClaims(t, strings.Split(d.Input, "\n"))
	params := params(written)
	params.Locks.Claims = claims
	for _, arg := range d.CmdArgs {
		switch arg.Key {
		case "fast":
			params.Fast = true
		case "causal":
			params.Causal = true
		case "flushed": // everything between a and x, by a Load
			params.Flushed = &Flushed{
				Primary: []byte("a"), Range: ports.KeyRange{Start: []byte("a"), End: []byte("x\x00")},
				Stores: []ports.StoreID{1, 2}, Alive: began.Add(20 * time.Second),
			}
		case "check":
			params.Check = true
		case "locked": // keys, the first of which is the primary, at T1100; those with a value or "-" are known
			params.Locks = heldLocks(arg.Vals, claims)
		case "after":
			ts, err := parseTS(arg.Vals[0])
			if err != nil {
				d.Fatalf(t, "%v", err)
			}
			params.CommitAfter = ts
		case "deadline":
			after, err := time.ParseDuration(arg.Vals[0])
			if err != nil {
				d.Fatalf(t, "%v", err)
			}
			params.Deadline = began.Add(after)
		default:
			d.Fatalf(t, "unknown argument %q", arg.Key)
		}
	}
	return params
}

func heldLocks(keys []string, claims buffer.View) Locks {
	l := Locks{ForUpdateTS: ms(1100), Claims: claims}
	var held, seen buffer.Buffer
	for _, k := range keys {
		k, value, known := strings.Cut(k, ":")
		if l.Primary == nil {
			l.Primary = []byte(k)
		}
		held.Delete([]byte(k))
		switch {
		case value == "-":
			seen.Delete([]byte(k))
		case known:
			seen.Put([]byte(k), []byte(value))
		}
	}
	v := held.View()
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		l.Keys = append(l.Keys, c.Key())
	}
	l.Seen = seen.View()
	return l
}

func writesText(c *Commit) string {
	return fmt.Sprintf("%d to prewrite, %d to lock, primary %q", len(c.writes.keys), len(c.writes.locked), c.terms.primary)
}
