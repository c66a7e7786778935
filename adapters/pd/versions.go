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
	// patch is the first release of an earlier minor version to which the feature was backported, or zero.
	patch version
	text  string
	// flag is set only for features that older stores would ignore instead of rejecting the request.
	flag ports.Features
}

// features returns the TiKV features that the client uses and that were added after version 3 (tikv:
// src/server/service/kv.rs of each release). Features added after 8.5 are dated 9.0.0-beta.2, the name of the next
// version at that time.
func features() []feature {
	return []feature{
		{since: version{4, 0, 0}, text: "transactions"},
		{since: version{5, 0, 0}, text: "time to live of raw keys", flag: ports.FeatureRawLife},
		{since: version{5, 0, 0}, text: "atomic writes of raw keys", flag: ports.FeatureRawAtomic},
		{since: version{5, 0, 0}, text: "async commit and 1PC"},
		{since: version{5, 0, 1}, text: "compare-and-swap of raw keys"},
		{ // src/storage/txn/commands/prewrite.rs: no conflict is reported if the transaction has committed
			since: version{5, 1, 1}, patch: version{5, 0, 4}, text: "reliable outcomes of async commit and 1PC",
			flag: ports.FeatureFastCommits,
		},
		{since: version{5, 3, 0}, text: "per-key TTLs in raw batches", flag: ports.FeatureRawLives},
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
			_, _ = fmt.Sscanf(after, ".%d", &n) // a suffix without a number ranks first
			return i<<16 + n
		}
	}
	return math.MaxInt32
}

// missingFeatures returns the features that a TiKV version lacks. It returns none if the version cannot be parsed.
func missingFeatures(text string) []feature {
	v, ok := parseVersion(text)
	return slices.DeleteFunc(features(), func(f feature) bool { return !ok || f.supportedBy(v) })
}

// supportedBy reports whether version v has the feature.
func (f *feature) supportedBy(v version) bool {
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

// ignoredFeature returns a message about the first feature in f that a store with one of the versions would ignore, or
// "" if all versions support f.
func ignoredFeature(versions []string, f ports.Features) string {
	for _, v := range versions {
		for _, old := range missingFeatures(v) {
			if old.flag&f != 0 {
				return "TiKV " + v + " is too old for " + old.text
			}
		}
	}
	return ""
}

// callAndWait sends one request to the PD leader and waits for the response. On failure it returns the cause.
func callAndWait[T any](
	ctx context.Context, c *Client, invoke func(context.Context, *grpc.ClientConn) (T, error),
) (T, ports.Cause) {
	wait := c.members.timeout
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end))
	}
	var found, none T
	result := make(eventChan, 1)
	c.calls.add(&unaryCall{
		deadline: c.calls.clock.Now().Add(wait), sink: result,
		invoke: func(ctx context.Context, conn *grpc.ClientConn, _ *ports.Event) (err error) {
			found, err = invoke(ctx, conn)
			return err
		},
	})
	select {
	case ev := <-result:
		if ev.Kind == ports.EventPlaced {
			return found, ports.Cause{}
		}
		return none, ev.Cause // invoke may still be running, and may set found
	case <-ctx.Done():
		return none, timedOut
	}
}

// eventChan is a sink that sends events to a channel.
type eventChan chan ports.Event

// Post implements [ports.Sink].
func (r eventChan) Post(ev ports.Event) { r <- ev }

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

// isTiFlash reports whether a label marks a TiFlash store. TiFlash versions do not have the same features as TiKV
// versions.
func isTiFlash(l *metapb.StoreLabel) bool {
	return l.GetKey() == "engine" && strings.HasPrefix(l.GetValue(), "tiflash")
}

// reportVersions logs a warning for each TiKV version in the cluster that lacks a feature. Stores that report no
// version are skipped.
func (c *Client) reportVersions(ctx context.Context, l *slog.Logger) {
	if l == nil || !enabled(l, slog.LevelWarn) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gracePeriod)
	defer cancel()
	versions, _ := callAndWait(ctx, c, c.calls.versions)
	for _, v := range versions {
		var missing []string
		for _, f := range missingFeatures(v) {
			missing = append(missing, f.text)
		}
		if missing != nil {
			logTo(l, slog.LevelWarn, "TiKV is too old for some features", []slog.Attr{
				slog.String("version", v), slog.Any("missing", missing),
			})
		}
	}
}
