package s3store

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go/middleware"
)

// credentials provides the SDK's credentials, and loads them again after a failure. The SDK alone reads its files only
// once, and renews only credentials whose expiry it knows.
type credentials struct {
	isStale atomic.Bool
	// mu protects provider and source, the origin of the last credentials.
	mu       sync.Mutex
	provider aws.CredentialsProvider
	source   string
}

// invalidate makes the next request load the credentials again.
func (c *credentials) invalidate() { c.isStale.Store(true) }

// areFixed reports whether the credentials come from environment variables, which nothing can renew.
func (c *credentials) areFixed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.source == config.CredentialsSourceName
}

// Retrieve implements [aws.CredentialsProvider].
func (c *credentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isStale.Swap(false) {
		c.reload(ctx)
	}
	keys, err := c.provider.Retrieve(ctx)
	if err != nil {
		c.invalidate()
		return keys, credentialsError{explainCredentials(err)}
	}
	c.source = keys.Source
	return keys, nil
}

// reload replaces the provider with one that works and has the same source. While a file is being rewritten, the SDK
// finds no credentials, or falls back to the machine's role.
func (c *credentials) reload(ctx context.Context) {
	cfg, err := loadConfig(ctx)
	if err != nil {
		return
	}
	if keys, err := cfg.Credentials.Retrieve(ctx); err == nil && (c.source == "" || c.source == keys.Source) {
		c.provider = cfg.Credentials
	}
}

var errEmptyGrant = errors.New("the response has no credentials")

// rejectEmptyGrants fails a call of STS or SSO that has only the status of a success. The SDK would panic on its nil
// credentials, in a goroutine of its own.
func rejectEmptyGrants(stack *middleware.Stack) error {
	field, ok := map[string]string{
		"AssumeRole": "Credentials", "AssumeRoleWithWebIdentity": "Credentials", "GetRoleCredentials": "RoleCredentials",
	}[stack.ID()]
	if !ok {
		return nil
	}
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("RejectEmptyGrants", func(
		ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler,
	) (middleware.InitializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleInitialize(ctx, in)
		if err == nil && reflect.ValueOf(out.Result).Elem().FieldByName(field).IsNil() {
			err = errEmptyGrant
		}
		return out, metadata, err
	}), middleware.After)
}

// credentialsError carries the short error of [credentials.Retrieve] through the SDK.
type credentialsError struct{ error }

// explainCredentials explains why the SDK has no credentials.
func explainCredentials(err error) error {
	if errors.As(err, new(*processcreds.ProviderError)) { // its text quotes the program's output
		return errors.New("no credentials: the profile's credential_process has failed, or its output is invalid")
	}
	return shorten("no credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role", err)
}
