package s3store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// download reads an object. If a response breaks off after it has delivered something, download requests the rest.
type download struct {
	ctx   context.Context
	store *Store
	name  string
	// etag identifies the object's version, since two encryptions of one file differ.
	etag *string
	// start is the offset at which body began, and offset that of its next byte.
	start, offset int64
	body          io.ReadCloser
	// cancel ends the request of body. stall calls it if the service is silent for too long.
	cancel context.CancelCauseFunc
	stall  *time.Timer
}

// Open implements [backup.Store].
func (s *Store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, store: s, name: name}
	if err := d.get(); err != nil {
		return nil, err
	}
	return d, nil
}

// get requests the object from the offset on.
func (d *download) get() error {
	s := d.store
	input := &s3.GetObjectInput{Bucket: &s.bucket, Key: s.key(d.name), IfMatch: d.etag}
	if d.offset > 0 {
		input.Range = aws.String(fmt.Sprintf("bytes=%d-", d.offset))
	}
	// The body outlives the deadline of request, so a timer limits the wait for each response and each read.
	ctx, cancel := context.WithCancelCause(d.ctx)
	stall := time.AfterFunc(s.timeout, func() { cancel(context.DeadlineExceeded) })
	defer stall.Stop()
	var out *s3.GetObjectOutput
	err := s.request(ctx, "get "+d.name, s.timeout, func(context.Context) (err error) {
		if out, err = s.client.GetObject(ctx, input); err != nil {
			return errors.Join(err, context.Cause(ctx))
		}
		if d.offset > 0 && out.ContentRange == nil {
			_ = out.Body.Close() // it is not read
			return errors.New("the download broke off, and the service cannot resume it")
		}
		return nil
	})
	if err != nil {
		cancel(nil)
		return err
	}
	d.body, d.etag, d.start, d.cancel, d.stall = out.Body, out.ETag, d.offset, cancel, stall
	return nil
}

// Read implements [io.Reader].
func (d *download) Read(p []byte) (int, error) {
	for {
		d.stall.Reset(d.store.timeout)
		n, err := d.body.Read(p)
		d.stall.Stop()
		d.offset += int64(n)
		switch {
		case err == nil || errors.Is(err, io.EOF):
			return n, err
		case n > 0: // the next read fails again
			return n, nil
		case d.offset == d.start || d.ctx.Err() != nil:
			return 0, shorten("get "+d.name, err)
		}
		_ = d.Close() // the response is broken
		if err := d.get(); err != nil {
			return 0, err
		}
	}
}

// Close implements [io.Closer].
func (d *download) Close() error {
	defer d.cancel(nil)
	return d.body.Close()
}
