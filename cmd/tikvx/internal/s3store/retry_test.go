package s3store

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func rejecting(status int, code string) interceptor {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { reject(w, status, code) }
}

func hangUp(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }

// begin returns a store whose first listing has succeeded. intercept gets the later requests.
func begin(t *testing.T, intercept interceptor) *Store {
	var hasBegun atomic.Bool
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if hasBegun.Swap(true) {
			intercept(w, r, next)
		} else {
			next.ServeHTTP(w, r)
		}
	})
	s := open(t, "s3://bucket")
	_, err := s.List(t.Context(), "")
	require.NoError(t, err)
	return s
}

// useEachRequest sends nine requests, of which three upload parts.
func useEachRequest(t *testing.T, s *Store) {
	data := randomBytes(2500)
	require.NoError(t, put(t, s, "small", data[:10]))
	require.NoError(t, put(t, s, "parts", data))
	require.NoError(t, s.Delete(t.Context(), "small"))
	list, err := s.List(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, list, 1)
	got, err := get(t, s, "parts")
	require.NoError(t, err)
	require.Equal(t, data, got)
}

func waited(s *Store) time.Duration { return time.Duration(s.clock.now().UnixNano()) }

func TestOnlyTheFailedRequestIsRepeated(t *testing.T) {
	for name, fail := range map[string]interceptor{
		"503": rejecting(503, "SlowDown"), "429": rejecting(429, "TooManyRequests"), "500": rejecting(500, "InternalError"),
		"idle": rejecting(400, "RequestTimeout"), "key": rejecting(403, "InvalidAccessKeyId"), "reset": hangUp,
		"skew": rejecting(403, "RequestTimeTooSkewed"), "malformed": rejecting(502, "<hr>"),
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			s := begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if requests.Add(1)%5 == 0 {
					next.ServeHTTP(w, r)
				} else {
					fail(w, r, next)
				}
			})
			useEachRequest(t, s)
			require.EqualValues(t, 9*5, requests.Load())
			require.Less(t, waited(s), 9*4*time.Second)
			require.False(t, s.isUnconditional.Load())
		})
	}
}

func TestPutIsRetriedWithItsConditionAfterAConflict(t *testing.T) {
	var puts atomic.Int64
	s := begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut && puts.Add(1)%3 != 0 {
			reject(w, http.StatusConflict, "ConditionalRequestConflict")
		} else {
			next.ServeHTTP(w, r)
		}
	})
	require.NoError(t, put(t, s, "a", []byte("first")))
	require.ErrorContains(t, put(t, s, "a", []byte("second")), "PreconditionFailed")
	require.EqualValues(t, 6, puts.Load())
	got, err := get(t, s, "a")
	require.NoError(t, err)
	require.Equal(t, "first", string(got))
}

func TestRetriesAreReportedAndEnd(t *testing.T) {
	s, reports := begin(t, rejecting(503, "SlowDown")), 0
	s.OnRetry = func(error) { reports++ }
	require.EqualError(t, put(t, s, "a", nil), `put a: status 503, SlowDown: "no"; retried for 5m0s`)
	require.InDelta(t, RetryTime, waited(s), float64(maxBackoff))
	require.InDelta(t, 10, reports, 1)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.clock.after = func(time.Duration) <-chan time.Time {
		cancel()
		return nil
	}
	require.EqualError(t, s.Delete(ctx, "a"), `delete a: status 503, SlowDown: "no"`)
}

func TestWrongSettingFailsAtOnce(t *testing.T) {
	for _, fail := range []interceptor{
		hangUp, rejecting(502, "BadGateway"), rejecting(403, "InvalidAccessKeyId"), rejecting(400, "ExpiredToken"),
		rejecting(404, "NoSuchBucket"), rejecting(301, "PermanentRedirect"),
	} {
		serve(t, fail)
		s := open(t, "s3://bucket")
		_, err := s.List(t.Context(), "")
		require.Error(t, err)
		require.Less(t, waited(s), time.Second)
	}
	s := begin(t, rejecting(403, "AccessDenied"))
	require.ErrorIs(t, put(t, s, "a", nil), fs.ErrPermission)
	require.Zero(t, waited(s))
}

func TestThrottledFirstRequestIsRetriedForSeconds(t *testing.T) {
	serve(t, rejecting(429, "TooManyRequests"))
	s := open(t, "s3://bucket")
	_, err := s.List(t.Context(), "")
	require.ErrorContains(t, err, "429")
	require.InDelta(t, requestTimeout, waited(s), float64(maxBackoff))
}

func TestBrokenBodiesAreRetriedWhileTheyAdvance(t *testing.T) {
	var reads atomic.Int64
	s := begin(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		isListing := r.URL.Query().Has("list-type")
		switch n := reads.Add(1); {
		case r.Method != http.MethodGet, isListing && n%20 == 0:
			next.ServeHTTP(w, r)
		case n%20 == 0, isListing && n%2 == 0:
			cutOff(w, r, next, 250)
		case n%3 == 0:
			reject(w, 503, "SlowDown")
		default:
			cutOff(w, r, next, 0)
		}
	})
	useEachRequest(t, s)
	require.Greater(t, waited(s), RetryTime)
}

func TestDownloadJoinsOnlyPiecesThatFit(t *testing.T) {
	for _, header := range []http.Header{
		{"Etag": {"old"}},
		{"Etag": {"old"}, "Content-Range": {"bytes 0-3/4"}},
		{"Etag": {"new"}, "Content-Range": {"bytes 2-3/4"}},
	} {
		s := begin(t, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			if r.Header.Get("Range") == "" {
				maps.Copy(w.Header(), http.Header{"Etag": {"old"}, "Content-Length": {"4"}})
			} else {
				maps.Copy(w.Header(), header)
			}
			_, _ = io.WriteString(w, "ab")
		})
		_, err := get(t, s, "a")
		require.EqualError(t, err, "get a: "+errNoResume.Error())
	}
}

func TestCredentialsAreRenewedFromTheirFile(t *testing.T) {
	var valid atomic.Value
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		switch signature := r.Header.Get("Authorization"); {
		case strings.Contains(signature, fmt.Sprint("=", valid.Load(), "/")):
			next.ServeHTTP(w, r)
		case strings.Contains(signature, "=first/"):
			reject(w, 403, "AccessDenied")
		default:
			reject(w, 400, "ExpiredToken")
		}
	})
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	rotate := func(key string) {
		valid.Store(key)
		text := "[default]\naws_access_key_id = " + key + "\naws_secret_access_key = invented\n"
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	}
	s := open(t, "s3://bucket")
	require.ErrorContains(t, put(t, s, "a", nil), "no credentials")
	for _, key := range []string{"first", "second", "third"} {
		rotate(key)
		require.NoError(t, put(t, s, key, nil))
	}
	require.Zero(t, waited(s))

	valid.Store("late")
	require.NoError(t, os.Truncate(file, 0))
	s.OnRetry = func(err error) {
		require.ErrorContains(t, err, "ExpiredToken")
		if waited(s) > time.Minute {
			rotate("late")
		}
	}
	require.NoError(t, put(t, s, "late", nil))
}
