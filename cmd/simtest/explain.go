package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// bubbleCrashes has the ends of the messages with which Go ends a test that uses an object of one run in another.
var bubbleCrashes = [...]string{" from outside bubble", " outside synctest bubble", " from multiple synctest bubbles"}

const bubbleExplanation = `simtest: Go has ended a test because a channel, a timer or a WaitGroup was used outside the
run ("synctest bubble") that it belongs to. Usually a global variable has kept it from an earlier run, as
OpenTelemetry's global tracer, klog and a global http2.Transport do. The first stack trace after "fatal error" shows
the code that has used it. Create that object anew in each run, or see "Preparing your service" in
go doc github.com/tikvx/tikvx/adapters/sim/simtest.World.Host`

// executeAndExplain is like execute, with the given streams. If the command fails after one of the bubbleCrashes, it
// adds an explanation to stderr.
func executeAndExplain(cmd *exec.Cmd, stdout, stderr *os.File) (int, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	cmd.Stdout, cmd.Stderr = w, stderr
	if isSameFile(stdout, stderr) {
		cmd.Stderr = w // so that the lines of both streams stay in their order
	}
	var crash crashDetector
	finish := relay(io.MultiWriter(stdout, &crash), r)
	status, err := execute(cmd)
	w.Close()
	finish()
	if status != 0 && crash.seen {
		fmt.Fprintln(stderr, bubbleExplanation)
	}
	return status, err
}

func isSameFile(a, b *os.File) bool {
	infoA, errA := a.Stat()
	infoB, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// maxPipeSize is the most that a pipe holds by default, which is on Linux with pages of 64 KiB.
const maxPipeSize = 1 << 20

// relay copies from a pipe in the background, and then closes it. finish waits for the data that is already in the
// pipe. It does not wait for the pipe's end, since a process that a test has left behind may keep the pipe open.
func relay(to io.Writer, pipe *os.File) (finish func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer pipe.Close()
		if _, err := io.Copy(to, pipe); errors.Is(err, os.ErrDeadlineExceeded) {
			rest := make([]byte, maxPipeSize)
			_ = pipe.SetReadDeadline(time.Now().Add(time.Second))
			n, _ := pipe.Read(rest)
			_, _ = to.Write(rest[:n])
		}
	}()
	return func() {
		_ = pipe.SetReadDeadline(time.Now()) // without deadlines, as on Windows, the copy goes on to the end
		<-done
	}
}

// crashDetector looks for the bubbleCrashes in a stream.
type crashDetector struct {
	// tail is the end of the stream so far, in which a message may have begun.
	tail []byte
	seen bool
}

func (d *crashDetector) Write(p []byte) (int, error) {
	d.tail = append(d.tail, p...)
	longest := 0
	for _, message := range bubbleCrashes {
		d.seen = d.seen || bytes.Contains(d.tail, []byte(message))
		longest = max(longest, len(message))
	}
	d.tail = d.tail[max(0, len(d.tail)-longest):]
	return len(p), nil
}
