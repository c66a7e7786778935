package simtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// A worker starts with the folder and the environment with which its parent has started.
var (
	startDir, _ = os.Getwd()
	startEnv    = os.Environ()
)

// silentBeats is the number of missing heartbeats after which a worker counts as hung. The parent counts ticks, so a
// pause of all processes counts as one.
var silentBeats = int64(hangTimeout / beatInterval)

var errSilent = errors.New("it has stopped responding")

// worker is the parent's end of a worker process.
type worker struct {
	orders *gob.Encoder
	// reports is closed once the process has ended. err and the output are then complete.
	reports        chan *runReport
	err            error
	stdout, stderr outputTail
	// line is the incomplete last line of the standard output. decoder reads the reports from payload.
	line    []byte
	payload bytes.Buffer
	decoder *gob.Decoder
	kill    context.CancelCauseFunc
	silence atomic.Int64
	// verified is set once the parent has repeated one of the worker's runs, with the same events.
	verified bool
}

// startWorkers starts the workers, unless the test writes a trace or a picture of each run.
func (s *session) startWorkers() error {
	s.knownFindings = map[uint64]bool{}
	if s.workers < 2 || s.trace != "" || s.html != "" || s.cfg.Trace != nil {
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	var timeout time.Duration
	if deadline, set := s.t.Deadline(); set { // a worker must time out first, so that the test can show its stacks
		left := time.Until(deadline)
		timeout = max(left-min(left/20, 15*time.Second), 1)
	}
	for range s.workers {
		w, err := startWorker(self, workerArgs(s.t.Name(), timeout), s.id)
		if err != nil {
			return err
		}
		s.pool = append(s.pool, w)
	}
	return nil
}

// workerArgs returns this process's arguments, with further flags that run one test once and write no file of the
// parent. A worker adds its coverage to the folder of -test.gocoverdir, from which the parent reads it.
func workerArgs(test string, timeout time.Duration) []string {
	own := []string{
		"-test.run=^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$", "-test.timeout=" + timeout.String(),
		"-test.count=1", "-test.v=false", "-test.cpu=", "-test.bench=", "-test.fuzz=", "-test.testlogfile=",
		"-test.coverprofile=", "-test.cpuprofile=", "-test.memprofile=", "-test.blockprofile=", "-test.mutexprofile=",
		"-test.trace=",
	}
	args := slices.Clone(os.Args[1:])
	end := max(len(args)-flag.NArg(), 0)
	if end > 0 && args[end-1] == "--" {
		end--
	}
	return slices.Insert(args, end, own...)
}

func startWorker(binary string, args []string, session string) (*worker, error) {
	ctx, kill := context.WithCancelCause(context.Background())
	w := &worker{reports: make(chan *runReport, 1), kill: kill}
	w.decoder = gob.NewDecoder(&w.payload)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = startDir, w, &w.stderr, hangTimeout
	cmd.Env = slices.Concat([]string{"GOGC=400"}, startEnv, []string{"GOMAXPROCS=1", workerVariable + "=" + session})
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		kill(nil)
		return nil, err
	}
	w.orders = gob.NewEncoder(input)
	go w.supervise(ctx, cmd)
	return w, nil
}

// supervise waits for the end of the process, and kills it if its heartbeats stop.
func (w *worker) supervise(ctx context.Context, cmd *exec.Cmd) {
	defer close(w.reports)
	defer w.kill(nil)
	ended := make(chan error)
	go func() { ended <- cmd.Wait() }()
	ticker := time.NewTicker(beatInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-ended:
			w.err = cmp.Or(context.Cause(ctx), err)
			return
		case <-ticker.C:
			if w.silence.Add(1) > silentBeats {
				w.kill(errSilent)
			}
		}
	}
}

// Write receives the worker's standard output, and separates the messages from what the test prints.
func (w *worker) Write(data []byte) (int, error) {
	w.silence.Store(0)
	for part := range bytes.Lines(data) {
		w.line = append(w.line, part...)
		if !bytes.HasSuffix(part, []byte("\n")) {
			break
		}
		printed, message, _ := bytes.Cut(w.line, []byte(messageMark))
		_, _ = w.stdout.Write(printed)
		if err := w.receive(bytes.TrimSpace(message)); err != nil {
			w.kill(fmt.Errorf("its report is unreadable: %w", err))
		}
		w.line = w.line[:0]
	}
	return len(data), nil
}

// receive passes a report on. A heartbeat is empty.
func (w *worker) receive(message []byte) error {
	payload, err := base64.StdEncoding.AppendDecode(nil, message)
	if err != nil || len(payload) == 0 {
		return err
	}
	w.payload.Write(payload)
	report := new(runReport)
	if err := w.decoder.Decode(report); err != nil {
		return err
	}
	w.reports <- report
	return nil
}

// send sends an order. That fails only if the worker has ended, which reports shows.
func (w *worker) send(o order) { _ = w.orders.Encode(o) }

// describeEnd says how the worker has ended, and what it has printed.
func (w *worker) describeEnd() string {
	how := "exit status 0"
	if w.err != nil {
		how = w.err.Error()
	}
	return fmt.Sprintf("%s\n%s%s%s", how, w.stdout, w.line, w.stderr)
}

// dismissWorkers stops the workers, and returns the first that has failed, or nil.
func (s *session) dismissWorkers() (failed *worker) {
	for _, w := range s.pool {
		w.send(order{})
	}
	for _, w := range s.pool {
		<-w.reports
		if w.err != nil && failed == nil {
			failed = w
		}
	}
	s.pool = nil
	return failed
}

// concludeWorkers stops the workers after the last run. They run the rest of the test, which may check variables that
// their runs have set. Their failures count unless a run has failed.
func (s *session) concludeWorkers(failed *Result) {
	s.t.Helper()
	if w := s.dismissWorkers(); w != nil && failed == nil {
		s.out.Errorf("-sim.workers: the test has failed in a worker, whose variables show only its own runs; if the "+
			"test collects results across runs, omit the flag: %s", w.describeEnd())
	}
}

// maxOutput is how many bytes of each stream of a worker are kept at least.
const maxOutput = 1 << 20

// outputTail keeps the end of a stream.
type outputTail []byte

func (t *outputTail) Write(data []byte) (int, error) {
	if len(*t) > 2*maxOutput {
		*t = slices.Delete(*t, 0, len(*t)-maxOutput)
	}
	*t = append(*t, data...)
	return len(data), nil
}
