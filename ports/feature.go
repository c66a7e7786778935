package ports

import "context"

// Features is a set of things that stores which are too old for them ignore instead of refusing them: they know nothing
// of the fields of requests that ask for them, and would do something else.
type Features uint16

// Features of commands on raw keys, of commits, and of locks.
const (
	// FeatureRawLife: a key that is put or swapped has a time to live.
	FeatureRawLife Features = 1 << iota
	// FeatureRawLives: the keys of a batch have times to live.
	FeatureRawLives
	// FeatureRawAtomic: writes take turns with compare-and-swap.
	FeatureRawAtomic
	// FeatureRawCompareAndDelete: a swap can delete.
	FeatureRawCompareAndDelete
	// FeatureFastCommits: a commit with fewer requests than two phases need can be sent again. Stores without the
	// feature may answer the second request with a write conflict although the first has committed the transaction.
	FeatureFastCommits
	// FeatureSharedLocks: several transactions can lock a key at the same time. Stores without the feature fail at the
	// request.
	FeatureSharedLocks
	// FeatureForcedLocks: a lock that is taken whatever the newest version is harms nothing when its request arrives
	// late or twice. Stores without the feature may write over newer versions then, or take a transaction that has
	// committed for one that was rolled back.
	FeatureForcedLocks
	// FeaturePessimisticLocks: a pessimistic transaction can write keys that it has not locked, and lock only keys that
	// exist. Stores without the feature let an insertion overwrite a value, and lock absent keys.
	FeaturePessimisticLocks
	// FeatureAssertions: a prewrite checks whether keys exist. Stores without the feature commit in either case.
	FeatureAssertions
)

// FeatureSource reports features for which stores are too old. A [Placement] may implement it, too; where it does not,
// all stores have all features.
type FeatureSource interface {
	// Lacking returns which of the features some store lacks, in a few words with its version, and "" when all stores
	// have them, which stays so. It waits for PD until ctx ends. Safe for concurrent use.
	Lacking(ctx context.Context, f Features) (string, error)
}
