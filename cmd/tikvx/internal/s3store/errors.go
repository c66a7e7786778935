package s3store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"regexp"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// serviceError is the service's answer to a request that it has rejected.
type serviceError struct {
	op, code, message string
	status            int
}

// Error implements error.
func (e *serviceError) Error() string {
	text := fmt.Sprintf("%s: status %d, %s", e.op, e.status, e.code)
	if e.message != "" {
		text += fmt.Sprintf(": %.200q", e.message)
	}
	if e.status == http.StatusMovedPermanently {
		text += "; set AWS_REGION to the bucket's region"
	}
	return text
}

// Is makes an absent object match [fs.ErrNotExist], and a refusal [fs.ErrPermission].
func (e *serviceError) Is(target error) bool {
	isRefusal := e.status == http.StatusUnauthorized || e.status == http.StatusForbidden ||
		e.code == "AccessDenied" || e.code == "NoSuchBucket"
	return target == fs.ErrNotExist && e.code == "NoSuchKey" || target == fs.ErrPermission && isRefusal
}

// shorten reduces an error of the SDK to its cause. Only a [serviceError] and errNoResume keep an identity.
func shorten(op string, err error) error {
	var answer smithy.APIError
	var response *smithyhttp.ResponseError
	var transport *url.Error
	var missing credentialsError
	switch {
	case errors.As(err, &missing):
		return missing.error
	case errors.Is(err, errNoResume):
		return fmt.Errorf("%s: %w", op, errNoResume)
	case errors.As(err, &answer) && errors.As(err, &response):
		return &serviceError{op, answer.ErrorCode(), answer.ErrorMessage(), response.HTTPStatusCode()}
	case errors.As(err, &response) && response.HTTPStatusCode() >= http.StatusBadRequest: // such as a proxy's page
		return &serviceError{op: op, code: http.StatusText(response.HTTPStatusCode()), status: response.HTTPStatusCode()}
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New(op + ": the service has not responded in time")
	case errors.As(err, &transport):
		err = transport.Err
	}
	return errors.New(op + ": " + userInfo.ReplaceAllString(err.Error(), "...@"))
}

// userInfo matches a URL up to the end of its KEY:SECRET@, which may contain spaces.
var userInfo = regexp.MustCompile(`\S+://.*@|\S+@`)

// putConflict is the error of a PutObject that has met a concurrent operation on its object. The request can be
// repeated. After the same error of CompleteMultipartUpload, S3 requires a new upload of all parts.
type putConflict struct{ error }

// Unwrap returns the SDK's error.
func (e putConflict) Unwrap() error { return e.error }

// failureKind says what can cure a failed attempt.
type failureKind int

const (
	// permanent: nothing.
	permanent failureKind = iota
	// transient: waiting, unless the endpoint is wrong.
	transient
	// throttled: waiting.
	throttled
	// denied: credentials that have already been replaced.
	denied
	// mismatched: as for denied, or the secret of a new key, if the two are written one after the other.
	mismatched
	// expired: new credentials, which may be yet to come.
	expired
	// unsigned: the recovery of the credentials' source, which has provided none.
	unsigned
)

// classify returns the kind of an error of the SDK, or of a response's body.
func classify(err error) failureKind {
	var answer *serviceError
	switch {
	case errors.As(err, new(credentialsError)):
		return unsigned
	case errors.Is(err, errNoResume):
		return permanent
	case errors.As(err, new(putConflict)):
		return transient
	case retry.RetryableError{}.IsErrorRetryable(err).Bool(): // clock skew, which the SDK corrects in the next attempt
		return transient
	case errors.As(shorten("", err), &answer):
		return answer.kind()
	}
	return transient
}

func (e *serviceError) kind() failureKind {
	if _, ok := retry.DefaultThrottleErrorCodes[e.code]; ok {
		return throttled
	}
	switch e.code {
	case "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAccessKeyId":
		return expired
	case "SignatureDoesNotMatch":
		return mismatched
	case "InvalidObjectState": // an archived object
		return permanent
	// CompleteMultipartUpload may send its errors with the status 200, which the SDK turns into 500.
	case "AccessDenied":
		return denied
	case "NoSuchBucket", "NoSuchKey", "NoSuchUpload", "InvalidPart", "EntityTooSmall", "PreconditionFailed",
		"ConditionalRequestConflict", "KMS.DisabledException":
		return permanent
	case "RequestTimeout", "RequestTimeTooSkewed", "IncompleteBody", "BadDigest", "OperationAborted",
		"KMS.ThrottlingException":
		return transient
	}
	switch e.status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return throttled
	case http.StatusUnauthorized, http.StatusForbidden:
		return denied
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return permanent
	}
	if e.status == http.StatusRequestTimeout || e.status >= http.StatusInternalServerError {
		return transient
	}
	return permanent
}

// isExpiredToken reports whether a request's error says that its session token has expired.
func isExpiredToken(err error) bool {
	answer, ok := errors.AsType[*serviceError](err)
	return ok && (answer.code == "ExpiredToken" || answer.code == "TokenRefreshRequired")
}

// mayRejectHeader reports whether a request's error may mean that the service lacks one of its headers.
func mayRejectHeader(err error) bool {
	answer, ok := errors.AsType[*serviceError](err)
	return ok && answer.kind() == permanent &&
		(answer.status == http.StatusBadRequest || answer.status == http.StatusNotImplemented)
}
