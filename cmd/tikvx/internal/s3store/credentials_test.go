package s3store

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// setFile names a new file in a variable, and removes the environment's credentials.
func setFile(t *testing.T, variable, text string) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv(variable, filepath.Join(t.TempDir(), "file"))
	require.NoError(t, os.WriteFile(os.Getenv(variable), []byte(text), 0o600))
}

func useWebIdentity(t *testing.T) {
	setFile(t, "AWS_WEB_IDENTITY_TOKEN_FILE", "invented")
	t.Setenv("AWS_REGION", "us-east-1")
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::000000000000:role/invented")
}

// "aws configure set" writes the key and the secret one after the other.
func TestRenewalWaitsForTheSecret(t *testing.T) {
	var requests atomic.Int64
	s := begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		switch requests.Add(1) {
		case 1, 2:
			reject(w, 403, "InvalidAccessKeyId")
		case 3, 4:
			reject(w, 403, "SignatureDoesNotMatch")
		default:
			next.ServeHTTP(w, r)
		}
	})
	require.NoError(t, put(t, s, "a", nil))
}

func TestConcurrentRequestsRenewCredentials(t *testing.T) {
	for _, source := range []string{"web identity", "process"} {
		var valid atomic.Int64
		serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			switch {
			case r.URL.Path == "/":
				fmt.Fprintf(w, "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>key%d</AccessKeyId>"+
					"<SecretAccessKey>invented</SecretAccessKey><SessionToken>invented</SessionToken><Expiration>"+
					"2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>", valid.Load())
			case strings.Contains(r.Header.Get("Authorization"), fmt.Sprintf("=key%d/", valid.Load())):
				next.ServeHTTP(w, r)
			default:
				reject(w, 400, "ExpiredToken")
			}
		})
		if source == "process" {
			setFile(t, "AWS_CONFIG_FILE", "[default]\ncredential_process = printenv KEYS\n")
		} else {
			useWebIdentity(t)
		}
		s, errs := open(t, "s3://bucket"), make(chan error, 16)
		for range 3 {
			t.Setenv("KEYS", fmt.Sprintf(`{"Version":1,"AccessKeyId":"key%d","SecretAccessKey":"x"}`, valid.Add(1)))
			for range cap(errs) {
				go func() { errs <- s.Delete(t.Context(), "a") }()
			}
			for range cap(errs) {
				require.NoError(t, <-errs, source)
			}
		}
		require.Zero(t, waited(s), source)
	}
}

func TestCancelEndsEachSilentRequest(t *testing.T) {
	ended := make(chan struct{})
	defer close(ended)
	for _, step := range []string{"/?", "uploads", "partNumber=2", "?uploadId"} {
		ctx, cancel := context.WithCancel(t.Context())
		serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if ctx.Err() == nil && strings.Contains(r.URL.Path+"?"+r.URL.RawQuery, step) {
				cancel()
				<-ended
				return
			}
			next.ServeHTTP(w, r)
		})
		if step == "/?" {
			useWebIdentity(t)
		}
		s, began := open(t, "s3://bucket"), time.Now()
		require.ErrorContains(t, s.Put(ctx, "a", strings.NewReader(strings.Repeat("a", 2500)), 2500), "canceled", step)
		require.Less(t, time.Since(began), 10*time.Second)
		cancel()
	}
}

func TestMistypedSecretsAreNotPrinted(t *testing.T) {
	for variable, values := range map[string][]string{
		"AWS_SESSION_TOKEN":           {"hid\nhid"},
		"AWS_SHARED_CREDENTIALS_FILE": {"[default]\naws_secret_access_key = hid\n", "[default\nhid\n"},
		"AWS_ENDPOINT_URL_STS":        {"http://key:hid hid@", "key:hid@", "http://key:hid@", "http://key:hid%hid@"},
	} {
		for _, value := range values {
			t.Run(variable, func(t *testing.T) {
				serve(t, rejecting(403, "AccessDenied"))
				t.Setenv("AWS_MAX_ATTEMPTS", "1")
				switch variable {
				case "AWS_SHARED_CREDENTIALS_FILE":
					setFile(t, variable, value)
				case "AWS_ENDPOINT_URL_STS":
					useWebIdentity(t)
					t.Setenv(variable, value+os.Getenv(onlyAddressVariable))
				default:
					t.Setenv(variable, value)
				}
				s, err := New(t.Context(), Location{bucket: "bucket"})
				if err == nil {
					_, err = s.List(t.Context(), "")
				}
				require.Error(t, err)
				require.NotContains(t, err.Error(), "hid")
			})
		}
	}
}

func TestEmptyAnswerOfSTSIsAnError(t *testing.T) {
	serve(t, func(http.ResponseWriter, *http.Request, http.Handler) {})
	t.Setenv("AWS_REGION", "us-east-1")
	setFile(t, "AWS_CONFIG_FILE", "[default]\nrole_arn = arn:aws:iam::000000000000:role/invented\nsource_profile = user\n"+
		"[profile user]\naws_access_key_id = invented\naws_secret_access_key = invented\n")
	require.ErrorContains(t, put(t, open(t, "s3://bucket"), "a", nil), "AssumeRole, "+errEmptyGrant.Error())
	useWebIdentity(t)
	require.ErrorContains(t, put(t, open(t, "s3://bucket"), "a", nil), "WebIdentity, "+errEmptyGrant.Error())
}
