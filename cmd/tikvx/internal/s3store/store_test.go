package s3store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/support/s3env"
)

// interceptor may answer a request in place of the service, which is next.
type interceptor func(w http.ResponseWriter, r *http.Request, next http.Handler)

// serve starts a service with the bucket "bucket", and confines the SDK to it.
func serve(t testing.TB, intercept interceptor) *s3mem.Backend {
	backend := s3mem.New()
	require.NoError(t, backend.CreateBucket("bucket"))
	service := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept == nil {
			service.ServeHTTP(w, r)
		} else {
			intercept(w, r, service)
		}
	}))
	t.Cleanup(server.Close)
	require.NoError(t, s3env.Isolate(server.Listener.Addr().String()))
	return backend
}

func open(t testing.TB, url string) *Store {
	at, err := Parse(url)
	require.NoError(t, err)
	s, err := New(t.Context(), at)
	require.NoError(t, err)
	s.minPart, s.clock = 1000, virtualClock()
	return s
}

// virtualClock returns a clock that only waiting advances.
func virtualClock() clock {
	var elapsed atomic.Int64
	return clock{
		now: func() time.Time { return time.Unix(0, elapsed.Load()) },
		after: func(d time.Duration) <-chan time.Time {
			elapsed.Add(int64(d))
			return time.After(0)
		},
	}
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func put(t *testing.T, s *Store, name string, data []byte) error {
	return s.Put(t.Context(), name, bytes.NewReader(data), int64(len(data)))
}

func get(t *testing.T, s *Store, name string) ([]byte, error) {
	body, err := s.Open(t.Context(), name)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

func reject(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
}

// cutOff sends only the first bytes of a response's body.
func cutOff(w http.ResponseWriter, r *http.Request, next http.Handler, limit int) {
	whole := httptest.NewRecorder()
	next.ServeHTTP(whole, r)
	maps.Copy(w.Header(), whole.Header())
	w.Header().Set("Content-Length", fmt.Sprint(whole.Body.Len()))
	w.WriteHeader(whole.Code)
	_, _ = w.Write(whole.Body.Next(limit))
}

func TestOnlyTheTestsAddressIsDialed(t *testing.T) {
	var requests atomic.Int64
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer other.Close()
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", other.URL)
	t.Setenv("https_proxy", other.URL)
	serve(t, nil)
	require.Empty(t, os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")+os.Getenv("https_proxy"))
	t.Setenv("AWS_ENDPOINT_URL_S3", other.URL)
	_, err := open(t, "s3://bucket").List(t.Context(), "")
	require.ErrorContains(t, err, errOtherAddress.Error())
	require.Zero(t, requests.Load())
}

func TestObjectsOfAnySize(t *testing.T) {
	var largest, unchecked atomic.Int64
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut {
			largest.Store(max(largest.Load(), r.ContentLength))
			if r.Header.Get("Content-Md5") == "" || r.Header.Get("X-Amz-Checksum-Crc32") != "" {
				unchecked.Add(1)
			}
		}
		next.ServeHTTP(w, r)
	})
	s := open(t, "s3://bucket/a b+ü/")
	require.NoError(t, put(t, open(t, "s3://bucket/a b+ü2"), "job/neighbour", nil))
	for _, size := range []int{0, 999, 1000, 1001, 3000} {
		name, data := fmt.Sprint("job/", size), randomBytes(size)
		require.NoError(t, put(t, s, name, data))
		got, err := get(t, s, name)
		require.NoError(t, err)
		require.Equal(t, data, got)
		list, err := s.List(t.Context(), "")
		require.NoError(t, err)
		require.Len(t, list, 1)
		require.Equal(t, name, list[0].Name)
		require.EqualValues(t, size, list[0].Size)
		require.NotZero(t, list[0].Modified)
		require.NoError(t, errors.Join(s.Delete(t.Context(), name), s.Delete(t.Context(), name)))
		_, err = get(t, s, name)
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
	require.EqualValues(t, s.minPart, largest.Load())
	require.Zero(t, unchecked.Load())
	require.NoError(t, s.Put(t.Context(), "huge", bytes.NewReader(randomBytes(5000)), 2000*plannedParts))
	require.EqualValues(t, 2000, largest.Load(), "the parts of a huge object are larger")
}

func TestListingsHavePages(t *testing.T) {
	var requests atomic.Int64
	backend := serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		requests.Add(1)
		next.ServeHTTP(w, r)
	})
	for i := range 1001 {
		_, err := backend.PutObject("bucket", fmt.Sprint(i), nil, strings.NewReader(""), 0, nil)
		require.NoError(t, err)
	}
	list, err := open(t, "s3://bucket").List(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, list, 1001)
	require.EqualValues(t, 2, requests.Load())
}

