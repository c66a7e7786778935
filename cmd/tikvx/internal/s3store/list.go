package s3store

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tikvx/tikvx/app/backup"
)

// List implements [backup.Store].
func (s *Store) List(ctx context.Context, prefix string) (list []backup.Object, _ error) {
	input := s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: s.key(prefix)}
	for {
		page, err := s.listPage(ctx, input)
		if err != nil {
			return nil, err
		}
		for _, o := range page.Contents {
			name := strings.TrimPrefix(aws.ToString(o.Key), s.prefix)
			list = append(list, backup.Object{
				Name: name, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified), Archived: isArchived(o),
			})
		}
		if !aws.ToBool(page.IsTruncated) {
			return list, nil
		}
		if next := aws.ToString(page.NextContinuationToken); next == "" || next == aws.ToString(input.ContinuationToken) {
			return nil, errors.New("list: the service returned a partial list without a new continuation token; " +
				"check that it supports ListObjectsV2")
		}
		input.ContinuationToken = page.NextContinuationToken
	}
}

// listPage returns a page of a listing. It asks which objects are restored only if some are archived, since that
// takes a header which other services may lack.
func (s *Store) listPage(ctx context.Context, input s3.ListObjectsV2Input) (*s3.ListObjectsV2Output, error) {
	page, err := s.requestPage(ctx, &input)
	if err != nil || !slices.ContainsFunc(page.Contents, isArchived) {
		return page, err
	}
	input.OptionalObjectAttributes = []types.OptionalObjectAttributes{types.OptionalObjectAttributesRestoreStatus}
	detailed, err := s.requestPage(ctx, &input)
	if mayRejectHeader(err) {
		return page, nil
	}
	return detailed, err
}

func (s *Store) requestPage(ctx context.Context, in *s3.ListObjectsV2Input) (page *s3.ListObjectsV2Output, err error) {
	err = s.request(ctx, "list", s.timeout, func(ctx context.Context) (err error) {
		page, err = s.client.ListObjectsV2(ctx, in)
		if err == nil && page.Name == nil && page.IsTruncated == nil && len(page.Contents) == 0 {
			return errNotS3
		}
		return err
	})
	return page, err
}

// isArchived reports whether an object must be restored before it can be read.
func isArchived(o types.Object) bool {
	isRestored := o.RestoreStatus != nil && o.RestoreStatus.RestoreExpiryDate != nil
	return !isRestored &&
		(o.StorageClass == types.ObjectStorageClassGlacier || o.StorageClass == types.ObjectStorageClassDeepArchive)
}
