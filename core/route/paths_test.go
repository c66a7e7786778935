package route

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// path is an access path that client-go's own tests expect (client-go b75f6efa:
// internal/locate/replica_selector_test.go).
type path struct {
	// line names the line there.
	line string
	spec Spec
	// peers are those of the region, answers what they answer in turn.
	peers, answers string
	// theirs are the stores that are asked: first all that is in the way, then the one that serves. "/" stands for asking
	// PD, "!" for giving up. Where ours goes another way, why says so.
	theirs, ours, why string
}

// walk holds calls against paths. Each is a subtest.
func walk(t *testing.T, paths []path) {
	for _, p := range paths {
		t.Run(p.line, func(t *testing.T) {
			require.Equal(t, p.ours == "", p.why == "", "another way needs a reason")
			want := p.theirs
			if p.ours != "" {
				want = p.ours
				require.NotEqual(t, p.theirs, want)
			}
			// Which of two peers comes first is drawn.
			ways := map[string]bool{}
			for seed := range uint64(32) {
				ways[p.walk(t, seed)] = true
			}
			require.Contains(t, ways, want)
			if p.ours != "" {
				require.NotContains(t, ways, p.theirs)
			}
		})
	}
}

// table reads a table of paths.
func table(t *testing.T, name, head string, lines int) [][]string {
	text, err := os.ReadFile("testdata/paths/" + name)
	require.NoError(t, err)
	list := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	require.Equal(t, head, strings.ReplaceAll(list[0], "\t", " "))
	var rows [][]string
	for _, line := range list[1:] {
		f := strings.Split(line, "\t")
		require.Len(t, f, strings.Count(list[0], "\t")+1)
		rows = append(rows, f)
	}
	require.Len(t, rows, lines)
	return rows
}

// TestLeaderPaths walks the paths of requests to leaders.
func TestLeaderPaths(t *testing.T) {
	var paths []path
	for _, f := range table(t, "leader.tsv", "line verb timeout answers client-go ours why", 33) {
		p := path{line: f[0], spec: readSpec(), answers: f[3], theirs: f[4], ours: f[5], why: f[6], peers: "21@1* 22@2 23@3"}
		if f[1] == "Prewrite" {
			p.spec.Verb = ports.VerbPrewrite
		}
		if f[2] != "" {
			d, err := time.ParseDuration(f[2])
			require.NoError(t, err)
			p.spec.Timeout = d
		}
		if strings.Trim(p.theirs, "1 ") == "" && strings.Count(p.theirs, "1") > 3 {
			p.peers = "21@1*" // client-go's test of a region with one peer
		}
		paths = append(paths, p)
	}
	walk(t, paths)
}

// TestReplicaPaths walks the paths of reads that any replica may serve. A store that is asked for what it can serve
// without being the leader has the mark R, or S if the read is stale.
func TestReplicaPaths(t *testing.T) {
	policies := map[string]ports.ReplicaPolicy{
		"leader": ports.ReplicaLeader, "follower": ports.ReplicaFollower, "mixed": ports.ReplicaMixed,
		"prefer leader": ports.ReplicaPreferLeader, "learner": ports.ReplicaLearner,
	}
	var paths []path
	for _, f := range table(t, "replica.tsv", "line policy near leader answers client-go ours why", 63) {
		name, isStale := strings.CutPrefix(f[1], "stale ")
		policy, known := policies[name]
		require.True(t, known, name)
		p := path{line: f[0], spec: readSpec(), answers: f[4], theirs: f[5], ours: f[6], why: f[7]}
		r := &ports.Replicas{Policy: policy, Stale: isStale}
		if f[2] != "" {
			r.Labels = []ports.Label{{Key: "id", Value: f[2]}}
		}
		p.spec.Attributes.Replicas = r
		p.peers = strings.Replace("21@1 22@2 23@3 ", "@"+f[3]+" ", "@"+f[3]+"* ", 1)
		if policy == ports.ReplicaLearner {
			p.peers += "24@4/learner"
		}
		paths = append(paths, p)
	}
	walk(t, paths)
}

// TestAnyPath: with any policy and any answers a read goes on, and never asks its leader as a replica.
func TestAnyPath(t *testing.T) {
	answers := rapid.SliceOfN(rapid.SampledFrom([]string{
		"Silent", "NotLeader", "NotLeader:2", "Busy", "BusyFor", "NotReady", "StaleCommand", "RegionNotFound",
	}), 0, 8)
	rapid.Check(t, func(r *rapid.T) {
		p := path{spec: readSpec(), peers: "21@1* 22@2 23@3 24@4/learner", answers: strings.Join(answers.Draw(r, ""), " ")}
		policy := ports.ReplicaPolicy(rapid.IntRange(0, int(ports.ReplicaClosest)).Draw(r, "policy"))
		p.spec.Attributes.Replicas = &ports.Replicas{Policy: policy, Stale: rapid.Bool().Draw(r, "stale")}
		require.NotContains(r, p.walk(t, rapid.Uint64().Draw(r, "seed")), "!")
	})
}