func TestFailedUploadLeavesNothing(t *testing.T) {
	serve(t, nil)
	s := open(t, "s3://bucket")
	for _, size := range []int{10, 2500} {
		content := io.MultiReader(bytes.NewReader(randomBytes(size)), iotest.ErrReader(io.ErrUnexpectedEOF))
		require.ErrorIs(t, s.Put(t.Context(), "cut", content, 9000), io.ErrUnexpectedEOF)
	}
	list, err := s.List(t.Context(), "")
	require.NoError(t, err)
	require.Empty(t, list)
	uploads, err := s.client.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: aws.String("bucket")})
	require.NoError(t, err)
	require.Empty(t, uploads.Uploads)
}

func TestBrokenDownloadResumesOrFails(t *testing.T) {
	var limit atomic.Int64
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != http.MethodGet {
			next.ServeHTTP(w, r)
			return
		}
		cutOff(w, r, next, int(limit.Load()))
	})
	s, data := open(t, "s3://bucket"), randomBytes(900)
	require.NoError(t, put(t, s, "a", data))
	_, err := get(t, s, "a")
	require.ErrorContains(t, err, "get a: unexpected EOF")
	limit.Store(250)
	got, err := get(t, s, "a")
	require.NoError(t, err)
	require.Equal(t, data, got)
}

func TestRequestsHaveDeadlines(t *testing.T) {
	ended := make(chan struct{})
	defer close(ended)
	serve(t, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/body") {
			w.Header().Set("ETag", "tag")
			w.(http.Flusher).Flush()
		}
		<-ended
	})
	s := open(t, "s3://bucket")
	s.timeout = 20 * time.Millisecond
	_, listErr := s.List(t.Context(), "")
	_, headErr := get(t, s, "head")
	putErr, deleteErr := put(t, s, "a", nil), s.Delete(t.Context(), "a")
	s.OnRetry = func(error) { s.clock.after(RetryTime) }
	_, bodyErr := get(t, s, "body")
	for _, err := range []error{listErr, headErr, bodyErr, putErr, deleteErr} {
		require.ErrorContains(t, err, "not responded in time")
	}
}

func TestRefusalsAreShortAndHaveNoSecrets(t *testing.T) {
	serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut {
			reject(w, http.StatusForbidden, "AccessDenied")
			return
		}
		next.ServeHTTP(w, r)
	})
	err := put(t, open(t, "s3://bucket"), "a", nil)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.EqualError(t, err, `put a: status 403, AccessDenied: "no"`)
	_, err = get(t, open(t, "s3://absent"), "a")
	require.ErrorIs(t, err, fs.ErrPermission)
	require.NotErrorIs(t, err, fs.ErrNotExist)

	t.Setenv("AWS_ACCESS_KEY_ID", "")
	_, err = open(t, "s3://bucket").List(t.Context(), "")
	require.ErrorContains(t, err, "no credentials in AWS_ACCESS_KEY_ID")
	profile := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(profile, []byte("[default]\ncredential_process = echo hidden\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", profile)
	_, err = open(t, "s3://bucket").List(t.Context(), "")
	require.ErrorContains(t, err, "credential_process")
	require.NotContains(t, err.Error(), "hidden")
}

func TestURLs(t *testing.T) {
	serve(t, nil)
	for text, want := range map[string]string{
		"s3://b": "s3://b/job", "S3://b/": "s3://b/job", "s3://b/x/y/": "s3://b/x/y/job",
		"s3://b/x?force-path-style=false": "s3://b/x/job?force-path-style=false",
	} {
		s := open(t, text)
		require.Equal(t, want, s.URL("job"))
		require.Equal(t, !strings.Contains(text, "?"), s.client.Options().UsePathStyle)
	}
	for _, text := range []string{
		"", "b/x", "https://b/x", "s3://", "s3:///x", "s3://id:hidden@b/x", "s3://id:hid/den@b", "s3://b:9000/x", "s3://b//x",
		"s3://b/../x", "s3://b?secret=hidden", "s3://b?force-path-style=hidden", "s3://b?true",
	} {
		_, err := Parse(text)
		require.Error(t, err, text)
		require.NotContains(t, err.Error(), "hid")
	}
}

func TestWebPageIsNoSuccess(t *testing.T) {
	for _, page := range []string{"", "<html><body>welcome</body></html>"} {
		serve(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if query := r.URL.Query(); query.Has("uploads") || query.Has("partNumber") {
				next.ServeHTTP(w, r)
			} else {
				fmt.Fprint(w, page)
			}
		})
		s := open(t, "s3://bucket")
		_, err := s.List(t.Context(), "")
		require.ErrorContains(t, err, errNotS3.Error())
		require.ErrorContains(t, put(t, s, "small", randomBytes(10)), errNotS3.Error())
		require.Error(t, put(t, s, "parts", randomBytes(1500)))
	}
}
