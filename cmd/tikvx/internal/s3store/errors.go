package s3store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"

	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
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
	isRefusal := e.status == http.StatusUnauthorized || e.status == http.StatusForbidden || e.code == "NoSuchBucket"
	return target == fs.ErrNotExist && e.code == "NoSuchKey" || target == fs.ErrPermission && isRefusal
}

// shorten reduces an error of the SDK to its cause. Only a [serviceError] keeps an identity.
func shorten(op string, err error) error {
	var answer smithy.APIError
	var response *smithyhttp.ResponseError
	var transport *url.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &answer) && errors.As(err, &response):
		return &serviceError{op, answer.ErrorCode(), answer.ErrorMessage(), response.HTTPStatusCode()}
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New(op + ": the service has not answered in time")
	case errors.As(err, &transport):
		err = transport.Err
	}
	return errors.New(op + ": " + err.Error())
}

// credentialsError explains why the SDK has no credentials.
func credentialsError(err error) error {
	if errors.As(err, new(*processcreds.ProviderError)) { // its text quotes the program's output
		return errors.New("no credentials: the profile's credential_process has failed, or its output is invalid")
	}
	return shorten("no credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role", err)
}
