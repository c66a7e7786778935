package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// newSplit prepares a split at keys.
func newSplit(keys []string) (*admin.Split, *coretest.Runner) {
	m := &admin.Split{}
	m.Init(admin.SplitSpec{
		Keys: coretest.Keys(keys...), Raw: true, Patience: time.Minute, Deadline: ports.Instant(time.Hour),
	})
	r := coretest.NewRunner(m)
	r.Define(map[string]coretest.Command{
		// "split #1 REGION | REGION" responds with the regions that replace the old region.
		"split": func(a []string) ports.Event {
			reply := &ports.SplitRegionReply{}
			for text := range strings.SplitSeq(strings.Join(a, " "), " | ") {
				reply.Regions = append(reply.Regions, smtest.Entry(text).Region)
			}
			return coretest.Reply(reply)
		},
		// "merged #1" responds with EpochNotMatch because the regions were merged.
		"merged": func([]string) ports.Event {
			return coretest.ParseRegionError([]string{"EpochNotMatch", "1:1.3///11@1"})
		},
		// "located #1" completes a lookup with the merged region.
		"located": func([]string) ports.Event {
			r.Env.Regions = coretest.Cache("1:1.3 [,) 11@1*")
			return ports.Event{Kind: ports.EventTell}
		},
		"read": coretest.Always(&ports.RawScanReply{}), "empty": coretest.Always(&ports.SplitRegionReply{}),
	})
	return m, r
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
			m, r := newSplit(keys)
			text := r.Script(t, d.Input)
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
