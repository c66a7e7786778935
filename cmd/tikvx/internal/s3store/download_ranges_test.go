package s3store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"
)

// largeSize is a size that the tests' stores fetch in about 20 ranges.
const largeSize = 10_123

// serveObject returns a store whose bucket has the object "a".
func serveObject(t *testing.T, data []byte, intercept interceptor) (*Store, *s3mem.Backend) {
	backend := serve(t, intercept)
	replace(t, backend, data)
	return open(t, "s3://bucket"), backend
}

func replace(t testing.TB, backend *s3mem.Backend, data []byte) {
	_, err := backend.PutObject("bucket", "a", map[string]string{}, bytes.NewReader(data), int64(len(data)), nil)
	require.NoError(t, err)
}

// readStart opens the object "a", and reads its first n bytes in small pieces.
func readStart(ctx context.Context, t *testing.T, s *Store, n int) (io.ReadCloser, []byte) {
	body, err := s.Open(ctx, "a")
	require.NoError(t, err)
	t.Cleanup(func() { body.Close() })
	start := make([]byte, n)
	_, err = io.ReadFull(iotest.OneByteReader(body), start)
	require.NoError(t, err)
	return body, start
}

func isRanged(r *http.Request) bool { return r.Header.Get("Range") != "" }

func rangeStart(r *http.Request) (offset int) {
	_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &offset) // without a range it is 0
	return offset
}

func TestLargeObjectIsFetchedOverSeveralConnections(t *testing.T) {
	var ranges, unpinned atomic.Int64
	allOpen, data := make(chan struct{}), randomBytes(largeSize)
	s, _ := serveObject(t, data, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if isRanged(r) {
			if r.Header.Get("If-Match") == "" {
				unpinned.Add(1)
			}
			if ranges.Add(1) == parallelRanges {
				close(allOpen)
			}
			select {
			case <-allOpen:
			case <-r.Context().Done():
			}
		}
		next.ServeHTTP(w, r)
	})
	readStart(t.Context(), t, s, 10)
	require.Zero(t, ranges.Load(), "the start needs no range")

	body, start := readStart(t.Context(), t, s, 100)
	require.EqualValues(t, parallelRanges, ranges.Load())
	other, _ := readStart(t.Context(), t, s, largeSize/2)
	require.EqualValues(t, parallelRanges, ranges.Load(), "one download at a time has ranges in memory")
	require.NoError(t, iotest.TestReader(body, data[len(start):]))
	require.EqualValues(t, 21, ranges.Load())

	require.NoError(t, body.Close())
	require.NoError(t, iotest.TestReader(other, data[largeSize/2:]))
	require.EqualValues(t, 21+11, ranges.Load())
	require.Zero(t, unpinned.Load())
}

func TestRangesEndAtAnySize(t *testing.T) {
	s, backend := serveObject(t, nil, nil)
	for _, size := range []int{4000, 4001, 4061, 4062, 4063, 4562, 4563} {
		data := randomBytes(size)
		replace(t, backend, data)
		for _, n := range []int{0, 100} {
			body, _ := readStart(t.Context(), t, s, n)
			rest := make([]byte, size+1)
			got, err := io.ReadFull(body, rest)
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			require.Equal(t, data[n:], rest[:got])
			_, err = body.Read(rest)
			require.ErrorIs(t, err, io.EOF)
			require.NoError(t, body.Close())
		}
	}
}

func TestEncryptedObjectSurvivesBrokenRanges(t *testing.T) {
	//lint:ignore SA1019 existing backups have classic keys
	key, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	var object bytes.Buffer
	plain, err := age.Encrypt(&object, key.Recipient())
	require.NoError(t, err)
	data := randomBytes(largeSize)
	_, err = plain.Write(data)
	require.NoError(t, err)
	require.NoError(t, plain.Close())

	var requests atomic.Int64
	s, _ := serveObject(t, object.Bytes(), func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		switch requests.Add(1) % 4 {
		case 0:
			hangUp(w, r, next)
		case 2:
			reject(w, http.StatusServiceUnavailable, "SlowDown")
		default:
			cutOff(w, r, next, 300)
		}
	})
	s.clock.now = time.Now // the concurrent backoffs would add up on the virtual clock
	body, _ := readStart(t.Context(), t, s, 0)
	decrypted, err := age.Decrypt(body, key)
	require.NoError(t, err)
	got, err := io.ReadAll(decrypted)
	require.NoError(t, err)
	require.Equal(t, data, got)
}

