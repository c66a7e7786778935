// Package lone is a workload with a single caller, which reads one key repeatedly with a fixed timeout and reports each
// success. Nothing else uses the client, so only this caller's requests update its region cache and store health.
package lone

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"
)

// Key is the key to read. A "not found" response counts as a success.
var Key = []byte("lone")

// interval is the minimum time between the starts of two calls. It keeps the caller from occupying a core.
const interval = 5 * time.Millisecond

// Run calls get repeatedly until ctx is cancelled. It calls served after each successful call.
func Run(ctx context.Context, timeout time.Duration, get func(context.Context) error, served func(time.Time)) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, timeout)
		err := get(call)
		cancel()
		if err == nil {
			served(time.Now())
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// Write writes a time as one line of Unix nanoseconds.
func Write(w io.Writer, at time.Time) error {
	_, err := fmt.Fprintln(w, at.UnixNano())
	return err
}

// Read parses a line written by [Write].
func Read(line string) (time.Time, error) {
	n, err := strconv.ParseInt(line, 10, 64)
	return time.Unix(0, n), err
}
