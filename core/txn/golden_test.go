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

// TestCommitTranscripts runs the scripts in testdata/commit. Each gives a transaction's writes and the events of its
// commit.
func TestCommitTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/commit", func(t *testing.T, path string) {
		var p *commitRunner
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "txn":
				p = newCommitRunner(parseTxn(t, d))
				return writesText(p.c)
			case "play":
				transcript := p.script(t, d.Input)
				// A reset skips the child machines that have not run. It must still clear all state, wherever the commit ends.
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

// parseTxn parses a "txn" command: the transaction's writes, assertions, options and deadline.
func parseTxn(t *testing.T, d *datadriven.TestData) Params {
	written, claims := parseWrites(t, strings.Split(d.Input, "\n"))
	params := params(written)
	params.Locks.Claims = claims
	for _, arg := range d.CmdArgs {
		switch arg.Key {
		case "fast":
			params.Fast = true
		case "causal":
			params.Causal = true
		case "flushed": // a Load has locked the keys from a to x
			params.Flushed = &Flushed{
				Primary: []byte("a"), Range: ports.KeyRange{Start: []byte("a"), End: []byte("x\x00")},
				Stores: []ports.StoreID{1, 2}, Alive: began.Add(20 * time.Second),
			}
		case "check":
			params.Check = true
		case "locked": // keys locked at T1100, the primary first; a value or "-" gives the locked version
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
	return fmt.Sprintf("%d to prewrite, %d to lock, primary %q", len(c.writes.keys), len(c.writes.locked),
		c.common.primary)
}
