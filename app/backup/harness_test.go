package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// data maps keys to values.
type data map[string]string

// deleted is the value that makes world.write delete a key.
const deleted = "(deleted)"

var keyspaces = []ports.Keyspace{{ID: 7, Name: "app"}, {ID: 8, Name: "other"}}

// cases returns the number of cases of a test that has n of them, and a tenth of that, rounded up, with -short.
func cases(n int) int {
	if testing.Short() {
		return (n + 9) / 10
	}
	return n
}

// sized returns the size of a test's full form, or with -short that of its smaller form.
func sized[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// world is a simulated source, and the disk of its backup.
type world struct {
	*simtest.World
	// db is the application's client, and own that of the backup.
	db, own *app.Client
	disk    *memDisk
	// opts, the limits and before configure the next run.
	opts        Options
	segmentSize int
	watchBuffer int
	backlogAge  time.Duration
	before      func(op, name string) error
	// clockOffset is the sum of the steps of the local clock.
	clockOffset atomic.Int64

	mu  sync.Mutex
	log strings.Builder
	// first is the first position that any run has reported, and latest the last report.
	first  ports.Timestamp
	latest Progress
}

func newWorld(sw *simtest.World, opts ...app.ClientOption) *world {
	w := &world{
		World: sw, db: sw.Client("application", opts...), own: sw.Client("backup", opts...),
		disk: newMemDisk(sw.Seed(), nil), segmentSize: maxSegment, watchBuffer: app.DefaultWatchBuffer,
		backlogAge: backlogAge,
	}
	w.opts = Options{Every: 2 * time.Second, Logger: slog.New(slog.NewTextHandler(w, nil)), OnProgress: w.report}
	return w
}

// simulate runs a test once, without random faults.
func simulate(t *testing.T, cfg sim.Config, test func(*world), opts ...app.ClientOption) {
	t.Helper()
	var w *world
	result := simtest.Try(t, cfg, 1, func(sw *simtest.World, _ *app.Client) {
		w = newWorld(sw, opts...)
		test(w)
	})
	for _, f := range result.Failures {
		t.Fatalf("%s\n%s\n%s", f, f.Trace, w.logged())
	}
}

func (w *world) clock() time.Time { return time.Now().Add(time.Duration(w.clockOffset.Load())) }

// Write collects the log.
func (w *world) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(p)
}

func (w *world) logged() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

func (w *world) report(p Progress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest = p
	if w.first == 0 {
		w.first = p.Position
	}
}

func (w *world) progress() Progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest
}

// service is one run of the backup.
type service struct {
	*process
	terminate, abort func()
	// err is valid once done is closed.
	done chan struct{}
	err  error
}

func (w *world) start() *service {
	s := w.newService()
	w.launch(s)
	return s
}

func (w *world) newService() *service {
	return &service{process: &process{memDisk: w.disk, before: w.before}, done: make(chan struct{})}
}

func (w *world) launch(s *service) {
	work, abort := context.WithCancel(w.Context())
	ctx, terminate := context.WithCancel(work)
	s.terminate, s.abort = terminate, abort
	r := runner{
		db: w.own, disk: s.process, opts: w.opts, clock: w.clock,
		segmentSize: w.segmentSize, watchBuffer: w.watchBuffer, backlogAge: w.backlogAge,
	}
	go func() {
		defer close(s.done)
		s.err = r.run(ctx, work, abort)
	}()
}

func (s *service) wait() error {
	<-s.done
	return s.err
}

// stop ends the run in order.
func (s *service) stop() error {
	s.terminate()
	return s.wait()
}

// kill ends the run without any further operation on files. It does not wait.
func (s *service) kill() {
	s.die()
	s.abort()
}

// await waits until the progress satisfies a condition.
func (w *world) await(limit time.Duration, what string, isReached func(Progress) bool) {
	for began := time.Now(); !isReached(w.progress()); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > limit {
			w.Errorf("no %s within %v\n%s", what, limit, w.logged())
			w.FailNow()
		}
	}
}

