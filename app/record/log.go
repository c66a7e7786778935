package record

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// maxPending bounds the bytes that wait for the writer, maxSpare the memory that is kept for later ones.
	maxPending, maxSpare = 16 << 20, 1 << 20
	// maxPairs bounds a line.
	maxPairs = 1000
	// patience is how long Close waits for the writer.
	patience = 5 * time.Second
)

// ErrSlow says that a writer did not keep up.
var ErrSlow = errors.New("the writer is too slow")

// Config is what a log needs.
type Config struct {
	To    io.Writer
	Share Share
	// Prefix is what the stores have before each key, so that keys of different keyspaces have different hashes.
	Prefix []byte
	// Newest returns the greatest timestamp that the oracle has given, Cluster the number of the cluster, 0 if it is
	// not known.
	Newest  func() ports.Timestamp
	Cluster func() uint64
	// Failed is told why the record is incomplete.
	Failed func(error)
	// Direct lets each call write its lines itself, as simulated clusters need it.
	Direct bool
}

// Log writes a record. Its methods only append to memory; a goroutine writes while there is something. When the writer
// fails or is too slow, the record ends there. Safe for concurrent use.
type Log struct {
	config  Config
	skipped atomic.Uint64
	known   knownKeys

	mu sync.Mutex
	// pending waits for the writer; spare is the memory of what was written before.
	pending, spare []byte
	begun, over    bool
	// idle is closed when everything is written, nil if nothing is being written.
	idle chan struct{}
}

// NewLog returns a log. Nothing is written before the first line.
func NewLog(c Config) *Log { return &Log{config: c} }

// Skip counts a call that no rule covers.
func (l *Log) Skip() { l.skipped.Add(1) }

// Selects returns the hash of a key, and whether the sample has the key. If so, the key is remembered for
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

// Missing appends to the pairs of a scan's page, which has read a range at a timestamp, the keys that it lacks, as
// absent. It knows the keys that [Log.Selects] has selected lately: at least the last MiB, counting 128 bytes more
// for each.
func (l *Log) Missing(pairs []Pair, covered ports.KeyRange, ts ports.Timestamp) []Pair {
	return l.known.missing(pairs, covered, ts)
}

// Add writes a line, or several if it has many pairs.
func (l *Log) Add(kind Kind, pairs []Pair, numbers ...ports.Timestamp) {
	line := Line{Kind: kind}
	for i, n := range numbers {
		line.Numbers[i] = uint64(n)
	}
	if kind == Written || kind == Committed || kind == Aborted || kind == Unknown {
		l.known.follow(&line, pairs)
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

// add appends the lines. It reports whether nothing is being written, and whether the record ends because the writer
// does not keep up.
func (l *Log) add(line *Line, pairs []Pair) (idle, slow bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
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
	l.over = slow || line.Kind == Ended
	if idle = l.idle == nil; idle {
		l.idle = make(chan struct{})
	}
	return idle, slow
}

// write writes until nothing is pending.
func (l *Log) write() {
	err := errors.New("the writer has ended its goroutine")
	defer func() {
		if what := recover(); what != nil {
			err = fmt.Errorf("panic in the writer: %v", what)
		}
		if err != nil {
			l.stop()
			l.config.Failed(err)
		}
	}()
	var batch []byte
	for l.next(&batch) {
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

// next takes what is pending, and gives back the memory of the batch before. It returns false if there is nothing; the
// goroutine must then end.
func (l *Log) next(batch *[]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cap(*batch) <= maxSpare {
		l.spare = (*batch)[:0]
	}
	if len(l.pending) == 0 {
		l.rest()
		return false
	}
	*batch, l.pending, l.spare = l.pending, l.spare, nil
	return true
}

// rest notes that no goroutine writes. The mutex is held.
func (l *Log) rest() {
	close(l.idle)
	l.idle = nil
}

// stop ends the record after a failure of the writer.
func (l *Log) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over, l.pending, l.spare = true, nil, nil
	l.rest()
}

// Close ends the record and waits until everything is written, for some seconds at most. A writer that takes longer is
// left alone with its goroutine.
func (l *Log) Close(ctx context.Context) {
	skipped := l.skipped.Load()
	l.mu.Lock()
	l.over = l.over || !l.begun && skipped == 0 // an empty record stays empty
	l.mu.Unlock()
	l.Add(Ended, nil, ports.Timestamp(skipped))
	l.mu.Lock()
	idle := l.idle
	l.mu.Unlock()
	if idle == nil {
		return
	}
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case <-idle:
		return
	case <-ctx.Done():
	case <-late.C:
	}
	l.config.Failed(ErrSlow)
}
