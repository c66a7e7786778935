package dumpfile

import (
	"cmp"
	"sync"
)

// maxWorkers limits the pieces of a file that one step works on concurrently. With more, the caller's goroutine would
// set the pace.
const maxWorkers = 16

// Workers starts the goroutines that compress, inflate, parse and hash the pieces of a file. They only compute: the
// caller's goroutine does all reads and writes. Its owner calls Wait before it returns.
type Workers struct {
	// Limit is the number of pieces that each of these steps may work on concurrently. 0 selects the maximum.
	Limit   int
	running sync.WaitGroup
}

func (w *Workers) limit() int { return min(cmp.Or(w.Limit, maxWorkers), maxWorkers) }

// start runs job on a new goroutine, and adds it to done.
func (w *Workers) start(done *sync.WaitGroup, job func()) {
	done.Add(1)
	w.running.Go(func() {
		defer done.Done()
		job()
	})
}

// Wait waits for all jobs, including those of readers and writers that were abandoned.
func (w *Workers) Wait() { w.running.Wait() }
