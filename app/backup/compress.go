package backup

import (
	"compress/gzip"
	"io"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// compressor compresses one base or segment after another, in concurrent gzip members. It reuses the tables of gzip,
// which take a megabyte.
type compressor struct {
	workers dumpfile.Workers
	members *dumpfile.Writer
}

// newCompressor returns a compressor with [Options].Parallel workers.
func (r *runner) newCompressor() *compressor {
	c := &compressor{workers: dumpfile.Workers{Limit: r.parallel()}}
	c.members = dumpfile.NewWriter(nil, true, &c.workers)
	return c
}

// compress calls write with a writer that compresses into w.
func (c *compressor) compress(w io.Writer, write func(io.Writer) error) error {
	defer c.workers.Wait()
	c.members.Reset(w)
	if err := write(c.members); err != nil {
		return err
	}
	return c.members.Flush()
}

// compress calls write with a writer that compresses into w, as one gzip member. The segments of earlier releases have
// that form at any size.
func compress(w io.Writer, write func(io.Writer) error) error {
	z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	if err := write(z); err != nil {
		return err
	}
	return z.Close()
}
