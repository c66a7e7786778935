package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// newSplit prepares a split at keys in a raw cluster of two regions: [,m) on store 1 and [m,) on store 2.
func newSplit(keys string) (*admin.Split, *smtest.Runner) {
	m := &admin.Split{}
	var list [][]byte
	for _, k := range strings.Fields(keys) {
		list = append(list, []byte(k))
	}
	m.Init(admin.SplitSpec{Keys: list, Raw: true, Patience: time.Minute, Deadline: ports.Instant(time.Hour)})
	r := smtest.NewRunner(m)
	r.Env.Codec = key.Codec{Mode: key.Raw}
	r.Env.Regions = smtest.Regions{smtest.Entry("1:1.1 [,m) 11@1*"), smtest.Entry("2:1.1 [m,) 21@2*")}
	r.Env.Stores = smtest.Up(1, 2)
	r.Commands = map[string]func([]string) (ports.Event, error){
		// "split #1 REGION | REGION" responds with the regions that replace the old region.
		"split": func(a []string) (ports.Event, error) {
			reply := &ports.SplitRegionReply{}
			for text := range strings.SplitSeq(strings.Join(a, " "), " | ") {
				region, err := smtest.ParseRegion(text)
				if err != nil {
					return ports.Event{}, err
				}
				reply.Regions = append(reply.Regions, region)
			}
			return ports.Event{Kind: ports.EventReply, Reply: reply}, nil
		},
		// "merged #1" responds with EpochNotMatch because the regions were merged.
		"merged": func([]string) (ports.Event, error) {
			region, err := smtest.ParseRegion("1:1.3 [,) 11@1")
			return ports.Event{Kind: ports.EventReply, Reply: &ports.RawScanReply{ReplyHeader: ports.ReplyHeader{
				Fault: &ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: []ports.Region{region}},
			}}}, err
		},
		// "located #1" completes a lookup with the merged region.
		"located": func([]string) (ports.Event, error) {
			r.Env.Regions = smtest.Regions{smtest.Entry("1:1.3 [,) 11@1*")}
			return ports.Event{Kind: ports.EventTell}, nil
		},
		"read":  func([]string) (ports.Event, error) { return reply(&ports.RawScanReply{}) },
		"empty": func([]string) (ports.Event, error) { return reply(&ports.SplitRegionReply{}) },
	}
	return m, r
}

func reply(r ports.Reply) (ports.Event, error) {
	return ports.Event{Kind: ports.EventReply, Reply: r}, nil
}

// TestSplitTranscripts plays the scripts in testdata/split.
func TestSplitTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/split", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			require.Equal(t, "split", d.Cmd)
			var keys []string
			for _, a := range d.CmdArgs {
				keys = append(keys, a.Key)
			}
			m, r := newSplit(strings.Join(keys, " "))
			text := r.Play(d.Input)
			smtest.Contract(t, m)
			if !m.Done() {
				return text + m.String() + "\n"
			}
			for _, region := range m.Regions() {
				text += smtest.FormatRegion(&region) + "\n"
			}
			if f := m.Failure(); f.Failed() {
				text += "failed: " + f.Text + "\n"
			}
			return text
		})
	})
}
