package ports

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// version is a version of TiKV: major, minor, patch, and the rank among the pre-releases of that version.
type version [4]int

// The ranks of pre-releases. The number of a pre-release, such as the 2 of beta.2, is added to its rank.
const (
	rankAlpha = iota << 16
	rankBeta
	rankRC
	rankRelease = math.MaxInt32
)

// feature is a feature that older versions of TiKV do not have.
type feature struct {
	since version
	// patch is the first release of an earlier minor version to which the feature was backported, or zero.
	patch version
	// text describes the feature in errors. It is empty if the client works around its absence, and rejects no call.
	text string
	// flag is set only for features that older stores would ignore instead of rejecting the request.
	flag Features
}

// features returns the TiKV features that the client uses and that were added after version 3 (tikv:
// src/server/service/kv.rs of each release). Features that were added after 8.5 are listed under 9.0.0-beta.2, which
// was the name of TiKV's next version when they were added.
func features() [17]feature {
	next := version{9, 0, 0, rankBeta + 2}
	return [...]feature{
		{since: version{4, 0, 0}, text: "transactions"},
		{since: version{5, 0, 0}, text: "time to live of raw keys", flag: FeatureRawLife},
		{since: version{5, 0, 0}, text: "atomic writes of raw keys", flag: FeatureRawAtomic},
		{since: version{5, 0, 0}, text: "async commit and 1PC"},
		{since: version{5, 0, 1}, text: "compare-and-swap of raw keys"},
		{ // src/storage/txn/commands/prewrite.rs: no conflict is reported if the transaction has committed
			since: version{5, 1, 1}, patch: version{5, 0, 4}, text: "reliable outcomes of async commit and 1PC",
			flag: FeatureFastCommits,
		},
		{since: version{5, 3, 0}, text: "per-key TTLs in raw batches", flag: FeatureRawLives},
		{since: version{5, 4, 0}, text: "assertions", flag: FeatureAssertions},
		{ // src/storage/txn/actions/prewrite.rs: a key without a lock can be checked as in an optimistic transaction
			since: version{6, 3, 0}, text: "pessimistic transactions", flag: FeaturePessimisticLocks,
		},
		{ // src/storage/txn/commands/check_txn_status.rs: a late lock does not hide the commit of its transaction
			since: version{7, 2, 0}, text: "fair locks", flag: FeatureForcedLocks,
		},
		{ // 8.0 has the commands, but in 8.5.0 and 8.5.1 they can deadlock the store (tikv/tikv#18384)
			since: next, patch: version{8, 5, 2}, text: "reliable pipelined transactions",
		},
		{since: next, text: "compare-and-delete of raw keys", flag: FeatureRawCompareAndDelete},
		{ // src/storage/txn/commands/mod.rs: a store without the feature panics
			since: next, patch: version{8, 5, 6}, text: "shared locks", flag: FeatureSharedLocks,
		},
		{ // src/storage/txn/actions/check_txn_status.rs: rollback_shared_lock asserts that the key is no primary
			since: next, text: "shared primaries and upgrades of shared locks", flag: FeatureSharedLockUpgrades,
		},
		{since: next, patch: version{8, 5, 6}, text: "commit timestamps of reads", flag: FeatureReadCommitTS},
		{ // components/cdc/src/delegate.rs: push_lock panics (tikv/tikv#18498)
			since: next, patch: version{8, 5, 4}, text: "watches", flag: FeatureWatches,
		},
		{since: next, flag: FeatureSharedLockDeadlocks}, // src/server/lock_manager/mod.rs: wait_for
	}
}

// parseVersion parses a version such as "8.5.4" or "v9.0.0-beta.2".
func parseVersion(text string) (v version, ok bool) {
	numbers, suffix, _ := strings.Cut(strings.TrimPrefix(text, "v"), "-")
	for i := range 3 {
		var part string
		part, numbers, _ = strings.Cut(numbers, ".")
		v[i], ok = leadingNumber(part)
		if !ok {
			return v, false
		}
	}
	v[3] = prerelease(suffix)
	return v, true
}

// prerelease returns the rank of a version's suffix: alpha, beta.1, beta.2, rc.1, then the release itself and builds
// of it.
func prerelease(suffix string) int {
	for _, stage := range [...]struct {
		name string
		rank int
	}{{"alpha", rankAlpha}, {"beta", rankBeta}, {"rc", rankRC}} {
		if after, found := strings.CutPrefix(suffix, stage.name); found {
			n, _ := leadingNumber(strings.TrimPrefix(after, ".")) // a suffix without a number ranks first
			return stage.rank + n
		}
	}
	return rankRelease
}

// leadingNumber parses the digits at the start of text.
func leadingNumber(text string) (int, bool) {
	digits := text[:len(text)-len(strings.TrimLeft(text, "0123456789"))]
	if digits == "" {
		return 0, false
	}
	n, err := strconv.Atoi(digits)
	return n, err == nil
}

// supportedBy reports whether version v has the feature.
func (f *feature) supportedBy(v version) bool {
	patched := f.patch != version{} && slices.Equal(v[:2], f.patch[:2]) && slices.Compare(v[:], f.patch[:]) >= 0
	return patched || slices.Compare(v[:], f.since[:]) >= 0
}

// StoreLacks reports whether the store's version of TiKV lacks one of the features f. A store whose version is empty or
// cannot be parsed is assumed to have all features.
func StoreLacks(s *Store, f Features) bool {
	v, ok := parseVersion(s.Version)
	all := features()
	return ok && slices.ContainsFunc(all[:], func(old feature) bool { return old.flag&f != 0 && !old.supportedBy(v) })
}

// StoreMayLack reports whether the store lacks one of the features f, or would lack it after a restart with another
// patch of its minor version. PD lets a store restart with any patch of its minor version (PD: pkg/versioninfo,
// IsCompatible).
func StoreMayLack(s *Store, f Features) bool {
	v, ok := parseVersion(s.Version)
	all := features()
	return ok && slices.ContainsFunc(all[:], func(old feature) bool {
		return old.flag&f != 0 && slices.Compare(v[:], old.since[:]) < 0
	})
}

// FirstMissing returns a message about the first of the features f that the store is too old for, as a [FeatureSource]
// reports it. It returns "" if there is none.
func FirstMissing(s *Store, f Features) string {
	v, ok := parseVersion(s.Version)
	for _, old := range features() {
		if ok && old.flag&f != 0 && old.text != "" && !old.supportedBy(v) {
			return "TiKV " + s.Version + " is too old for " + old.text
		}
	}
	return ""
}

// MissingFeatures describes everything that the client offers and that the store is too old for.
func MissingFeatures(s *Store) []string {
	var missing []string
	v, ok := parseVersion(s.Version)
	for _, old := range features() {
		if ok && old.text != "" && !old.supportedBy(v) {
			missing = append(missing, old.text)
		}
	}
	return missing
}
