package s3store

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

const (
	minPart = 16 << 20
	// plannedParts leaves a margin below S3's limit of 10,000 parts, since an object's size is only approximate.
	plannedParts = 9_900
	// minRate is the speed of an upload, in bytes a second, below which its request times out.
	minRate = 64 << 10
	// completeTimeout limits the joining of parts, which S3 documents as taking up to several minutes.
	completeTimeout = 10 * time.Minute
	// abortGrace is the time that a cancelled upload has for removing its parts.
	abortGrace = 500 * time.Millisecond
)

// partReader cuts content into parts. It has one part in memory.
type partReader struct {
	content io.Reader
	size    int64
	part    bytes.Buffer
}

// next reads the next part. A part that is shorter than size is the last.
func (r *partReader) next() error {
	r.part.Reset()
	_, err := r.part.ReadFrom(io.LimitReader(r.content, r.size))
	return err
}

func (r *partReader) body() io.Reader { return bytes.NewReader(r.part.Bytes()) }

func (r *partReader) checksum() *string {
	sum := md5.Sum(r.part.Bytes())
	return aws.String(base64.StdEncoding.EncodeToString(sum[:]))
}

func (r *partReader) transferTime() time.Duration {
	return time.Duration(r.part.Len()/minRate) * time.Second
}

// Put implements [backup.Store]. It fails for an existing object, unless the service ignores If-None-Match.
func (s *Store) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	r := &partReader{content: content, size: max(s.minPart, size/plannedParts)}
	r.part.Grow(int(min(r.size, size+size/100)) + 2*bytes.MinRead)
	if err := r.next(); err != nil {
		return err
	}
	if int64(r.part.Len()) == r.size {
		return s.putParts(ctx, name, r)
	}
	return s.create(ctx, name, s.timeout+r.transferTime(), func(ctx context.Context, ifNoneMatch *string) error {
		out, err := s.client.PutObject(ctx, &s3.PutObjectInput{
			Bucket: &s.bucket, Key: s.key(name), Body: r.body(), ContentMD5: r.checksum(), IfNoneMatch: ifNoneMatch,
		})
		if err == nil && out.ETag == nil {
			return errNotS3
		}
		if answer := smithy.APIError(nil); errors.As(err, &answer) && answer.ErrorCode() == "ConditionalRequestConflict" {
			return putConflict{err}
		}
		return err
	})
}

// create sends the request that makes an object appear, with If-None-Match unless the service lacks that.
func (s *Store) create(
	ctx context.Context, name string, timeout time.Duration, send func(ctx context.Context, ifNoneMatch *string) error,
) error {
	attempt := func(ifNoneMatch *string) error {
		return s.request(ctx, "put "+name, timeout, func(ctx context.Context) error { return send(ctx, ifNoneMatch) })
	}
	if s.isUnconditional.Load() {
		return attempt(nil)
	}
	if err := attempt(aws.String("*")); !mayRejectHeader(err) {
		return err
	}
	err := attempt(nil)
	if err == nil { // otherwise the header may not have been the cause
		s.isUnconditional.Store(true)
	}
	return err
}

// putParts makes a multipart upload. r has read the first part.
func (s *Store) putParts(ctx context.Context, name string, r *partReader) (err error) {
	var upload *s3.CreateMultipartUploadOutput
	err = s.request(ctx, "put "+name, s.timeout, func(ctx context.Context) (err error) {
		upload, err = s.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &s.bucket, Key: s.key(name)})
		if err == nil && upload.UploadId == nil {
			return errNotS3
		}
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			s.abort(ctx, name, upload.UploadId)
		}
	}()
	var parts []types.CompletedPart
	for number := int32(1); r.part.Len() > 0; number++ {
		err := s.request(ctx, "put "+name, s.timeout+r.transferTime(), func(ctx context.Context) error {
			part, err := s.client.UploadPart(ctx, &s3.UploadPartInput{
				Bucket: &s.bucket, Key: s.key(name), UploadId: upload.UploadId, PartNumber: aws.Int32(number),
				Body: r.body(), ContentMD5: r.checksum(),
			})
			if err == nil && part.ETag == nil {
				return errNotS3
			}
			if err == nil {
				parts = append(parts, types.CompletedPart{ETag: part.ETag, PartNumber: aws.Int32(number)})
			}
			return err
		})
		if err == nil {
			err = r.next()
		}
		if err != nil {
			return err
		}
	}
	return s.create(ctx, name, completeTimeout, func(ctx context.Context, ifNoneMatch *string) error {
		out, err := s.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
			Bucket: &s.bucket, Key: s.key(name), UploadId: upload.UploadId, IfNoneMatch: ifNoneMatch,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: parts},
		})
		if err == nil && out.ETag == nil {
			return errNotS3
		}
		return err
	})
}

// abort removes the parts of a failed upload. If that fails too, they stay until a lifecycle rule removes them.
func (s *Store) abort(ctx context.Context, name string, id *string) {
	timeout := s.timeout
	if ctx.Err() != nil {
		ctx, timeout = context.WithoutCancel(ctx), abortGrace
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = s.request(ctx, "abort "+name, timeout, func(ctx context.Context) error {
		_, err := s.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{
			Bucket: &s.bucket, Key: s.key(name), UploadId: id,
		})
		return err
	})
}
