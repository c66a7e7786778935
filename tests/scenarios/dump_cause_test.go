package scenarios_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/ports"
)

// countdownContext is cancelled when its error has been checked a number of times.
type countdownContext struct {
	context.Context
	checks *atomic.Int64
	cancel func()
}

func (c countdownContext) Err() error {
	if c.checks.Add(-1) == 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// A goroutine of an errgroup often fails with io.EOF, which a reader must not take for the end of its own input.
func TestCauseOfACancellationIsNotTheEndOfAFile(t *testing.T) {
	t.Parallel()
	inScene(t, "", t.TempDir(), func(s *callScene) {
		for i := range 20 {
			require.NoError(s.t, put(s.t.Context(), s.db, fmt.Sprint("k", i), strings.Repeat("v", 8000)))
		}
		running, stop := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer stop()
		require.NoError(s.t, backup.Run(running, s.db, s.folder, backup.Options{}))
		var file bytes.Buffer
		require.NoError(s.t, errorOf(dump.Write(s.t.Context(), s.db, &file, dump.WriteOptions{})))

		for name, call := range map[string]func(context.Context) (keys int64, _ error){
			"export": func(ctx context.Context) (int64, error) {
				report, err := backup.Export(ctx, os.DirFS(s.folder), io.Discard, backup.ExportOptions{})
				return report.Keys, err
			},
			"load": func(ctx context.Context) (int64, error) {
				report, err := dump.Load(ctx, s.db, bytes.NewReader(file.Bytes()), dump.LoadOptions{})
				return report.Keys, err
			},
		} {
			cause := errors.Join(io.EOF, io.ErrUnexpectedEOF, gzip.ErrChecksum, os.ErrNotExist, os.ErrPermission)
			for checks := int64(1); checks <= 16; checks++ {
				ctx, cancel := context.WithCancelCause(s.t.Context())
				countdown := countdownContext{ctx, new(atomic.Int64), func() { cancel(cause) }}
				countdown.checks.Store(checks)
				keys, err := call(countdown)
				cancel(nil)
				if err == nil {
					require.EqualValues(s.t, 21, keys, name)
					continue
				}
				require.ErrorIs(s.t, err, app.ErrCancelled, name)
				require.ErrorIs(s.t, err, cause, name)
				require.NotErrorIs(s.t, err, dump.ErrFormat, name)
				require.NotErrorIs(s.t, err, os.ErrNotExist, name)
			}
		}
	})
}

// causeReader cancels its context, and fails with the cause, as the body of an HTTP response does.
type causeReader struct {
	cancel context.CancelCauseFunc
	cause  error
}

func (r causeReader) Read([]byte) (int, error) {
	r.cancel(r.cause)
	return 0, r.cause
}

func TestLoadIgnoresTheCauseThatItsReaderReturns(t *testing.T) {
	t.Parallel()
	inScene(t, "", "", func(s *callScene) {
		for _, cause := range []error{io.EOF, errorOf(s.db.Get(s.t.Context(), b("missing")))} {
			ctx, cancel := context.WithCancelCause(s.t.Context())
			_, err := dump.Load(ctx, s.db, causeReader{cancel, cause}, dump.LoadOptions{})
			require.ErrorIs(s.t, err, app.ErrCancelled)
			require.NotErrorIs(s.t, err, app.ErrNotFound)
		}
	})
}

// A dump stops its readers by cancelling them with the first one's error.
func TestDumpReportsTheFailureOfItsOwnReader(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{Splits: keyList("m")}, func(t *testing.T, wall *sim.Wall, db *tikvx.Client) {
		require.NoError(t, put(t.Context(), db, "a", "1", "z", "1"))
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbScan, (*sim.Exchange).AnswerMalformed) })
		_, err := dump.Write(t.Context(), db, io.Discard, dump.WriteOptions{})
		require.ErrorIs(t, err, tikvx.ErrProtocol)
		require.NotErrorIs(t, err, tikvx.ErrCancelled)
	})
}
