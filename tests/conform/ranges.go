package conform

import "github.com/tikvx/tikvx/ports"

// rangeCommands holds the builders for range and administration commands.
var rangeCommands = map[string]requestBuilder{
	"raw-checksum": func(a *args) ([]byte, ports.Request) {
		return a.key("from"), &ports.RawChecksumRequest{Ranges: []ports.KeyRange{a.keyRange()}}
	},
	"raw-batch-scan": func(a *args) ([]byte, ports.Request) {
		req := &ports.RawBatchScanRequest{
			EachLimit: a.limit(), KeyOnly: a.has("keys-only"), Reverse: a.has("reverse"), CF: a.text("cf"),
		}
		for _, f := range a.lines() {
			r := ports.KeyRange{Start: []byte(a.prefix + f[0])}
			if len(f) > 1 {
				r.End = []byte(a.prefix + f[1])
			}
			req.Ranges = append(req.Ranges, r)
		}
		return a.key(""), req
	},
	"raw-coprocessor": func(a *args) ([]byte, ports.Request) {
		return a.key("from"), &ports.RawCoprocessorRequest{
			Plugin: a.text("plugin"), Version: a.text("version"), Ranges: []ports.KeyRange{a.keyRange()},
			Data: []byte(a.text("data")),
		}
	},
	"lock-waits": func(a *args) ([]byte, ports.Request) { return a.key(""), &ports.LockWaitInfoRequest{} },
	"delete-range": func(a *args) ([]byte, ports.Request) {
		return a.key("from"), &ports.DeleteRangeRequest{Range: a.keyRange(), NotifyOnly: a.has("notify-only")}
	},
	"destroy-range": func(a *args) ([]byte, ports.Request) {
		return a.key("from"), &ports.UnsafeDestroyRangeRequest{Range: a.keyRange()}
	},
	"prepare-flashback": func(a *args) ([]byte, ports.Request) {
		return a.key("from"), &ports.PrepareFlashbackToVersionRequest{
			Range: a.keyRange(), StartTS: a.ts("start"), Version: a.ts("version"),
		}
	},
	"flashback": func(a *args) ([]byte, ports.Request) {
		return a.key("from"), &ports.FlashbackToVersionRequest{
			Range: a.keyRange(), StartTS: a.ts("start"), CommitTS: a.ts("commit"), Version: a.ts("version"),
		}
	},
	"split": func(a *args) ([]byte, ports.Request) {
		return a.keys("keys")[0], &ports.SplitRegionRequest{Keys: a.keys("keys"), Raw: a.has("raw")}
	},
}
