// Package s3env keeps the AWS SDK of a test away from all hosts but the test's own server. By default the SDK reads the
// user's credentials, and connects to AWS and to the metadata addresses of instances and containers.
package s3env

import (
	"errors"
	"os"
	"strings"
)

// The invented credentials that [Isolate] sets.
const (
	AccessKey = "inventedkey"
	SecretKey = "inventedsecret123"
)

// Isolate confines the S3 clients of this process and of its later children to the HTTP server at address, which is
// 127.0.0.1:PORT. Every test that can open a bucket must call it first. It changes the environment for good, so such
// tests cannot run in parallel.
func Isolate(address string) (err error) {
	if !strings.HasPrefix(address, "127.0.0.1:") {
		return errors.New("s3env: the server is not on loopback")
	}
	// The credential provider of containers ignores both the metadata switch and the dialer. Only its variables stop it.
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if upper := strings.ToUpper(name); strings.HasPrefix(upper, "AWS_") || strings.HasSuffix(upper, "_PROXY") {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED":   "true",
		"AWS_ACCESS_KEY_ID":           AccessKey,
		"AWS_SECRET_ACCESS_KEY":       SecretKey,
		"AWS_CONFIG_FILE":             os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"AWS_ENDPOINT_URL_S3":         "http://" + address,
		"AWS_ENDPOINT_URL_STS":        "http://" + address,
		"TIKVX_TEST_S3_ADDRESS":       address, // the command's dialer then refuses all other addresses, and DNS
	} {
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
}