func readSpec() Spec {
	return Spec{Verb: ports.VerbGet, Key: []byte("k"), Deadline: ports.Instant(time.Hour), Timeout: 30 * time.Second}
}

// labelled are stores that have their number as a label.
func labelled(n int) smtest.Stores {
	stores := smtest.Stores{}
	for id := range n {
		s := smtest.Up(ports.StoreID(id + 1))[0]
		s.Labels = []ports.Label{{Key: "id", Value: strconv.Itoa(id + 1)}}
		stores = append(stores, s)
	}
	return stores
}

// walk answers a call's requests in turn and returns the stores that were asked.
func (c *path) walk(t *testing.T, seed uint64) string {
	p := &parent{spec: c.spec}
	r := smtest.NewRunner(p)
	rawEnv(r)
	r.Env.Rand = sm.NewRand(seed)
	region := func() { r.Env.Regions = smtest.Regions{smtest.Entry("2:1.1 [a,z) " + c.peers)} }
	region()
	r.Env.Stores = labelled(4)
	answers := strings.Fields(c.answers)
	var path []string
	r.Feed(ports.Event{Kind: ports.EventStart})
	for range 100 {
		if slices.ContainsFunc(r.Effects, asksPD) {
			if path = append(path, "/"); len(answers) == 0 {
				return strings.Join(path, " ")
			}
		}
		sent, _ := r.Sent(r.Pending())
		switch sent.Kind {
		case sm.EffectSend:
			if p.call.target == p.call.leading {
				require.Empty(t, mark(&p.call.header), "the leader is asked as such")
			}
			path = append(path, strconv.Itoa(int(p.call.to.Store))+mark(&p.call.header))
			if len(answers) == 0 {
				return strings.Join(path, " ")
			}
			r.Now = r.Now.Add(time.Millisecond)
			ev := pathAnswer(t, answers[0])
			if ev.Kind == ports.EventLost {
				r.Now = sent.At
			}
			ev.Tok = sent.Tok
			answers = answers[1:]
			r.Feed(ev)
		case sm.EffectAsk:
			path = append(path, "/")
			if len(answers) == 0 {
				return strings.Join(path, " ")
			}
			region()
			r.Feed(ports.Event{Kind: ports.EventTell, Tok: sent.Tok})
		default:
			r.Now = sent.At
			r.Feed(ports.Event{Kind: ports.EventTimer, Tok: sent.Tok})
		}
		if p.Done() {
			return strings.Join(append(path, "!"), " ")
		}
	}
	t.Fatal("the call does not end")
	return ""
}

// mark says how a store is asked.
func mark(hdr *ports.Header) string {
	switch {
	case hdr.StaleRead:
		return "S"
	case hdr.ReplicaRead:
		return "R"
	}
	return ""
}

// asksPD reports whether an effect lets the region table ask PD while the region stays in
// use.
func asksPD(e sm.Effect) bool { return e.Kind == sm.EffectLearn && e.Fact.Kind == ports.FactUnserved }

// pathAnswer reads what a store answers: nothing, or a region error.
func pathAnswer(t *testing.T, text string) ports.Event {
	name, hint, _ := strings.Cut(text, ":")
	fault := ports.RegionFault{}
	switch name {
	case "Silent":
		return ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseTimeout}}
	case "NotLeader":
		fault.Kind = ports.FaultNotLeader
		if hint != "" {
			store, err := strconv.Atoi(hint)
			require.NoError(t, err)
			fault.Leader = ports.Peer{ID: ports.PeerID(20 + store), Store: ports.StoreID(store)}
		}
	case "Busy":
		fault.Kind = ports.FaultServerIsBusy
	case "BusyFor":
		fault.Kind, fault.Wait = ports.FaultServerIsBusy, 10*time.Millisecond
	case "Flashback":
		fault.Kind = ports.FaultFlashbackInProgress
	case "NotPrepared":
		fault.Kind = ports.FaultFlashbackNotPrepared
	case "NotReady":
		fault.Kind = ports.FaultDataIsNotReady
	case "NotInitialized":
		fault.Kind = ports.FaultRegionNotInitialized
	case "StaleCommand":
		fault.Kind = ports.FaultStaleCommand
	case "RegionNotFound":
		fault.Kind = ports.FaultRegionNotFound
	case "DiskFull":
		fault.Kind = ports.FaultDiskFull
	default:
		t.Fatalf("unknown answer %q", text)
	}
	return answer(fault)
}
