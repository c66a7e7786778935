package simtest

import (
	"bytes"
	"encoding/base64"
	"encoding/gob"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// A worker runs its parent's test, and skips all sessions but the one that it serves. It reads orders from its standard
// input. It writes each message as one line of its standard output, behind messageMark, since the test may print too.
const (
	// workerVariable has the ID of the session that a process serves.
	workerVariable = "TIKVX_SIM_WORKER_OF"
	messageMark    = "\x00simtest "
	beatInterval   = 100 * time.Millisecond
)

// workerOf is empty unless this process is a worker. A test may replace os.Stdin and os.Stdout later.
var (
	workerOf             = os.Getenv(workerVariable)
	fromParent, toParent = os.Stdin, os.Stdout
)

func init() {
	if workerOf != "" {
		_ = os.Unsetenv(workerVariable) // the test's own child processes are no workers
		heartbeat()
	}
}

// heartbeat shows the parent that this worker is alive, and ends the worker once the parent is gone, however it has
// ended. A goroutine that waited for the end of the input would fail the test's own check for leaks.
func heartbeat() {
	tellParent(nil)
	time.AfterFunc(beatInterval, heartbeat)
}

func tellParent(payload []byte) {
	line := base64.StdEncoding.AppendEncode([]byte(messageMark), payload)
	if _, err := toParent.Write(append(line, '\n')); err != nil {
		os.Exit(1)
	}
}

// sessionsByTest maps each running *testing.T to the number of its sessions so far.
var sessionsByTest sync.Map

// serveParent gives the session its ID, and reports whether this process is a worker. A worker of this session first
// makes the runs that its parent orders. bounds is nil for seeded runs.
func (s *session) serveParent(bounds *sim.Bounds) (isWorker bool) {
	count, found := sessionsByTest.LoadOrStore(s.t, new(atomic.Int64))
	if !found {
		s.t.Cleanup(func() { sessionsByTest.Delete(s.t) })
	}
	s.id = fmt.Sprint(s.t.Name(), " ", count.(*atomic.Int64).Add(1))
	if s.id == workerOf {
		s.bounds = bounds
		s.serveOrders()
	}
	return workerOf != ""
}

func (s *session) serveOrders() {
	var payload bytes.Buffer
	var p *pass
	orders, reports := gob.NewDecoder(fromParent), gob.NewEncoder(&payload)
	for {
		var o order
		switch err := orders.Decode(&o); {
		case err != nil: // the parent is gone
			os.Exit(1)
		case o.Run != nil:
			payload.Reset()
			if err := reports.Encode(s.reportOn(s.runJob(p, *o.Run))); err != nil {
				s.t.Fatal(err)
			}
			tellParent(payload.Bytes())
		case o.Batch == nil:
			return
		case s.bounds != nil:
			s.requested = o.Batch.Requested
			s.requestPasses(mode{}, 0)
			p = s.passes[o.Batch.Pass]
			p.offers.Apply(o.Batch.Changes)
		}
	}
}
