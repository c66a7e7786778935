package serve_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// pdError is an error of PD, in the response header or as a gRPC status.
type pdError struct {
	header *pdpb.Error
	status error
}

const rateLimitText = "[PD:server:ErrRateLimitExceeded]rate limit exceeded"

var (
	rateLimitOfRelease = pdError{header: &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: rateLimitText}}
	rateLimitOfMaster  = pdError{status: status.Error(codes.ResourceExhausted, rateLimitText)}
)

// unreadyPD fails GetMembers until membersFrom, and SetExternalTimestamp until adminFrom.
type unreadyPD struct {
	*emptyPD
	pdError
	membersFrom, adminFrom time.Time
}

func (p unreadyPD) wrap(empty *emptyPD) pdpb.PDServer {
	p.emptyPD = empty
	return p
}

func (p unreadyPD) GetMembers(ctx context.Context, req *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	if time.Now().Before(p.membersFrom) {
		return &pdpb.GetMembersResponse{Header: &pdpb.ResponseHeader{ClusterId: 7, Error: p.header}}, p.status
	}
	return p.emptyPD.GetMembers(ctx, req)
}

func (p unreadyPD) SetExternalTimestamp(
	context.Context, *pdpb.SetExternalTimestampRequest,
) (*pdpb.SetExternalTimestampResponse, error) {
	if time.Now().Before(p.adminFrom) {
		return &pdpb.SetExternalTimestampResponse{Header: &pdpb.ResponseHeader{ClusterId: 7, Error: p.header}}, p.status
	}
	return &pdpb.SetExternalTimestampResponse{Header: &pdpb.ResponseHeader{ClusterId: 7}}, nil
}

func TestAdminCallWaitsUntilPDServes(t *testing.T) {
	for _, c := range []struct {
		pdError
		reason string
	}{
		{rateLimitOfRelease, "rate limit"},
		{rateLimitOfMaster, "rate limit"},
		{pdError{header: notBootstrappedHeader().Error}, "not bootstrapped"},
		{pdError{header: &pdpb.Error{
			Type: pdpb.ErrorType_INVALID_VALUE, Message: "[PD:cluster:ErrNotBootstrapped]not bootstrapped",
		}}, "not bootstrapped"},
		{pdError{status: status.Error(codes.Unknown, "[PD:server:ErrServerNotStarted]not started")}, "not started"},
	} {
		synctest.Test(t, func(t *testing.T) {
			db := openEmptyCluster(t, unreadyPD{pdError: c.pdError, adminFrom: time.Now().Add(30 * time.Second)}.wrap)
			now, err := db.Timestamp(t.Context())
			require.NoError(t, err)
			short, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			require.ErrorContains(t, db.Admin().SetExternalTimestamp(short, now), c.reason)
			require.NoError(t, db.Admin().SetExternalTimestamp(t.Context(), now), c.reason)
		})
	}
}

func TestOpenWaitsForRateLimit(t *testing.T) {
	for _, limit := range []pdError{rateLimitOfRelease, rateLimitOfMaster} {
		synctest.Test(t, func(t *testing.T) {
			db := openEmptyCluster(t, unreadyPD{pdError: limit, membersFrom: time.Now().Add(4 * time.Second)}.wrap)
			_, err := db.Timestamp(t.Context())
			require.NoError(t, err)
		})
	}
}
