package app

import (
	"context"
	"crypto/sha256"
	"slices"

	"github.com/tikvx/tikvx/core/raw"
)

// checkStoredKeySize returns the store's error if key exceeds its storage.max-key-size. TiKV does not check the key of
// a put that takes the latch, or of a swap (src/storage/mod.rs: raw_batch_put_atomic). It would store a key that a
// delete without the latch rejects, and that makes each DeleteRange across it fail once it is a region boundary.
//
// Stores do not publish the limit. For a key above the default, the client therefore deletes an absent key of the same
// length, without the latch. The absent key ends in a hash of key.
func (r *Raw) checkStoredKeySize(ctx context.Context, op string, key []byte) error {
	c, options := r.client, r.settings.options
	if len(key) <= maxRawKeyLen || !options.Mode.TakesLatch() || r.settings.likeClientGo {
		return nil
	}
	if int64(len(key)) <= c.acceptedRawKeyLen.Load() {
		return nil
	}
	hash := sha256.Sum256(key)
	absent := slices.Concat(key[:len(key)-len(hash)], hash[:])
	options.Mode = raw.Unordered
	o := poolsOf(c).rawKeyOps.Op()
	defer o.Release()
	o.Machine.InitDelete(absent, options, c.deadline(ctx))
	runErr := o.Run(ctx)
	if f := o.Machine.Failure(); runErr != nil || f.Failed() {
		return c.callError(ctx, op, NotApplied, runErr, f)
	}
	c.acceptedRawKeyLen.Store(int64(len(key)))
	return nil
}
