package pd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/ports"
)

// version is a version of TiKV: major, minor, patch, and the rank among the pre-releases of that version.
type version [4]int

// feature is a feature that older versions of TiKV do not have.
type feature struct {
	since version
	// patch is the first patch release with the feature of an earlier minor version, zero if there is none.
	patch version
	text  string
	// flag is set for a feature that older stores ignore instead of refusing the request.
	flag ports.Features
}

// features returns the features that the client uses and that TiKV has got since version 3 (tikv:
// src/server/service/kv.rs of each release). The last one came after 8.5, when the next version was called
// 9.0.0-beta.2.
func features() []feature {
	return []feature{
		{since: version{4, 0, 0}, text: "transactions"},
		{since: version{5, 0, 0}, text: "time to live of raw keys", flag: ports.FeatureRawLife},
		{since: version{5, 0, 0}, text: "atomic writes of raw keys", flag: ports.FeatureRawAtomic},
		{since: version{5, 0, 0}, text: "commits with fewer requests"},
		{since: version{5, 0, 1}, text: "compare-and-swap of raw keys"},
		{ // src/storage/txn/commands/prewrite.rs: no conflict is reported if the transaction has committed
			since: version{5, 1, 1}, patch: version{5, 0, 4}, text: "sure outcomes of commits with fewer requests",
			flag: ports.FeatureFastCommits,
		},
		{since: version{5, 3, 0}, text: "times to live in batches of raw keys", flag: ports.FeatureRawLives},
		{since: version{5, 4, 0}, text: "assertions", flag: ports.FeatureAssertions},
		{ // src/storage/txn/actions/prewrite.rs: a key without a lock can be checked as in an optimistic transaction
			since: version{6, 3, 0}, text: "pessimistic transactions", flag: ports.FeaturePessimisticLocks,
		},
		{ // src/storage/txn/commands/check_txn_status.rs: a late lock does not hide the commit of its transaction
			since: version{7, 2, 0}, text: "fair locks", flag: ports.FeatureForcedLocks,
		},
		{since: version{8, 0, 0}, text: "pipelined transactions"},
		{
			since: version{9, 0, 0, prerelease("beta.2")}, text: "compare-and-delete of raw keys",
			flag: ports.FeatureRawCompareAndDelete,
		},
		{ // src/storage/txn/commands/mod.rs: a store without the feature panics
			since: version{9, 0, 0, prerelease("beta.2")}, patch: version{8, 5, 6}, text: "shared locks",
			flag: ports.FeatureSharedLocks,
		},
	}
}

// parseVersion parses a version such as "8.5.4" or "v9.0.0-beta.2".
func parseVersion(text string) (version, bool) {
	var v version
	numbers, rest, _ := strings.Cut(strings.TrimPrefix(text, "v"), "-")
	_, err := fmt.Sscanf(numbers, "%d.%d.%d", &v[0], &v[1], &v[2])
	v[3] = prerelease(rest)
	return v, err == nil
}

// prerelease returns the rank of a version's suffix: alpha, beta.1, beta.2, rc.1, then the release itself and builds
// of it.
func prerelease(text string) int {
	for i, stage := range [...]string{"alpha", "beta", "rc"} {
		if after, found := strings.CutPrefix(text, stage); found {
			n := 0
			_, _ = fmt.Sscanf(after, ".%d", &n) // "beta" alone is the first
			return i<<16 + n
		}
	}
	return math.MaxInt32
}

// lacking returns the features that a version of TiKV does not have, none if the version cannot be parsed.
func lacking(text string) []feature {
	v, ok := parseVersion(text)
	return slices.DeleteFunc(features(), func(f feature) bool { return !ok || f.in(v) })
}

// in reports whether a version has the feature.
func (f *feature) in(v version) bool {
	patched := f.patch != version{} && slices.Equal(v[:2], f.patch[:2]) && slices.Compare(v[:], f.patch[:]) >= 0
	return patched || slices.Compare(v[:], f.since[:]) >= 0
}

// Lacking implements [ports.FeatureSource].
func (c *Client) Lacking(ctx context.Context, f ports.Features) (string, error) {
	for {
		versions, cause := callAndWait(ctx, c, c.calls.versions)
		switch cause.Kind {
		case ports.CauseNone, ports.CauseUnimplemented:
			return ignoredFeature(versions, f), nil
		case ports.CauseClosed:
			return "", errors.New(cause.Text)
		default:
		}
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

// ignoredFeature returns a text about the first of the features that a store of one of the versions would ignore, ""
// if there is none.
func ignoredFeature(versions []string, f ports.Features) string {
	for _, v := range versions {
		for _, old := range lacking(v) {
			if old.flag&f != 0 {
				return "TiKV " + v + " is too old for " + old.text
			}
		}
	}
	return ""
}

// callAndWait sends one request to PD's leader and waits for the answer. If there is none, it returns the cause.
func callAndWait[T any](
	ctx context.Context, c *Client, ask func(context.Context, *grpc.ClientConn) (T, error),
) (T, ports.Cause) {
	wait := c.members.limit
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end))
	}
	var found, none T
	answer := make(reply, 1)
	c.calls.add(&unaryCall{
		deadline: c.calls.clock.Now().Add(wait), sink: answer,
		invoke: func(ctx context.Context, conn *grpc.ClientConn, _ *ports.Event) (err error) {
			found, err = ask(ctx, conn)
			return err
		},
	})
	select {
	case ev := <-answer:
		if ev.Kind == ports.EventPlaced {
			return found, ports.Cause{}
		}
		return none, ev.Cause // invoke may still be running, and may set found
	case <-ctx.Done():
		return none, timedOut
	}
}

// reply is the sink of one answer.
type reply chan ports.Event

// Post implements [ports.Sink].
func (r reply) Post(ev ports.Event) { r <- ev }

// versions returns the versions of all TiKV stores, without duplicates.
func (q *unaryCalls) versions(ctx context.Context, conn *grpc.ClientConn) ([]string, error) {
	r, err := pdpb.NewPDClient(conn).GetAllStores(ctx, &pdpb.GetAllStoresRequest{
		Header: q.header, ExcludeTombstoneStores: true,
	})
	var list []string
	for _, s := range r.GetStores() {
		if !slices.ContainsFunc(s.GetLabels(), isTiFlash) {
			list = append(list, s.GetVersion())
		}
	}
	slices.Sort(list)
	return slices.Compact(list), responseError(err, r)
}

// isTiFlash reports whether a label marks a TiFlash store, whose versions have other features.
func isTiFlash(l *metapb.StoreLabel) bool {
	return l.GetKey() == "engine" && strings.HasPrefix(l.GetValue(), "tiflash")
}

// reportVersions logs which stores are too old for some feature. Stores that do not return their version are left
// out.
func (c *Client) reportVersions(ctx context.Context, l *slog.Logger) {
	if l == nil || !enabled(l, slog.LevelWarn) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gracePeriod)
	defer cancel()
	versions, _ := callAndWait(ctx, c, c.calls.versions)
	for _, v := range versions {
		var missing []string
		for _, f := range lacking(v) {
			missing = append(missing, f.text)
		}
		if missing != nil {
			logTo(l, slog.LevelWarn, "TiKV is too old for some features", []slog.Attr{
				slog.String("version", v), slog.Any("missing", missing),
			})
		}
	}
}
