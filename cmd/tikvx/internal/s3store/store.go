// Package s3store implements [backup.Store] on a prefix of an S3 bucket. Credentials, region and endpoint come from the
// environment and the profiles of the AWS SDK.
//
// # Early failures and other services
//
// Until a command's first request succeeds, a failure may mean a wrong setting. The command therefore gives up after
// three attempts (AWS_MAX_ATTEMPTS), or after 20 seconds of throttling (status 429 or 503). The command "backup status"
// always stops after three attempts, unless it has --verify.
//
// If a service rejects If-None-Match with status 400 or 501, uploads omit that header.
package s3store

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
)

const (
	// requestTimeout limits an attempt of a request without content, and a pause in a download.
	requestTimeout = 20 * time.Second
	dialTimeout    = 5 * time.Second
	// onlyAddressVariable names the only address that may be dialed. Tests set it, also for the built command.
	onlyAddressVariable = "TIKVX_TEST_S3_ADDRESS"
)

// Store is a prefix of a bucket. It is safe for concurrent use.
type Store struct {
	Location
	// OnRetry, if set before the first request, gets the error of a request that is retried for [RetryTime]. It is
	// called at most twice a minute, and its calls do not overlap.
	OnRetry func(error)
	// FailsFast, if set before the first request, limits each request to a few attempts. Once a request has used them up,
	// all later ones fail with its error.
	FailsFast bool

	client      *s3.Client
	credentials credentials
	// endpointErr fails each request. It does not fail [New], since a backup must restart without its bucket.
	endpointErr error
	// hasSucceeded is set once a request has shown that the settings are right. Until then firstAttempts limits retries.
	hasSucceeded  atomic.Bool
	firstAttempts int
	// outage is the error with which a store that FailsFast has given up.
	outage atomic.Pointer[error]
	// isUnconditional is set once the service has accepted an upload only without If-None-Match.
	isUnconditional atomic.Bool
	// hasRanges is set while a download fetches ranges. Only one does so at a time, which bounds their memory.
	hasRanges atomic.Bool
	// mu protects quietUntil, the earliest time of the next call of OnRetry.
	mu         sync.Mutex
	quietUntil time.Time
	// Tests replace minPart, timeout and clock.
	minPart int64
	timeout time.Duration
	clock   clock
}

// New returns a store. It sends no request to the bucket.
func New(ctx context.Context, at Location) (*Store, error) {
	cfg, err := loadConfig(ctx)
	if err != nil {
		return nil, shorten("the AWS configuration", err)
	}
	s := &Store{
		Location: at, credentials: credentials{provider: cfg.Credentials},
		firstAttempts: cmp.Or(cfg.RetryMaxAttempts, retry.DefaultMaxAttempts),
		minPart:       minPart, timeout: requestTimeout, clock: clock{time.Now, time.After},
	}
	s.client = s3.NewFromConfig(cfg, s.configureClient)
	if s.client.Options().Region == "" {
		return nil, errors.New("the bucket's region is unknown: set AWS_REGION, or AWS_ENDPOINT_URL_S3 for another service")
	}
	return s, nil
}

func loadConfig(ctx context.Context) (aws.Config, error) {
	return config.LoadDefaultConfig(ctx, config.WithLogger(logging.Nop{}),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithDialerOptions(configureDialer).WithTransportOptions(useHTTP1)),
		config.WithAPIOptions([]func(*middleware.Stack) error{rejectEmptyGrants}),
		// Some services reject the checksums that the SDK adds by default.
		config.WithRequestChecksumCalculation(aws.RequestChecksumCalculationWhenRequired),
		config.WithResponseChecksumValidation(aws.ResponseChecksumValidationWhenRequired))
}

func (s *Store) configureClient(o *s3.Options) {
	o.Credentials = &s.credentials
	o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0
	if o.BaseEndpoint != nil {
		s.endpointErr = checkEndpoint(*o.BaseEndpoint)
		o.Region = cmp.Or(o.Region, "us-east-1")
		o.UsePathStyle = true
		o.APIOptions = append(o.APIOptions, unsignAcceptEncoding)
	}
	if s.pathStyle != nil {
		o.UsePathStyle = *s.pathStyle
	}
}

// useHTTP1 makes a timeout close its connection. With HTTP/2, all retries would share the one that has gone silent.
func useHTTP1(t *http.Transport) {
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.TLSClientConfig.NextProtos = nil
}

var errOtherAddress = errors.New(onlyAddressVariable + " forbids this address")

func configureDialer(d *net.Dialer) {
	d.Timeout = dialTimeout
	only := os.Getenv(onlyAddressVariable)
	if only == "" {
		return
	}
	d.Resolver = &net.Resolver{
		PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errOtherAddress },
	}
	d.Control = func(_, address string, _ syscall.RawConn) error {
		if address != only {
			return errOtherAddress
		}
		return nil
	}
}

// errNotS3 rejects a response that has only the status of a success. The SDK takes any web page for an empty listing,
// for an object, or for the receipt of an upload.
var errNotS3 = errors.New("the response does not come from an S3 service; check AWS_ENDPOINT_URL_S3")

// Delete implements [backup.Store].
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.request(ctx, "delete "+name, s.timeout, func(ctx context.Context) error {
		_, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: s.key(name)})
		return err
	})
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
