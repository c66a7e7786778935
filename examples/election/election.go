// Package election elects at most one leader among candidates. Its tests show how simtest.Exhaust finds a write skew by
// varying the order of tasks. They need no assertion for that, because World.RequireSerializable detects the skew. They
// also show that a guard key or tikvx.Serializable prevents it.
package election

import (
	"context"

	"github.com/tikvx/tikvx"
)

// Election is one election. Each candidate that wins writes a claim under the election's prefix.
type Election struct {
	db *tikvx.Client
	// unguarded plants a bug: Campaign omits its write of the guard key.
	unguarded bool
	// options are the options of Campaign's transaction. With tikvx.Serializable it needs no guard key.
	options []tikvx.TxnOption
}

// New returns the election that is stored in db.
func New(db *tikvx.Client) *Election { return &Election{db: db} }

const (
	claims = "claim/"
	guard  = "guard"
)

// Campaign makes name the leader unless there is one, and returns the leader. It can be repeated after any error.
func (e *Election) Campaign(ctx context.Context, name string) (leader string, err error) {
	return e.db.UpdateValue(ctx, func(ctx context.Context, tx *tikvx.Txn) (string, error) {
		for claim, err := range tx.Scan(ctx, tikvx.Prefix([]byte(claims)), tikvx.Limit(1)) {
			return string(claim.Value), err
		}
		if err := tx.Put([]byte(claims+name), []byte(name)); err != nil || e.unguarded {
			return name, err
		}
		// Two candidates can both find no claim, and their claims have different keys. Snapshot isolation would commit
		// both. A write to a common key makes them conflict.
		return name, tx.Put([]byte(guard), []byte(name))
	}, e.options...)
}
