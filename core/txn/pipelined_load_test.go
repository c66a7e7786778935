package txn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func factEvent(value any) ports.Event {
	return ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactValue, Value: value}}
}

func newLoad(p LoadParams) (*Load, *coretest.Runner) {
	l := &Load{}
	l.Init(p)
	r := newRunner(l)
	r.Define(map[string]coretest.Command{
		"flush": func(writes []string) ports.Event {
			var b buffer.Buffer
			for line := range strings.SplitSeq(strings.Join(writes, " "), ",") {
				write(&b, line)
			}
			return factEvent(&Generation{View: b.View(), Deadline: r.Now.Add(20 * time.Second)})
		},
		"closing":  func([]string) ports.Event { return factEvent(&Closing{}) },
		"handover": func([]string) ports.Event { return factEvent(&Handover{}) },
		"abandon":  func([]string) ports.Event { return factEvent(&Abandon{}) },
		// "found #1 a=1 b=" is a BufferBatchGet reply with the transaction's flushed writes; b is deleted.
		"found": func(args []string) ports.Event {
			reply := &ports.BufferBatchGetReply{}
			for _, kv := range args {
				k, v, _ := strings.Cut(kv, "=")
				reply.Pairs = append(reply.Pairs, ports.Pair{Key: []byte(k), Value: []byte(v)})
			}
			return coretest.Reply(reply)
		},
	})
	r.Status = func() string {
		s := fmt.Sprintf("= %s, %d flushed", loadStates[l.state], l.Flushed())
		if l.heartbeat.state == heartbeatResting || l.heartbeat.state == heartbeatBeating {
			s += ", kept alive"
		}
		if l.failure.Failed() {
			s += ": " + failureText(&l.failure)
		}
		if l.Ended() {
			s += "; ended"
		}
		if f := l.Trouble(); f != nil {
			s += "; trouble: " + failureText(f)
		}
		return s
	}
	return l, r
}

func loadParams() LoadParams { return LoadParams{StartTS: ms(1000), Began: began, Workers: 4} }

// TestLoadTranscripts runs the scripts in testdata/load.
func TestLoadTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/load", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			p := loadParams()
			for _, arg := range d.CmdArgs {
				switch arg.Key {
				case "workers":
					arg.Scan(t, 0, &p.Workers)
				case "fail-on-lock":
					p.FailOnLock = true
				default:
					d.Fatalf(t, "argument %q", arg.Key)
				}
			}
			_, r := newLoad(p)
			return r.Script(t, d.Input)
		})
	})
}

// In every state, a clone of a Load shares no memory and the fingerprint covers every field.
func TestLoadKeepsMachineContract(t *testing.T) {
	full := &Load{}
	for name, script := range map[string]string{
		"idle":      "",
		"flushing":  "start\nflush put a 1, put x 2\nflushed #1",
		"resolving": "start\nflush put a 1, put x 2\nflushed #1 locked a<p@T10\npresent #2 T5000",
		"deleted":   "start\nflush delete a\nflushed #1\nflush insert a 1\nflushed #3 exists a\nfound #4 a=",
		"resting":   "start\nflush put a 1, put x 2\nflushed #1\nflushed #2\ntimer #3\nbeaten #4",
		"undoing":   "start\nflush put a 1, put x 2\nflushed #1\nabandon\nrolledback #4",
		"removing":  "start\nflush put a 1, put x 2\nflushed #1\nflushed #2\nabandon\nrolledback #4",
	} {
		t.Run(name, func(t *testing.T) {
			l, r := newLoad(loadParams())
			r.Script(t, script)
			smtest.Contract(t, l)
			l.CloneInto(full) // the destination still holds an earlier clone
			require.Equal(t, coretest.Fingerprint(l), coretest.Fingerprint(full))
			require.NotEmpty(t, l.String())
		})
	}
}

// No store detects a deadlock between a flush and a pessimistic transaction. The flush therefore fails at the first
// status check after five seconds.
func TestFlushWaitsFiveSecondsForAPessimisticLock(t *testing.T) {
	l, r := newLoad(loadParams())
	respond := func(command, args string) { r.Script(t, fmt.Sprintf("%s #%d %s", command, r.Pending(), args)) }
	r.Script(t, "start\nflush put a 1")
	for {
		respond("flushed", "locked a<p@T900,pessimistic")
		respond("present", "T1000")
		respond("status", "alive 60000")
		if r.Now.Sub(began) >= 5*time.Second {
			break
		}
		require.False(t, l.failure.Failed(), r.Now)
		respond("timer", "")
	}
	require.Equal(t, sm.FailConflict, l.failure.Code)
}
