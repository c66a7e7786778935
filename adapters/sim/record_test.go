package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/ports"
)

func TestRecordingChangesNeitherTheRunNorItsTrace(t *testing.T) {
	run := func(config Config, r view.Recorder) uint64 {
		config.Chooser, config.Splits = Boring{}, [][]byte{[]byte("m")}
		s := newHarness(t, config)
		s.w.Record(r)
		require.NoError(t, s.w.Script("lose-reply verb=Commit primary"))
		commitScenario(s)
		return s.w.Hash()
	}
	var trace, lines strings.Builder
	var log view.Log
	plain := run(Config{}, nil)
	require.Equal(t, plain, run(Config{Trace: &trace}, nil))
	require.Equal(t, plain, run(Config{}, &log))
	for _, e := range log.Events() {
		if line := e.String(); line != "" {
			lines.WriteString(line + "\n")
		}
	}
	require.Equal(t, trace.String(), lines.String())
}

func TestFaultIsRecordedOnTheRequestThatItStruck(t *testing.T) {
	for action, fault := range map[string]Fault{
		"lose-request": FaultRequestLost, "lose-reply": FaultReplyLost, "busy": FaultBusy, "crash": FaultCrash,
	} {
		s := newHarness(t, Config{Chooser: Boring{}})
		var log view.Log
		s.w.Record(&log)
		require.NoError(t, s.w.Script(action+" nth=2"))
		var last uint32
		for _, task := range []string{"ada", "bob"} {
			s.w.NameTask(task)
			last = s.send(&ports.GetRequest{Key: []byte("key of " + task), TS: 1})
		}
		s.w.NameTask("")
		s.await(last)
		s.w.Hang(2)
		faults := slices.DeleteFunc(log.Events(), func(e view.Event) bool { return e.Kind != view.Fault })
		require.Len(t, faults, 2, action)
		require.Contains(t, faults[0].String(), "!! "+fault.String()+`: bob@c's Get "key of bob" to s1 (request 2)`)
		require.Empty(t, faults[1].Request, "a later fault of the cluster struck no request")
	}
}

func TestRequestedChangesOfRegionsAreMarkedAndInjectedOnesAreNot(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, Stores: 4})
	check := func(class Fault, requested bool, change func(first ports.RegionID)) {
		t.Helper()
		log := &view.Log{}
		s.w.Record(log)
		change(s.w.Regions()[0].ID)
		s.drain()
		faults := slices.DeleteFunc(log.Events(), func(e view.Event) bool { return e.Kind != view.Fault })
		require.NotEmpty(t, faults, class)
		for _, e := range faults {
			require.Equal(t, class.String(), e.Fault)
			require.Equal(t, requested, e.Requested, class)
		}
	}
	check(FaultSplit, true, func(ports.RegionID) { s.w.Split(s.w.Boundary([]byte("m"))) })
	check(FaultSplit, true, func(ports.RegionID) { s.send(&ports.SplitRegionRequest{Keys: [][]byte{[]byte("c")}}) })
	check(FaultMerge, true, func(first ports.RegionID) { s.w.Merge(first, s.w.Regions()[1].ID) })
	check(FaultTransfer, true, func(first ports.RegionID) { s.w.Transfer(first, 2) })
	check(FaultMovePeer, true, func(first ports.RegionID) { s.w.MovePeer(first, 3, 4) })
	check(FaultCrash, false, func(ports.RegionID) { s.w.Crash(3) })
	s.w.Restart(3, "")
	s.write("a", "v")
	check(FaultSplit, false, func(ports.RegionID) { s.w.injectSplit(target{}) })
	for action, class := range map[string]Fault{"transfer": FaultTransfer, "move-peer": FaultMovePeer} {
		check(class, false, func(ports.RegionID) {
			require.NoError(t, s.w.Script(action))
			s.getAt("", 1)
		})
	}
}

func TestScriptIsReadAsEditorsSaveIt(t *testing.T) {
	utf16 := "\xff\xfe"
	for _, r := range "busy\r\nhang\r\n" {
		utf16 += string(r) + "\x00"
	}
	for _, text := range []string{"\uFEFFbusy\r\nhang\r\n", "busy\rhang", "\uFEFF# caf\xe9\nbusy\nhang", utf16} {
		w := newHarness(t, Config{}).w
		require.NoError(t, w.Script(text), "%q", text)
		require.Len(t, w.ScriptLines(), 2, "%q", text)
	}
}

func TestInvalidScriptListsTheValidWordsAndAddsNoRule(t *testing.T) {
	const unknownCondition = `unknown condition "at"; the conditions are verb, store, client, primary, nth, times, key`
	for line, want := range map[string]string{
		"lose":                      `unknown action "lose"; the actions are lose-request, lose-reply, busy,`,
		"busy verb=get":             `unknown verb "get"; the verbs are BatchGet, BatchRollback,`,
		"busy verb=None":            `unknown verb "None"`,
		"busy at=1":                 unknownCondition,
		"busy key=":                 "key= is not a valid key",
		`busy key="a b`:             `key="a is not a valid key`,
		`busy key="a"b`:             `key="a"b is not a valid key`,
		`busy key=a\q`:              `key=a\q is not a valid key`,
		"delay verb=Get":            "delay needs a duration",
		"delay by=5":                "by must be a positive duration",
		"delay by=-1s":              "by must be a positive duration",
		"delay by=25h":              "by must be a positive duration of at most 24h",
		"busy by=1s":                "by= applies only to delay and step-clock, not to busy",
		"pause":                     "pause needs a duration, as in for=10s",
		"pause by=1s":               "by= applies only to delay and step-clock, not to pause",
		"pause for=-1s":             "for must be a positive duration of at most 24h",
		"delay for=1s":              "for= applies only to pause, not to delay",
		"step-clock":                "step-clock needs a duration",
		"step-clock by=0s":          "by must be a duration of 1ms to 24h, forward or back",
		"step-clock by=-25h":        "by must be a duration of 1ms to 24h, forward or back",
		"busy verb=Get verb=Commit": `the condition "verb" is given twice`,
		"busy primary=false":        "primary cannot be negated",
	} {
		w := newHarness(t, Config{}).w
		err := w.Script("crash\n" + line)
		require.ErrorIs(t, err, ErrScript)
		require.ErrorContains(t, err, "line 2: "+want)
		require.Empty(t, w.ScriptLines())
	}
}