func TestServiceWithoutRangesSendsTheWholeObject(t *testing.T) {
	for name, answer := range map[string]interceptor{
		"ignored": func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			r.Header.Del("Range")
			next.ServeHTTP(w, r)
		},
		"rejected":  rejecting(http.StatusNotImplemented, "NotImplemented"),
		"weak ETag": rejecting(http.StatusPreconditionFailed, "PreconditionFailed"),
	} {
		t.Run(name, func(t *testing.T) {
			var ranges atomic.Int64
			data := randomBytes(largeSize)
			s, _ := serveObject(t, data, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if isRanged(r) {
					ranges.Add(1)
					answer(w, r, next)
				} else {
					next.ServeHTTP(w, r)
				}
			})
			got, err := get(t, s, "a")
			require.NoError(t, err)
			require.Equal(t, data, got)
			require.NotZero(t, ranges.Load())
			require.LessOrEqual(t, ranges.Load(), int64(parallelRanges))
			require.Zero(t, waited(s))
		})
	}
}

func TestDownloadContinuesAfterALaterRangeIsIgnored(t *testing.T) {
	for _, ignored := range []int64{1, 100} {
		var later atomic.Int64
		data := randomBytes(largeSize)
		s, _ := serveObject(t, data, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if rangeStart(r) > largeSize/2 && later.Add(1) <= ignored {
				r.Header.Del("Range")
			}
			next.ServeHTTP(w, r)
		})
		body, _ := readStart(t.Context(), t, s, 100)
		rest, err := io.ReadAll(body)
		require.NoError(t, err)
		require.Equal(t, data[100:], rest)
		require.False(t, s.hasRanges.Load())
	}
}

func TestTokenOfTheEnvironmentExpiresDuringADownload(t *testing.T) {
	s, _ := serveObject(t, randomBytes(largeSize), func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if rangeStart(r) > largeSize/2 {
			reject(w, http.StatusBadRequest, "ExpiredToken")
		} else {
			next.ServeHTTP(w, r)
		}
	})
	body, _ := readStart(t.Context(), t, s, 100)
	_, err := io.ReadAll(body)
	require.ErrorContains(t, err, "AWS_SESSION_TOKEN has expired")
	require.Zero(t, waited(s))
}

func TestRangesNeverMixTwoVersions(t *testing.T) {
	data := randomBytes(2 * largeSize)
	old, newer := data[:largeSize], data[largeSize:]
	s, backend := serveObject(t, old, nil) // this service ignores If-Match

	body, _ := readStart(t.Context(), t, s, 10)
	replace(t, backend, newer)
	require.NoError(t, iotest.TestReader(body, old[10:]), "the first response has the old version")

	body, _ = readStart(t.Context(), t, s, 100)
	replace(t, backend, old)
	got, err := io.ReadAll(body)
	require.EqualError(t, err, "get a: "+errNoResume.Error())
	require.Equal(t, newer[100:][:len(got)], got)
	require.NoError(t, body.Close())

	body, _ = readStart(t.Context(), t, s, 100)
	require.NoError(t, s.Delete(t.Context(), "a"))
	_, err = io.ReadAll(body)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestSilentRangesEndWithTheirDownload(t *testing.T) {
	for _, isCancelled := range []bool{false, true} {
		var arriving, silent sync.WaitGroup
		arriving.Add(parallelRanges - 1)
		silent.Add(parallelRanges - 1)
		s, _ := serveObject(t, randomBytes(largeSize), func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			switch offset := rangeStart(r); {
			case offset < 100:
				next.ServeHTTP(w, r)
			case offset < 4000:
				defer silent.Done()
				arriving.Done()
				<-r.Context().Done()
			}
		})
		s.timeout = time.Hour
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		body, _ := readStart(ctx, t, s, 100)
		arriving.Wait()
		if isCancelled {
			cancel()
			_, err := io.ReadAll(body)
			require.ErrorContains(t, err, context.Canceled.Error())
		}
		require.NoError(t, body.Close())
		silent.Wait()
	}
}

// throttledWriter sends 10 MB a second.
type throttledWriter struct {
	http.ResponseWriter
	due time.Time
}

func (w *throttledWriter) Write(p []byte) (int, error) {
	w.due = w.due.Add(time.Duration(len(p)) * time.Second / 10e6)
	time.Sleep(time.Until(w.due))
	return w.ResponseWriter.Write(p)
}

// BenchmarkThrottledDownload fetches 200 MB over connections that respond after 30 ms, and then send 10 MB a second.
func BenchmarkThrottledDownload(b *testing.B) {
	backend := serve(b, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(&throttledWriter{w, time.Now().Add(30 * time.Millisecond)}, r)
	})
	data := randomBytes(200e6)
	replace(b, backend, data)
	for name, part := range map[string]int64{"one-connection": int64(len(data)), "ranges": minPart} {
		b.Run(name, func(b *testing.B) {
			s := open(b, "s3://bucket")
			s.minPart = part
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				body, err := s.Open(b.Context(), "a")
				require.NoError(b, err)
				_, err = io.CopyN(io.Discard, body, int64(len(data)))
				require.NoError(b, err)
				require.NoError(b, body.Close())
			}
		})
	}
}
