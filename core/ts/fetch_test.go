package ts_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// fetchRoot wraps Fetch as a root machine, so that a runner can start it with EventStart.
type fetchRoot struct {
	ts.Fetch
	deadline ports.Instant
}

func (r *fetchRoot) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventStart {
		r.Start(env, ev.Now, r.deadline, out)
		return
	}
	r.Fetch.Step(env, ev, out)
}

func (r *fetchRoot) status() string {
	if !r.Done() {
		return r.String()
	}
	if f := r.Failure(); f.Failed() {
		return fmt.Sprintf("failed code=%d cause=%d %s", f.Get().Code, f.Get().Cause.Kind, f.Get().Text)
	}
	return fmt.Sprintf("got %d", r.TS())
}

func newFetch(deadline time.Duration) (*fetchRoot, *smtest.Runner) {
	root := &fetchRoot{deadline: ports.Instant(deadline)}
	r := smtest.NewRunner(root)
	r.Status = root.status
	return root, r
}

func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "fetch":
				var deadline string
				d.ScanArgs(t, "deadline", &deadline)
				limit, err := time.ParseDuration(deadline)
				require.NoError(t, err)
				_, r := newFetch(limit)
				return r.Play(d.Input)
			case "clock":
				return newClock().Play(d.Input)
			}
			d.Fatalf(t, "unknown command %q", d.Cmd)
			return ""
		})
	})
}

// fetchAfter returns a fetch and its runner after playing script.
func fetchAfter(script string) (*fetchRoot, *smtest.Runner) {
	root, r := newFetch(time.Second)
	r.Play(script)
	return root, r
}

// The test feeds every event kind in every state. Unlisted events must leave the state unchanged and have no effects.
func TestFetchTransitions(t *testing.T) {
	states := map[string]string{
		"idle":     "",
		"asked":    "start",
		"paused":   "start\nrefused #1 timeout",
		"finished": "start\ntimestamp #1 42",
	}
	transitions := map[string]map[ports.EventKind]string{
		"asked":  {ports.EventTimestamp: "finished", ports.EventRefused: "paused", ports.EventCancel: "finished"},
		"paused": {ports.EventTimer: "asked", ports.EventCancel: "finished"},
	}
	for state, script := range states {
		for kind := range ports.EventKind(ports.EventKinds) {
			if kind == ports.EventStart {
				continue // fetchRoot handles this event
			}
			for _, ownToken := range []bool{true, false} {
				root, r := fetchAfter(script)
				require.Equal(t, "ts.Fetch "+state, root.String())
				ev := ports.Event{Kind: kind, TS: 42, Cause: ports.Cause{Kind: ports.CauseTimeout}}
				if sent, ok := r.Sent(r.Pending()); ok && ownToken {
					ev.Tok = sent.Tok
				}
				if !ownToken {
					ev.Tok.Gen = 99
				}
				want, moved := transitions[state][kind]
				if !moved || !ownToken && kind != ports.EventCancel {
					want = state
				}
				r.Feed(ev)
				require.Equal(t, "ts.Fetch "+want, root.String(), "%s on %d, mine %v", state, kind, ownToken)
				if want == state {
					require.Empty(t, r.Effects, "%s on %d, mine %v", state, kind, ownToken)
				}
			}
		}
	}
}

func TestFetchFailsOnlyOnPermanentErrors(t *testing.T) {
	permanent := map[ports.CauseKind]bool{ports.CauseClosed: true, ports.CauseRejected: true}
	for cause := ports.CauseNone; cause <= ports.CauseHung; cause++ {
		root, r := fetchAfter("start")
		sent, _ := r.Sent(1)
		r.Feed(ports.Event{Kind: ports.EventRefused, Tok: sent.Tok, Cause: ports.Cause{Kind: cause}})
		require.Equal(t, permanent[cause], root.Done(), "cause %d", cause)
		if root.Done() {
			require.Equal(t, sm.FailRejected, root.Failure().Get().Code)
			require.Equal(t, cause, root.Failure().Get().Cause.Kind)
		}
	}
}

// The failure of a cancelled fetch holds the last error.
func TestCancelledFetchKeepsLastError(t *testing.T) {
	root, r := fetchAfter("start\nrefused #1 connection\ncancel")
	require.Empty(t, r.Effects)
	require.Equal(t, sm.FailCancelled, root.Failure().Get().Code)
	require.Equal(t, ports.CauseConnection, root.Failure().Get().Cause.Kind)
	require.Equal(t, sm.Wait{PD: sm.WaitTimestamp}, root.Failure().Get().Wait)
	require.Zero(t, root.Failure().Get().History.Count, "no store was asked")
}

func TestFetchRejectsInvalidTimestamp(t *testing.T) {
	for _, invalid := range []ports.Timestamp{0, ports.MaxTimestamp, ports.MaxTimestamp - 1, 1 << 63} {
		root, r := fetchAfter("start")
		sent, _ := r.Sent(1)
		r.Feed(ports.Event{Kind: ports.EventTimestamp, Tok: sent.Tok, TS: invalid})
		require.Equal(t, sm.FailProtocol, root.Failure().Get().Code, "%d", invalid)
		require.Zero(t, root.TS())
		require.Empty(t, r.Effects, "an invalid timestamp must not be reported")
	}
}

func TestFetchContract(t *testing.T) {
	for _, script := range []string{"start\nrefused #1 timeout", "start\ntimestamp #1 42", "start\nrefused #1 rejected"} {
		root, _ := fetchAfter(script)
		smtest.Contract(t, &root.Fetch)
	}
}