// catchUp waits until the position has passed the present, which it returns.
func (w *world) catchUp() ports.Timestamp {
	now := w.now()
	w.await(time.Minute, "advance", func(p Progress) bool { return p.Position >= now })
	return now
}

func (w *world) now() ports.Timestamp {
	now, err := w.db.Timestamp(w.Context())
	w.NoErr(err)
	return now
}

func (w *world) tryWrite(ctx context.Context, d data) (ports.Timestamp, error) {
	var commit app.Commit
	err := w.db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
		for k, v := range d {
			if err == nil && v == deleted {
				err = tx.Delete([]byte(k))
			} else if err == nil {
				err = tx.Put([]byte(k), []byte(v))
			}
		}
		return err
	}, app.ReportCommit(&commit))
	return commit.TS, err
}

// write commits a transaction, and returns its commit timestamp.
func (w *world) write(d data) ports.Timestamp {
	ts, err := w.tryWrite(w.Context(), d)
	w.NoErr(err)
	return ts
}

// snapshot returns the source's pairs at a timestamp.
func (w *world) snapshot(ctx context.Context, ts ports.Timestamp) (data, error) {
	d := data{}
	for kv, err := range w.db.SnapshotAt(ts).Scan(ctx, app.Range(w.opts.Range.Start, w.opts.Range.End)) {
		if err != nil {
			return nil, err
		}
		d[string(kv.Key)] = string(kv.Value)
	}
	return d, nil
}

// requireExact requires that the export of a moment equals the source's snapshot, and returns the export's timestamp.
func (w *world) requireExact(at ports.Timestamp) ports.Timestamp {
	got, ts, err := exportOrEarlier(w.disk.copy(), ExportOptions{At: at})
	w.NoErr(err)
	want, err := w.snapshot(w.Context(), ts)
	w.NoErr(err)
	require.Equal(w, want, got)
	return ts
}

func (w *world) status() Status { return inspect(w, w.disk.copy()) }

func inspect(t require.TestingT, dir fs.FS) Status {
	status, err := Inspect(context.Background(), dir, InspectOptions{Verify: true})
	require.NoError(t, err)
	return status
}

// exportOrEarlier is export, but repeats an export that fails with ErrInexact, with AcceptEarlier. It fails unless
// exactly those exports are earlier than asked.
func exportOrEarlier(dir fs.FS, opts ExportOptions) (data, ports.Timestamp, error) {
	pairs, ts, err := export(dir, opts)
	opts.AcceptEarlier = errors.Is(err, ErrInexact)
	if opts.AcceptEarlier {
		pairs, ts, err = export(dir, opts)
	}
	if err == nil && (ts < opts.At) != opts.AcceptEarlier {
		err = fmt.Errorf("the export of %d is at %d, with AcceptEarlier %t", opts.At, ts, opts.AcceptEarlier)
	}
	return pairs, ts, err
}

// export returns the pairs of an export, and the timestamp that it names. It reads the dump with encoding/json, and
// panics if a failed export has written anything.
func export(dir fs.FS, opts ExportOptions) (data, ports.Timestamp, error) {
	var text bytes.Buffer
	report, err := Export(context.Background(), dir, &text, opts)
	if err != nil {
		if text.Len() > 0 {
			panic("a failed export has output: " + err.Error())
		}
		return nil, 0, err
	}
	d := data{}
	lines := bytes.Split(text.Bytes(), []byte("\n"))
	for _, line := range lines[1 : len(lines)-2] {
		var row map[string]string
		if err := json.Unmarshal(line, &row); err != nil {
			panic(err)
		}
		key, _ := hex.DecodeString(row["key_hex"])
		value, _ := hex.DecodeString(row["value_hex"])
		d[row["key"]+string(key)] = row["value"] + string(value)
	}
	return d, report.Header.Timestamp, nil
}
