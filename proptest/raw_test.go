package proptest

import (
	"context"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/app"
)

// rawCalls lists the calls on raw keys, through "plain" views, which are [app.Unordered], and default views.
var rawCalls = []call{
	{"plain", "put", "fckvtp"}, {"plain", "put", "fckvtp"}, {"plain", "delete", "fckp"}, {"plain", "batch-put", "fcbvtp"},
	{"plain", "batch-delete", "fcbp"}, {"plain", "delete-range", "fcrp"}, {"plain", "get", "fckp"},
	{"plain", "batch-get", "fcbp"}, {"plain", "scan", "fcrsp"}, {"plain", "scan", "fcrsp"}, {"plain", "ttl", "fckp"},
	{"atomic", "put", "fckvtp"}, {"atomic", "put", "fckvtp"}, {"atomic", "delete", "fckp"},
	{"atomic", "batch-put", "fcbvtp"}, {"atomic", "batch-delete", "fcbp"}, {"atomic", "get", "fckp"},
	{"atomic", "swap", "fckovtp"}, {"atomic", "swap", "fckovtp"}, {"atomic", "put-if-absent", "fckvtp"},
	{"atomic", "swap-out", "fckop"},
	{"cluster", "split", "k"}, {"cluster", "merge", "k"}, {"cluster", "transfer", "kn"}, {"cluster", "wait", "d"},
}

// fillExpectedValues sets the expected value of each compare-and-swap to the key's last written value, if any.
func (s *script) fillExpectedValues() {
	last := map[string]string{}
	for _, st := range s.steps {
		switch st.verb {
		case "put":
			last[st.args[0]] = st.args[1]
		case "batch-put":
			for _, kv := range st.batch() {
				last[string(kv.Key)] = string(kv.Value)
			}
		case "swap", "swap-out":
			if old, written := last[st.args[0]]; written {
				st.args[1] = old
			}
			if st.verb == "swap" {
				last[st.args[0]] = st.args[2]
			}
		}
	}
}

// callRaw makes a call on raw keys.
func (p *player) callRaw(ctx context.Context, s *step, r *result) {
	var opts []app.RawOption
	if s.who == "plain" {
		opts = append(opts, app.Unordered())
	}
	if s.has("lock-family") {
		opts = append(opts, app.ColumnFamily("lock"))
	}
	view := p.dbs[s.at%2].Raw(opts...)
	ttl := app.TTL(s.ttl)
	switch s.verb {
	case "put":
		r.err = view.Put(ctx, []byte(s.args[0]), []byte(s.args[1]), ttl)
	case "delete":
		r.err = view.Delete(ctx, []byte(s.args[0]))
	case "batch-put":
		r.err = view.BatchPut(ctx, s.batch())
	case "batch-delete":
		r.err = view.BatchDelete(ctx, bytesOf(s.args))
	case "delete-range":
		start, end := s.bounds()
		r.err = view.DeleteRange(ctx, []byte(start), []byte(end))
	case "ttl":
		r.ttl, r.err = view.TTL(ctx, []byte(s.args[0]))
	case "swap":
		r.swap, r.err = view.CompareAndSwap(ctx, []byte(s.args[0]), []byte(s.args[1]), []byte(s.args[2]), ttl)
	case "put-if-absent":
		r.swap, r.err = view.PutIfAbsent(ctx, []byte(s.args[0]), []byte(s.args[1]), ttl)
	case "swap-out":
		r.swap, r.err = view.CompareAndDelete(ctx, []byte(s.args[0]), []byte(s.args[1]))
	default:
		read(ctx, view, r, p.scanLoopBody(s, nil))
	}
}

// batch returns the pairs that a batch put writes. The last operand is the common prefix of their distinct values.
func (s *step) batch() []app.KV {
	keys, value := s.args[:len(s.args)-1], s.args[len(s.args)-1]
	var pairs []app.KV
	for i, k := range keys {
		pairs = append(pairs, app.KV{Key: []byte(k), Value: fmt.Appendf(nil, "%s.%d", value, i), TTL: s.ttl})
	}
	return pairs
}

// seconds rounds a TTL up to seconds, TiKV's unit.
func seconds(ttl time.Duration) second {
	return second((ttl + time.Second - 1) / time.Second)
}

// storedSeconds returns the TTL that a store counts for a write with the option [app.TTL].
func storedSeconds(ttl time.Duration) second {
	if ttl <= time.Millisecond { // that of a key's last second
		return seconds(ttl)
	}
	return seconds(ttl) + 1
}
