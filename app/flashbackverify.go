package app

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// verify checks the data of regions that were already open when the job came to restore them. Usually an attempt whose
// response was lost has restored them, but a request of any other flashback also opens a region. If the data differs
// from that at job.To, the job fails for good, and its barrier keeps the old versions for flashbackStartTTL.
func (f *flashback) verify(ctx context.Context) error {
	for ; len(f.job.Unsure) > 0; f.job.Unsure = f.job.Unsure[1:] {
		want, err := f.digest(ctx, f.job.Unsure[0], f.job.To)
		if err != nil {
			return err
		}
		got, err := f.digest(ctx, f.job.Unsure[0], f.job.CommitTS)
		if err != nil {
			return err
		}
		if got == want {
			continue
		}
		if err := f.replaceBarriers(ctx, []string{f.barrier}, flashbackStartTTL); err != nil {
			return err
		}
		return newError(f.op, ErrRejected, "", "a region was opened before it was restored: start again within an hour")
	}
	return f.save(f.job)
}

// digest returns a hash of the pairs in r at the timestamp ts.
func (f *flashback) digest(ctx context.Context, r KeyRange, ts ports.Timestamp) (string, error) {
	h := sha256.New()
	for kv, err := range f.admin.client.SnapshotAt(ts, ReadCommitted(), NotFillCache()).Scan(ctx, Range(r.Start, r.End)) {
		if err != nil {
			return "", err
		}
		h.Write(fmt.Appendf(nil, "%d %d ", len(kv.Key), len(kv.Value)))
		h.Write(kv.Key)
		h.Write(kv.Value)
	}
	return string(h.Sum(nil)), nil
}
