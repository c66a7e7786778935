package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// parseTimestamp parses an RFC 3339 time or a PD timestamp. It rejects timestamps from before 2015, when TiKV did not
// exist, because a Unix time in seconds or milliseconds would be read as a timestamp of January 1970.
func parseTimestamp(name, input string) (tikvx.Timestamp, error) {
	if n, err := strconv.ParseUint(input, 10, 64); err == nil {
		ts := tikvx.Timestamp(n)
		if ts.Time().Year() < 2015 {
			return 0, usageError(fmt.Sprintf("%s: the timestamp %d is %s; write a time as 2026-05-04T12:00:00Z",
				name, n, formatTime(ts)))
		}
		return ts, nil
	}
	at, err := time.Parse(time.RFC3339, input)
	if err != nil {
		return 0, usageError(name + ": neither a timestamp nor a time as 2026-05-04T12:00:00Z")
	}
	return tikvx.TimestampAt(at), nil
}

// readAtFlag is the flag --at of the commands that read.
type readAtFlag struct {
	input string
	ts    tikvx.Timestamp
}

func (p *readAtFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.input, "at", "", "read the data of a `TIME` as 2026-05-04T12:00:00Z, or of a timestamp")
}

func (p *readAtFlag) parse(cmd *cobra.Command, raw bool) (err error) {
	switch {
	case !cmd.Flags().Changed("at"):
		return nil
	case raw:
		return usageError("--at and --raw exclude each other: raw keys have no old versions")
	}
	p.ts, err = parseTimestamp("--at", p.input)
	return err
}

// snapshot returns the snapshot at --at, or at the current timestamp if the flag is not set.
func (p *readAtFlag) snapshot(ctx context.Context, db *tikvx.Client) (*tikvx.Snapshot, error) {
	if p.input == "" {
		return db.Snapshot(ctx)
	}
	return db.SnapshotAt(p.ts), nil
}
