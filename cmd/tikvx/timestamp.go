package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// parseTimestamp parses an RFC 3339 time or a PD timestamp. It rejects timestamps from before 1999, because a Unix time
// in seconds or milliseconds would be read as a timestamp of January 1970. A simulated test starts in the year 2000.
func parseTimestamp(name, input string) (tikvx.Timestamp, error) {
	if n, err := strconv.ParseUint(input, 10, 64); err == nil {
		ts := tikvx.Timestamp(n)
		if ts.Time().Year() < 1999 {
			return 0, usageError(fmt.Sprintf("%s: %d is too small for a PD timestamp (it would mean %s); "+
				"write a time such as 2026-05-04T12:00:00Z",
				name, n, formatTime(ts)))
		}
		return ts, nil
	}
	at, err := time.Parse(time.RFC3339, strings.Replace(input, " ", "T", 1)) // RFC 3339 allows a space too
	if err != nil {
		return 0, usageError(name + ": not a valid time; give a date and time (2026-05-04T12:00:00Z), " +
			"how long ago (5m, 7d), or a PD timestamp")
	}
	return tikvx.TimestampAt(at), nil
}

// pastTimeHelp describes the forms of a [pastTime] in the help of a flag.
const pastTimeHelp = "`TIME`: a date and time (2026-05-04T12:00:00Z),\nhow long ago (5m, 7d), or a PD timestamp"

// pastTime is a point in time on the command line: a timestamp, or an age.
type pastTime struct {
	// name identifies the flag or argument in errors.
	name string
	ts   tikvx.Timestamp
	// age applies if relative is set.
	age      time.Duration
	relative bool
}

// parsePastTime parses an age such as 5m, or one of the forms of [parseTimestamp].
func parsePastTime(name, input string) (pastTime, error) {
	age, err := parseDuration(input)
	switch {
	case err != nil || strings.Trim(input, "+-") == "0": // a number without a unit is a timestamp
		ts, err := parseTimestamp(name, input)
		return pastTime{name: name, ts: ts}, err
	case age < 0:
		return pastTime{}, usageError(name + ": leave out the minus sign; 5m means five minutes ago")
	}
	return pastTime{name: name, age: age, relative: true}, nil
}

// resolve returns the timestamp. An age counts back from PD's current timestamp, since the local clock may differ.
func (p pastTime) resolve(ctx context.Context, db *tikvx.Client) (tikvx.Timestamp, error) {
	if !p.relative {
		return p.ts, nil
	}
	now, err := db.Timestamp(ctx)
	if err != nil || p.age == 0 {
		return now, err
	}
	at := now.Time().Add(-p.age)
	if at.UnixMilli() <= 0 {
		return 0, usageError(p.name + ": the duration is too long: it reaches back before 1970")
	}
	return tikvx.TimestampAt(at), nil
}

// readAtFlag is the flag --at of the commands that read.
type readAtFlag struct {
	input string
	time  pastTime
}

func (p *readAtFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.input, "at", "", "read the data as of "+pastTimeHelp)
}

func (p *readAtFlag) parse(cmd *cobra.Command, raw bool) (err error) {
	switch {
	case !cmd.Flags().Changed("at"):
		return nil
	case raw:
		return usageError("--at and --raw cannot be used together: raw keys have no old versions")
	}
	p.time, err = parsePastTime("--at", p.input)
	return err
}

// snapshot returns the snapshot at --at, or at the current timestamp if the flag is not set.
func (p *readAtFlag) snapshot(ctx context.Context, db *tikvx.Client) (*tikvx.Snapshot, error) {
	if p.input == "" {
		return db.Snapshot(ctx)
	}
	ts, err := p.time.resolve(ctx, db)
	if err != nil {
		return nil, err
	}
	return db.SnapshotAt(ts), nil
}
