package s3store

import (
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/support/s3env"
)

func TestFalseSuccessesAreRetried(t *testing.T) {
	for _, body := range []string{"", "<html>maintenance</html>", "<Error><Code>InternalError</Code></Error>"} {
		for i, name := range []string{"put", "create", "part", "part", "part", "complete", "delete", "list", "get"} {
			if name == "delete" { // its success has no content, and a later listing shows the truth
				continue
			}
			t.Run(name, func(t *testing.T) {
				var requests atomic.Int64
				useEachRequest(t, begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
					if requests.Add(1) == int64(i+1) {
						fmt.Fprint(w, body)
					} else {
						next.ServeHTTP(w, r)
					}
				}))
				require.EqualValues(t, 10, requests.Load())
			})
		}
	}
}

func TestUploadWithLostRepliesIsWhole(t *testing.T) {
	for _, fail := range []interceptor{hangUp, rejecting(500, "InternalError")} {
		var requests atomic.Int64
		s := begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if requests.Add(1)%2 == 0 {
				next.ServeHTTP(w, r)
				return
			}
			next.ServeHTTP(httptest.NewRecorder(), r)
			fail(w, r, next)
		})
		for size, code := range map[int]string{10: "PreconditionFailed", 2500: "NoSuchUpload"} {
			require.ErrorContains(t, put(t, s, "a", randomBytes(size)), code)
			got, err := get(t, s, "a")
			require.NoError(t, err)
			require.Equal(t, randomBytes(size), got)
			require.NoError(t, s.Delete(t.Context(), "a"))
		}
		require.Less(t, waited(s), 5*time.Second)
	}
}

func TestPermanentErrorsAreNotRetried(t *testing.T) {
	for code, status := range map[string]int{
		"AccessDenied": 403, "InvalidObjectState": 403, "KMS.DisabledException": 400, "NoSuchKey": 404, "NoSuchBucket": 404,
		"NoSuchUpload": 404, "InvalidPart": 400, "EntityTooSmall": 400, "PreconditionFailed": 412,
		"ConditionalRequestConflict": 409,
	} {
		t.Run(code, func(t *testing.T) {
			s := begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				switch {
				case r.Method == http.MethodGet:
					reject(w, status, code)
				case r.Method == http.MethodPost && r.URL.Query().Has("uploadId"):
					reject(w, http.StatusOK, code)
				default:
					next.ServeHTTP(w, r)
				}
			})
			_, err := get(t, s, "a")
			require.ErrorContains(t, err, code)
			require.Zero(t, waited(s), "get")
			require.ErrorContains(t, put(t, s, "a", randomBytes(1500)), code)
			require.Zero(t, waited(s), "put")
		})
	}
}

func TestDownloadEndsAtTheObjectsSize(t *testing.T) {
	const content = "abcdef"
	for name, rest := range map[string]func(w http.ResponseWriter, offset int){
		"short ranges": func(w http.ResponseWriter, offset int) {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/6", offset, offset))
			fmt.Fprint(w, content[offset:offset+1])
		},
		"break after the last byte": func(w http.ResponseWriter, offset int) {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-5/6", offset))
			fmt.Fprint(w, content[offset:])
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := get(t, begin(t, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
				var offset int
				_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &offset)
				switch offset {
				case 0:
					maps.Copy(w.Header(), http.Header{"Etag": {"tag"}, "Content-Length": {"6"}})
					_, _ = io.WriteString(w, content[:2])
				case len(content):
					reject(w, http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
				default:
					rest(w, offset)
				}
			}), "a")
			require.NoError(t, err)
			require.Equal(t, content, string(got))
		})
	}
}

func TestRetryLeavesASilentConnection(t *testing.T) {
	var silent atomic.Value
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !silent.CompareAndSwap(nil, r.RemoteAddr) && silent.Load() == r.RemoteAddr {
			<-r.Context().Done()
		}
		w.WriteHeader(http.StatusNoContent)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(bundle, certificate, 0o600))
	require.NoError(t, s3env.Isolate(server.Listener.Addr().String()))
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_CA_BUNDLE", bundle)
	s := open(t, "s3://bucket")
	require.NoError(t, s.Delete(t.Context(), "a"))
	s.timeout = 50 * time.Millisecond
	require.NoError(t, s.Delete(t.Context(), "a"))
}

func TestClockSkewIsCorrected(t *testing.T) {
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		now := time.Now().Add(10 * time.Minute).UTC()
		w.Header().Set("Date", now.Format(http.TimeFormat))
		if signed, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date")); now.Sub(signed) > 5*time.Minute {
			reject(w, http.StatusForbidden, "RequestTimeTooSkewed")
			return
		}
		next.ServeHTTP(w, r)
	})
	useEachRequest(t, open(t, "s3://bucket"))
}
