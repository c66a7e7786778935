package main

import (
	"io"
	"os"
	"os/exec"
	"time"
)

// noticesVariable names the file to which package simtest appends what the user should see at once. With a list of
// packages, go test holds a test binary's own output back until it ends.
const noticesVariable = "SIMTEST_NOTICES"

// relayNotices gives a command a file for notices, and copies these each second. finish copies the rest, and removes
// the file. Without a temporary file, the notices go to the tests' own output.
func relayNotices(cmd *exec.Cmd, to io.Writer) (finish func()) {
	file, err := os.CreateTemp("", "simtest-notices-*")
	if err != nil {
		return func() {}
	}
	cmd.Env = append(cmd.Environ(), noticesVariable+"="+file.Name())
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for ended := false; !ended; {
			select {
			case <-stop:
				ended = true
			case <-time.After(time.Second):
			}
			_, _ = io.Copy(to, file) // a failed write to standard error cannot be reported
		}
	}()
	return func() {
		close(stop)
		<-done
		_ = file.Close() // it was only read
		_ = os.Remove(file.Name())
	}
}
