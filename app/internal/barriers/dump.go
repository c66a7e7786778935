package barriers

import (
	"context"
	"net/url"
	"strings"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

const (
	dumpLabel = "dump-"
	// maxBoundLen limits the bytes of each bound in the name of a dump's barrier.
	maxBoundLen = 128
)

type labelKey struct{}

// ForDump returns the context for the hold of a dump of r. That hold gets a barrier of its own, whose name has the
// keyspace and the range: "tikvx-dump-KEYSPACE:START:END:RANDOM". Long bounds are shortened, which widens the range.
func ForDump(ctx context.Context, keyspace string, r ports.KeyRange) context.Context {
	r.Start = r.Start[:min(len(r.Start), maxBoundLen)]
	if len(r.End) > maxBoundLen {
		r.End = key.PrefixEnd(r.End[:maxBoundLen])
	}
	return context.WithValue(ctx, labelKey{},
		dumpLabel+keyspace+":"+url.QueryEscape(string(r.Start))+":"+url.QueryEscape(string(r.End))+":")
}

// LabelOf returns the [gc.Barrier].Label for a hold with this context. It is empty for a hold that shares its barrier.
func LabelOf(ctx context.Context) string {
	label, _ := ctx.Value(labelKey{}).(string)
	return label
}

// ParseDump returns the keyspace and the range in the name of a dump's barrier. ok is false for any other name.
func ParseDump(name string) (keyspace string, r ports.KeyRange, ok bool) {
	rest, hasPrefix := strings.CutPrefix(name, gc.BarrierPrefix+dumpLabel)
	fields := strings.Split(rest, ":")
	if !hasPrefix || len(fields) != 4 {
		return "", r, false
	}
	start, startErr := url.QueryUnescape(fields[1])
	end, endErr := url.QueryUnescape(fields[2])
	return fields[0], ports.KeyRange{Start: []byte(start), End: []byte(end)}, startErr == nil && endErr == nil
}
