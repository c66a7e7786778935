package app

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// verify compares the data of regions that were open when the job came to finish them. Mostly an attempt without an
// answer has finished them, but a request of any other flashback opens a region, too. If data differs, the job cannot
// succeed any more, and its barrier keeps the old values for flashbackStart.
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
		if err := f.replace(ctx, []string{f.barrier}, flashbackStart); err != nil {
			return err
		}
		return refused(f.op, ErrRejected, "", "a region was opened before it was restored: begin anew within an hour")
	}
	return f.save(f.job)
}

// digest returns a hash of the pairs that a range has at a timestamp.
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
