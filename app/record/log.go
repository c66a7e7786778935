package record

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports"
)

const (
	// maxPending limits the bytes that are buffered for the writer. maxSpare limits the capacity of a buffer that is kept
	// for reuse.
	maxPending, maxSpare = 16 << 20, 1 << 20
	// maxPairs is the maximum number of pairs in one line.
	maxPairs = 1000
	// closeTimeout is how long Close waits for the writer.
	closeTimeout = 5 * time.Second
)

// ErrSlow reports that the writer did not keep up, so the record is incomplete.
var ErrSlow = errscope.New("the writer is too slow")

// Config configures a [Log].
type Config struct {
	To    io.Writer
	Share Share
	// Prefix is the keyspace prefix. It is hashed with each key, so that equal keys of different keyspaces have different
	// hashes.
	Prefix []byte
	// Newest returns the highest timestamp that the client has received. Cluster returns the cluster ID, or 0 if it is
	// unknown.
	Newest  func() ports.Timestamp
	Cluster func() uint64
	// Failed is called with the cause when the record becomes incomplete.
	Failed func(error)
	// Direct makes each call write its lines synchronously, as simulations require.
	Direct bool
}

// Log writes a record. Its methods only append to a buffer, and a goroutine writes the buffer whenever it is not empty.
// If the writer fails or is too slow, the record ends at that point. A Log is safe for concurrent use.
type Log struct {
	config  Config
	skipped atomic.Uint64
	known   knownKeys

	mu sync.Mutex
	// pending has the bytes that have not been passed to the writer yet. spare is a written buffer that is kept for reuse.
	pending, spare []byte
	begun, ended   bool
	// idle is closed when all pending bytes have been written. It is nil while no write is in progress.
	idle chan struct{}
}

// NewLog returns a log. Nothing is written before the first line.
func NewLog(c Config) *Log { return &Log{config: c} }

// Skip counts a call that is not recorded because the audit cannot check it.
func (l *Log) Skip() { l.skipped.Add(1) }

// Selects returns the hash of a key, and whether the key is in the sample. A sampled key is remembered for
// [Log.Missing].
func (l *Log) Selects(key []byte) (hash uint64, selected bool) {
	if len(l.config.Prefix) == 0 {
		hash = Hash(key)
	} else {
		var short [256]byte
		hash = Hash(append(append(short[:0], l.config.Prefix...), key...))
	}
	if selected = l.config.Share.Has(hash); selected {
		l.known.use(key, hash, l.config.Newest())
	}
	return hash, selected
}

// Missing appends the known keys that a scan page lacks to the page's pairs, as absent. covered is the key range of the
// page, and ts is its read timestamp. Known keys are those that [Log.Selects] has sampled recently: at least the last
// MiB of keys, counting 128 bytes of overhead for each.
func (l *Log) Missing(pairs []Pair, covered ports.KeyRange, ts ports.Timestamp) []Pair {
	return l.known.missing(pairs, covered, ts)
}

// Add appends a line to the record, or several lines if there are many pairs.
func (l *Log) Add(kind Kind, pairs []Pair, numbers ...ports.Timestamp) {
	line := Line{Kind: kind}
	for i, n := range numbers {
		line.Numbers[i] = uint64(n)
	}
	if kind == Written || kind == Committed || kind == Aborted || kind == Unknown {
		l.known.trackCommit(&line, pairs)
	}
	idle, slow := l.add(&line, pairs)
	switch {
	case idle && l.config.Direct:
		l.write()
	case idle:
		go l.write()
	}
	if slow {
		l.config.Failed(ErrSlow)
	}
}

// add appends the lines to pending. idle is true if no write was in progress, so the caller must start one. slow is
// true if the record ends because the writer does not keep up.
func (l *Log) add(line *Line, pairs []Pair) (idle, slow bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return false, false
	}
	if !l.begun {
		l.begun = true
		opened := Line{Kind: Opened, Numbers: [4]uint64{
			Version, l.config.Cluster(), uint64(l.config.Share), uint64(l.config.Newest()),
		}}
		l.pending = opened.Append(append(l.pending, '\n'))
	}
	for more := true; more && !slow; more = len(pairs) > 0 {
		if slow = len(l.pending) > maxPending; slow {
			line = &Line{Kind: Lost, Numbers: [4]uint64{uint64(l.config.Newest())}}
			pairs = nil
		}
		n := min(len(pairs), maxPairs)
		line.Pairs, pairs = pairs[:n], pairs[n:]
		l.pending = line.Append(l.pending)
	}
	l.ended = slow || line.Kind == Ended
	if idle = l.idle == nil; idle {
		l.idle = make(chan struct{})
	}
	return idle, slow
}

// write passes pending bytes to the writer until there are none left.
func (l *Log) write() {
	err := errors.New("the writer called runtime.Goexit")
	defer func() {
		if panicValue := recover(); panicValue != nil {
			err = fmt.Errorf("panic in the writer: %v", panicValue)
		}
		if err != nil {
			l.stop()
			l.config.Failed(err)
		}
	}()
	var batch []byte
	for l.nextBatch(&batch) {
		n, failure := l.config.To.Write(batch)
		if failure == nil && n < len(batch) {
			failure = io.ErrShortWrite
		}
		if failure != nil {
			err = failure
			return
		}
	}
	err = nil
}

// nextBatch recycles the previous batch and replaces it with the pending bytes. If there are none it returns false, and
// the caller must stop writing.
func (l *Log) nextBatch(batch *[]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cap(*batch) <= maxSpare {
		l.spare = (*batch)[:0]
	}
	if len(l.pending) == 0 {
		l.setIdle()
		return false
	}
	*batch, l.pending, l.spare = l.pending, l.spare, nil
	return true
}

// setIdle records that no write is in progress. l.mu must be held.
func (l *Log) setIdle() {
	close(l.idle)
	l.idle = nil
}

// stop ends the record after the writer has failed.
func (l *Log) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended, l.pending, l.spare = true, nil, nil
	l.setIdle()
}

// Close ends the record and waits until it has been written, for at most five seconds or until ctx is done. After that
// it reports [ErrSlow] and returns, although the writer's goroutine may still be running.
func (l *Log) Close(ctx context.Context) {
	skipped := l.skipped.Load()
	l.mu.Lock()
	l.ended = l.ended || !l.begun && skipped == 0 // an empty record stays empty
	l.mu.Unlock()
	l.Add(Ended, nil, ports.Timestamp(skipped))
	l.mu.Lock()
	idle := l.idle
	l.mu.Unlock()
	if idle == nil {
		return
	}
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case <-idle:
		return
	case <-ctx.Done():
	case <-timeout.C:
	}
	l.config.Failed(ErrSlow)
}
