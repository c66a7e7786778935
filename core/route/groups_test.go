package route

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// TestGroupsConversations plays the scripts in testdata/groups. The view is given by
// "regions", the keys by "group", each a letter.
func TestGroupsConversations(t *testing.T) {
	datadriven.Walk(t, "testdata/groups", func(t *testing.T, path string) {
		var regions smtest.Regions
		var r *smtest.Runner
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			text := ""
			switch d.Cmd {
			case "regions":
				regions = parseEntries(t, d.Input)
			case "group":
				r, text = startGroups(t, d, regions)
			case "play":
			default:
				d.Fatalf(t, "unknown command")
			}
			if r == nil || d.Cmd == "regions" {
				return ""
			}
			r.Env.Regions = regions
			return text + r.Play(d.Input)
		})
	})
}

// startGroups starts a Groups machine from the script arguments keys, stale and deadline.
func startGroups(t *testing.T, d *datadriven.TestData, regions smtest.Regions) (*smtest.Runner, string) {
	g := &Groups{}
	r := smtest.NewRunner(g)
	rawEnv(r)
	r.Env.Regions = regions
	r.Status = func() string { return "= " + describeGroups(g) }
	var keys [][]byte
	var stale ports.RegionVersion
	deadline := 10 * time.Second
	for _, arg := range d.CmdArgs {
		var err error
		switch arg.Key {
		case "keys":
			for _, letter := range arg.Vals[0] {
				keys = append(keys, []byte(string(letter)))
			}
		case "stale":
			stale, err = smtest.ParseVersion(arg.Vals[0])
		case "deadline":
			deadline, err = time.ParseDuration(arg.Vals[0])
		}
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
	}
	var out sm.Effects
	g.Start(&r.Env, r.Now, keys, stale, ports.Instant(deadline), &out)
	return r, r.Collect(&out)
}

func describeGroups(g *Groups) string {
	var b strings.Builder
	b.WriteString(groupsStates[g.state])
	for _, group := range g.List() {
		fmt.Fprintf(&b, ", %s in %s", string(joined(g.keys[group.From:group.To])), smtest.Version(group.Region))
	}
	if f := g.Failure(); f.Failed() {
		fmt.Fprintf(&b, ": failed, code %d", f.Get().Code)
	}
	return b.String()
}

func joined(keys [][]byte) (all []byte) {
	for _, k := range keys {
		all = append(all, k...)
	}
	return all
}

// TestGroupsTransitions checks that after any event, Groups has split the keys, has failed, or is waiting for a pending
// lookup.
func TestGroupsTransitions(t *testing.T) {
	for state, regions := range map[string]smtest.Regions{
		"asking": {}, "done": {smtest.Entry("2:1.1 [,) 21@1*")},
	} {
		for i := range everyEvent(ports.Tok{}) {
			g := &Groups{}
			b := newHarness(g)
			b.env.Regions = regions
			g.Start(&b.env, b.now, [][]byte{[]byte("a"), []byte("b")}, ports.RegionVersion{}, ports.Instant(time.Minute), &b.out)
			for _, e := range b.out.List {
				b.pending[e.Tok.Gen] = e.Kind
			}
			require.Equal(t, state, groupsStates[g.state])
			ev := everyEvent(b.lastToken())[i]
			b.feed(ev)
			if g.Done() {
				require.True(t, g.Failure().Failed() || len(g.List()) == 1)
			} else {
				require.Contains(t, b.pending, g.waitGen, describe(&ev))
			}
			require.NotEmpty(t, g.String())
		}
	}
	var idle Groups
	idle.Step(&newHarness(&idle).env, &ports.Event{Kind: ports.EventTell}, &sm.Effects{})
	require.False(t, idle.Done())
}

func TestGroupsForgetKeepsOnlyBuffers(t *testing.T) {
	g := populatedGroups()
	require.NotEmpty(t, g.List())
	g.Forget()
	require.Equal(t, &Groups{list: g.list}, g)
	require.Empty(t, g.List())
	require.NotZero(t, cap(g.list))
}
