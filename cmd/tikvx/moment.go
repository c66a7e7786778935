package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// parseMoment reads a time or a timestamp of PD. Seconds and milliseconds since 1970, as other programs print them, are
// timestamps of January 1970: numbers from before the first TiKV are refused.
func parseMoment(name, written string) (tikvx.Timestamp, error) {
	if n, err := strconv.ParseUint(written, 10, 64); err == nil {
		ts := tikvx.Timestamp(n)
		if ts.Time().Year() < 2015 {
			return 0, usageError(fmt.Sprintf("%s: the timestamp %d is %s; write a time as 2026-05-04T12:00:00Z",
				name, n, moment(ts)))
		}
		return ts, nil
	}
	at, err := time.Parse(time.RFC3339, written)
	if err != nil {
		return 0, usageError(name + ": neither a timestamp nor a time as 2026-05-04T12:00:00Z")
	}
	return tikvx.TimestampAt(at), nil
}

// pastFlag is the flag --at of commands that read.
type pastFlag struct {
	written string
	ts      tikvx.Timestamp
}

func (p *pastFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.written, "at", "", "read the data of a `TIME` as 2026-05-04T12:00:00Z, or of a timestamp")
}

func (p *pastFlag) parse(cmd *cobra.Command, raw bool) (err error) {
	switch {
	case !cmd.Flags().Changed("at"):
		return nil
	case raw:
		return usageError("--at and --raw exclude each other: raw keys have no old versions")
	}
	p.ts, err = parseMoment("--at", p.written)
	return err
}

// snapshot returns what is read from.
func (p *pastFlag) snapshot(ctx context.Context, db *tikvx.Client) (*tikvx.Snapshot, error) {
	if p.written == "" {
		return db.Snapshot(ctx)
	}
	return db.SnapshotAt(p.ts), nil
}
