package s3store

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAcceptEncodingIsSentButNotSigned(t *testing.T) {
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		isSigned := strings.Contains(r.Header.Get("Authorization"), "accept-encoding")
		if isSigned || r.Header.Get("Accept-Encoding") != "identity" {
			reject(w, http.StatusForbidden, "SignatureDoesNotMatch")
			return
		}
		next.ServeHTTP(w, r)
	})
	useEachRequest(t, open(t, "s3://bucket"))
}

func TestUploadsAreConditionalWhereTheServiceCan(t *testing.T) {
	var status, rejected atomic.Int64
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/invalid"):
			reject(w, http.StatusBadRequest, "InvalidArgument")
		case status.Load() != 0 && r.Header.Get("If-None-Match") != "":
			rejected.Add(1)
			reject(w, int(status.Load()), "Unsupported")
		default:
			next.ServeHTTP(w, r)
		}
	})
	s := open(t, "s3://bucket")
	require.NoError(t, put(t, s, "a", nil))
	require.ErrorContains(t, put(t, s, "invalid", nil), "400")
	require.ErrorContains(t, put(t, s, "a", nil), "412")
	for _, code := range []int64{http.StatusNotImplemented, http.StatusBadRequest} {
		status.Store(code)
		for _, size := range []int{10, 2500} {
			s := open(t, "s3://bucket")
			require.NoError(t, put(t, s, "b", randomBytes(size)))
			require.NoError(t, put(t, s, "c", randomBytes(size)))
			require.EqualValues(t, 1, rejected.Swap(0))
		}
	}
}

func TestSecretsInEndpointsAreNotPrinted(t *testing.T) {
	serve(t, rejecting(http.StatusForbidden, "AccessDenied"))
	address := os.Getenv(onlyAddressVariable)
	expect := func(variable, endpoint, want string) {
		t.Setenv(variable, endpoint)
		_, err := open(t, "s3://bucket").List(t.Context(), "")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hid")
	}
	for _, start := range []string{
		"key:hid@", "http://key:hid/hid@", "http://key:hid hid@", "http://" + address + "/hid@",
	} {
		expect("AWS_ENDPOINT_URL_S3", start+address, errEndpoint.Error())
	}
	expect("AWS_ENDPOINT_URL_S3", "http://"+address+"?secret=hid", errEndpoint.Error())
	expect("AWS_ENDPOINT_URL_S3", "http://key:hid@"+address, "AccessDenied")

	token := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(token, []byte("invented"), 0o600))
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_REGION", "us-east-1")
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::000000000000:role/invented")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	expect("AWS_ENDPOINT_URL_STS", "http://key:hid/hid@"+address, "no credentials")
}
