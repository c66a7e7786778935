package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// Each region gets its part of the range, and Rest returns the parts that have not succeeded.
func TestRangeJobClipsRequestsToRegions(t *testing.T) {
	all := ports.KeyRange{Start: []byte("a"), End: []byte("z")}
	for name, c := range map[string]struct {
		verb   ports.Verb
		bounds ports.KeyRange
		second ports.RangeReply
		rest   int
		failed bool
	}{
		"deleted":  {verb: ports.VerbDeleteRange},
		"refused":  {verb: ports.VerbDeleteRange, second: ports.RangeReply{Text: "broken"}, rest: 1, failed: true},
		"prepared": {verb: ports.VerbPrepareFlashbackToVersion},
		"finished before": {
			verb: ports.VerbFlashbackToVersion, second: ports.RangeReply{ReplyHeader: ports.ReplyHeader{
				Fault: &ports.RegionFault{Kind: ports.FaultFlashbackNotPrepared},
			}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := &admin.RangeJob{}
			m.Init(admin.RangeSpec{
				Verb: c.verb, StartTS: 5, CommitTS: 9, Version: 3, Range: all, Workers: 2,
				Patience: time.Minute, Deadline: ports.Never,
			})
			r := coretest.NewRunner(m)
			smtest.Contract(t, m)
			text := r.Play("start")
			smtest.Contract(t, m)
			require.Contains(t, text, `Range:["a","m")`)
			require.Contains(t, text, `Range:["m","z")`)
			require.Len(t, m.Rest(), 2)
			r.Respond(1, coretest.Reply(&ports.RangeReply{}))
			require.Equal(t, []ports.KeyRange{{Start: []byte("m"), End: []byte("z")}}, m.Rest())
			r.Respond(2, coretest.Reply(&c.second))
			require.True(t, m.Done())
			smtest.Contract(t, m)
			require.Len(t, m.Rest(), c.rest)
			require.Equal(t, 2-c.rest, m.Regions())
			require.Equal(t, c.failed, m.Failure().Failed())
			require.True(t, m.Changed())
		})
	}
	m := &admin.RangeJob{}
	m.Init(admin.RangeSpec{
		Verb: ports.VerbPrepareFlashbackToVersion, Range: all, Whole: true, Bounds: all, Workers: 1, Patience: time.Minute,
		Deadline: ports.Never,
	})
	r := coretest.NewRunner(m)
	require.NotContains(t, r.Play("start"), "send", "the first region has keys before a")
	outside, crossed := m.Outside()
	require.True(t, crossed)
	require.Equal(t, "m", string(outside.End))
	require.False(t, m.Changed())
	smtest.Contract(t, m)
}

// Two regions are merged after the first was prepared. A request for only the rest of the merged region would write a
// second lock, which the end of the flashback would not remove.
func TestFlashbackPreparesAMergedRegionAsAWhole(t *testing.T) {
	all := ports.KeyRange{Start: []byte("a"), End: []byte("z")}
	m := &admin.RangeJob{}
	m.Init(admin.RangeSpec{
		Verb: ports.VerbPrepareFlashbackToVersion, Range: all, Whole: true, Bounds: all, Workers: 1, Patience: time.Minute,
		Deadline: ports.Never,
	})
	r := coretest.NewRunner(m)
	r.Define(map[string]coretest.Command{"prepared": coretest.Always(&ports.RangeReply{})})
	r.Env.Regions = coretest.Cache("1:1.1 [a,m) 11@1*", "2:1.1 [m,z) 21@2*")
	require.Contains(t, r.Script(t, "start"), `Range:["a","m")`)
	r.Env.Regions = coretest.Cache("2:3.1 [a,z) 21@2*")
	require.Contains(t, r.Script(t, "prepared #1"), `Range:["a","z")`)
	r.Script(t, "prepared #2")
	require.True(t, m.Done())
	require.Empty(t, m.Rest())
}

// A region's checksum is added once, and only if its reply has no error.
func TestChecksumsAreAddedUp(t *testing.T) {
	m := &admin.RangeJob{}
	m.Init(admin.RangeSpec{
		Verb: ports.VerbRawChecksum, Range: ports.KeyRange{Start: []byte("a"), End: []byte("z")}, Workers: 2,
		Patience: time.Minute, Deadline: ports.Never,
	})
	r := coretest.NewRunner(m)
	r.Play("start")
	reply := &ports.RawChecksumReply{Checksum: 5, Pairs: 2, Bytes: 9}
	for range 2 {
		r.Respond(1, coretest.Reply(reply))
	}
	require.Equal(t, admin.Checksum{XOR: 5, Pairs: 2, Bytes: 9}, m.Checksum())
	smtest.Contract(t, m)
	r.Respond(2, coretest.Reply(&ports.RawChecksumReply{Checksum: 6, Text: "no"}))
	require.True(t, m.Done())
	require.True(t, m.Failure().Failed())
	require.EqualValues(t, 5, m.Checksum().XOR)
}
