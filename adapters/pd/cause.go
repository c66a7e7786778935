package pd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// Causes that do not come from gRPC.
var (
	clientClosed = ports.Cause{Kind: ports.CauseClosed, Text: "closed"}
	timedOut     = ports.Cause{Kind: ports.CauseTimeout, Text: "PD did not respond in time"}
	noLeader     = ports.Cause{Kind: ports.CauseConnection, Text: "PD has no leader that can be reached"}
)

// errNoLeader reports that no leader is known.
var errNoLeader = status.Error(codes.Unavailable, "no leader")

// headerError is an error in the header of a PD response.
type headerError struct{ pb *pdpb.Error }

// Error implements error.
func (e headerError) Error() string { return e.pb.GetMessage() }

// responseError returns err if it is not nil, and otherwise the error in the response header, if any.
func responseError(err error, r interface{ GetHeader() *pdpb.ResponseHeader }) error {
	if err != nil {
		return err
	}
	if e := r.GetHeader().GetError(); e != nil {
		return headerError{e}
	}
	return nil
}

// causeOf converts an error to a cause. The cause has PD's message, with possible keys redacted. PD has no error code
// for an unknown store, so that error is recognized by its text.
func causeOf(err error) ports.Cause {
	var other *otherClusterError
	var header headerError
	switch {
	case errors.As(err, &other):
		return ports.Cause{Kind: ports.CauseOtherCluster, Text: other.Error()}
	case errors.As(err, &header):
		if strings.Contains(header.pb.GetMessage(), "invalid store ID") {
			return ports.Cause{Kind: ports.CauseNotFound, Text: "PD does not know the store"}
		}
		return ports.Cause{Kind: ports.CauseConnection, Text: errorText("PD", header.pb.GetType(), header.pb.GetMessage())}
	case errors.Is(err, errNoLeader):
		return noLeader
	case errors.Is(err, errTimestampCount):
		return ports.Cause{Kind: ports.CauseMalformed, Text: errTimestampCount.Error()}
	case errors.Is(err, context.DeadlineExceeded):
		return timedOut
	}
	code := status.Code(err)
	cause := ports.Cause{Kind: ports.CauseConnection, Text: errorText("PD", code, dial.Text(err))}
	switch code {
	case codes.DeadlineExceeded:
		return timedOut
	case codes.Unauthenticated, codes.PermissionDenied:
		cause = ports.Cause{Kind: ports.CauseRejected, Text: errorText("PD rejected the request", code, dial.Text(err))}
	case codes.Unimplemented:
		cause.Kind = ports.CauseUnimplemented
	case codes.Unavailable:
		if reason := dial.Unconnected(err); reason != "" {
			cause.Text = "PD cannot be reached: " + reason
		}
	default:
	}
	return cause
}

// errorText returns prefix followed by the redacted text, or by the code if text is empty.
func errorText(prefix string, code fmt.Stringer, text string) string {
	if text == "" {
		text = code.String()
	}
	return prefix + ": " + ports.Redact(text)
}

// otherMemberMayServe reports whether a call that failed with err can succeed on another member of PD.
func otherMemberMayServe(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded, codes.FailedPrecondition:
		// FailedPrecondition: the server belongs to another cluster.
		return true
	default:
		return false
	}
}

// postFailure posts an EventRefused event, which reports that a call failed with cause.
func postFailure(sink ports.Sink, tok ports.Tok, clock ports.Timers, cause ports.Cause) {
	sink.Post(ports.Event{Kind: ports.EventRefused, Tok: tok, Now: clock.Now(), Cause: cause})
}
