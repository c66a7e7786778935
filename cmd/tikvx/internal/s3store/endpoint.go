package s3store

import (
	"errors"
	"net/url"
	"strings"

	"github.com/aws/smithy-go/middleware"
)

// This file adapts the client to the endpoint of another service.

var errEndpoint = errors.New("the endpoint, as in AWS_ENDPOINT_URL_S3, must have the form https://HOST[:PORT]; " +
	"credentials go into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")

// checkEndpoint rejects an invalid endpoint, which the SDK would quote. The SDK ignores a well-formed KEY:SECRET@, but
// takes one with a slash for the host and the path.
func checkEndpoint(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" ||
		strings.Contains(u.Path+u.Fragment, "@") {
		return errEndpoint
	}
	return nil
}

// unsignAcceptEncoding makes the SDK set Accept-Encoding after it has signed the request. Google's endpoint and some
// proxies rewrite that header: https://github.com/aws/aws-sdk-go-v2/issues/1816.
func unsignAcceptEncoding(stack *middleware.Stack) error {
	setHeader, err := stack.Finalize.Remove("DisableAcceptEncodingGzip")
	if err != nil {
		return err
	}
	return stack.Finalize.Add(setHeader, middleware.After)
}
