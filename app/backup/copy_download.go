package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/internal/tempfile"
)

// parallelDownloads is the number of objects that a [Copy] downloads at a time. At a round trip of 30 ms it allows 530
// small objects a second, so the 2,880 segments of a day take six seconds.
const parallelDownloads = 16

// Close removes the downloads. It always returns nil.
func (c *Copy) Close() error {
	c.dropDownloads(entry{})
	return nil
}

func (c *Copy) dropDownloads(except entry) {
	for e, d := range c.downloads {
		if e != except {
			_ = d.Close()
			delete(c.downloads, e)
		}
	}
}

// read returns the decrypted content of a file.
func (c *Copy) read(e entry) (io.Reader, error) {
	if e.kind == baseKind {
		c.lastBase = e
	}
	if _, isDownloaded := c.downloads[e]; !isDownloaded {
		if err := c.downloadFrom(e); err != nil {
			return nil, err
		}
	}
	d := c.downloads[e]
	if d == nil {
		return nil, fs.ErrNotExist
	}
	content := d.Content()
	if c.objects[e][0].isEncrypted() {
		return c.opts.Decrypt(content)
	}
	return content, nil
}

// downloadFrom replaces the downloads with a file and those that are expected after it.
func (c *Copy) downloadFrom(first entry) error {
	c.dropDownloads(c.lastBase)
	batch := []entry{first}
	if i := slices.Index(c.expected, first); i >= 0 {
		c.expected = c.expected[i:]
		batch = slices.Clone(c.expected[:min(parallelDownloads, len(c.expected))])
		batch = slices.DeleteFunc(batch, func(e entry) bool { return c.downloads[e] != nil })
	}
	results := make([]*tempfile.File, len(batch))
	err := inParallel(c.ctx, len(batch), func(ctx context.Context, i int) (err error) {
		results[i], err = c.fetch(ctx, c.objects[batch[i]][0])
		switch {
		case errors.Is(err, ErrKey):
			return fmt.Errorf("%w: no given key decrypts %s", err, c.objects[batch[i]][0].Name)
		case err != nil:
			return storeError(ctx, err)
		}
		return nil
	})
	if c.downloads == nil {
		c.downloads = map[entry]*tempfile.File{}
	}
	for i, e := range batch {
		if err != nil {
			_ = results[i].Close()
		} else {
			c.downloads[e] = results[i]
		}
	}
	return err
}

// fetch downloads an object. It returns no file if the object has vanished since the listing, also between two of
// the store's requests for it. The caller closes the file, also after an error. A wrong key is found at the start of
// the download.
func (c *Copy) fetch(ctx context.Context, o Object) (*tempfile.File, error) {
	if o.isEncrypted() && c.opts.Decrypt == nil {
		return nil, ErrKey
	}
	body, err := c.store.Open(ctx, o.Name)
	if errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil { // a store may fail with the cause of a cancellation
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer body.Close()
	file, err := tempfile.Create(c.opts.TempDir, "download")
	if err != nil {
		return nil, err
	}
	source := &errorRecorder{Reader: io.TeeReader(body, io.MultiWriter(file, c.meter))}
	if o.isEncrypted() {
		if _, err := c.opts.Decrypt(source); source.err == nil && errors.Is(err, ErrKey) {
			return file, err
		}
	}
	if source.err == nil {
		_, _ = io.Copy(io.Discard, source) // source records the error
	}
	if errors.Is(source.err, fs.ErrNotExist) && ctx.Err() == nil {
		return nil, file.Close()
	}
	if source.err == nil && file.Size() < o.Size { // not damage, which would make the reader skip the object
		return file, fmt.Errorf("the download has %d of %d bytes", file.Size(), o.Size)
	}
	return file, source.err
}

// inParallel calls do for 0 to n-1, at most parallelDownloads at a time. The first error cancels the other calls.
func inParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) (first error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var workers sync.WaitGroup
	var failed sync.Once
	var taken atomic.Int64
	for range min(n, parallelDownloads) {
		workers.Go(func() {
			for i := int(taken.Add(1)); i <= n; i = int(taken.Add(1)) {
				if err := do(ctx, i-1); err != nil {
					failed.Do(func() { first = err })
					cancel()
					return
				}
			}
		})
	}
	workers.Wait()
	return first
}
