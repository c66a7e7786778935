package main

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

func gcStatusCommand(t *target) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "status", Short: "Print how far garbage is collected, and what holds that back", Args: words(0),
		Long: "Print how far garbage is collected, and the barriers that protect old versions: the time from which each\n" +
			"keeps everything, and when it expires. Nothing is collected beyond the oldest one.",
		Example: "  tikvx gc status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.run(cmd, job{real: true, do: func(ctx context.Context, db *tikvx.Client) error {
				s, err := readGCStatus(ctx, db)
				if err != nil {
					return err
				}
				if asJSON {
					return s.printJSON(t.out)
				}
				return s.print(t.out)
			}})
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object")
	return cmd
}

// gcStatus is how far garbage was collected at a moment of PD's clock.
type gcStatus struct {
	now   tikvx.Timestamp
	state tikvx.GCState
}

func readGCStatus(ctx context.Context, db *tikvx.Client) (s gcStatus, err error) {
	if s.now, err = db.Timestamp(ctx); err == nil {
		s.state, err = db.Admin().GCState(ctx)
	}
	return s, err
}

// blocker returns the barrier that has stopped the collection, if one has: the txn safe point has come up to it.
func (s *gcStatus) blocker() (tikvx.Barrier, bool) {
	for _, b := range s.state.Barriers {
		if b.TTL > 0 && b.TS <= s.state.TxnSafePoint {
			return b, true
		}
	}
	return tikvx.Barrier{}, false
}

func (s *gcStatus) age(ts tikvx.Timestamp) time.Duration { return max(s.now.Time().Sub(ts.Time()), 0) }

// idle is the age of a safe point from which on no collector seems to run.
const idle = 24 * time.Hour

func (s *gcStatus) print(w io.Writer) error {
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, point := range []struct {
		name, unset string
		ts          tikvx.Timestamp
	}{
		{"snapshots can be read since", "the beginning", s.state.TxnSafePoint},
		{"garbage is collected until", "never", s.state.SafePoint},
	} {
		if point.ts == 0 {
			fmt.Fprintf(out, "%s\t%s\n", point.name, point.unset)
		} else {
			fmt.Fprintf(out, "%s\t%s\t%s ago\n", point.name, moment(point.ts), span(s.age(point.ts)))
		}
	}
	b, blocked := s.blocker()
	switch {
	case blocked:
		fmt.Fprintf(out, "held back by\t%s\tsince %s\n", escaped(b.Name), moment(b.TS))
	case s.state.TxnSafePoint == 0 || s.age(s.state.TxnSafePoint) >= idle:
		fmt.Fprintln(out, "held back by\tnothing\tdoes a collector run? see tikvx gc --help")
	default:
		fmt.Fprintln(out, "held back by\tnothing")
	}
	if err := out.Flush(); err != nil || len(s.state.Barriers) == 0 {
		return err
	}
	fmt.Fprintln(out)
	s.printBarriers(out)
	return out.Flush()
}

// printBarriers writes the rows of a table, none if there are no barriers.
func (s *gcStatus) printBarriers(out io.Writer) {
	for i, b := range s.state.Barriers {
		if i == 0 {
			fmt.Fprintln(out, "barrier\tkeeps everything since\tage\texpires in")
		}
		fmt.Fprintf(out, "%s\t%s\t%s\t%s\n", escaped(b.Name), moment(b.TS), span(s.age(b.TS)), remaining(b.TTL))
	}
}

// escaped is a name that other programs have chosen, as terminals may show it.
func escaped(name string) string { return string(appendPrintable(nil, []byte(name), "")) }

func remaining(ttl time.Duration) string {
	switch ttl {
	case 0:
		return "expired"
	case tikvx.Forever:
		return "never"
	}
	return span(ttl)
}

// instant is the JSON form of a timestamp.
type instant struct {
	TS   string `json:"ts"`
	Time string `json:"time,omitempty"`
	Age  int64  `json:"age_seconds,omitempty"`
}

func (s *gcStatus) instant(ts tikvx.Timestamp) instant {
	if ts == 0 {
		return instant{TS: "0"}
	}
	return instant{TS: fmt.Sprint(uint64(ts)), Time: moment(ts), Age: int64(s.age(ts) / time.Second)}
}

// barrierEntry is the JSON form of a barrier.
type barrierEntry struct {
	Name string `json:"name"`
	instant
	// TTL is left out for a barrier that never expires.
	TTL *int64 `json:"ttl_seconds,omitempty"`
}

func (s *gcStatus) barriers() []barrierEntry {
	entries := []barrierEntry{}
	for _, b := range s.state.Barriers {
		entry := barrierEntry{Name: b.Name, instant: s.instant(b.TS)}
		if b.TTL != tikvx.Forever {
			seconds := int64(b.TTL / time.Second)
			entry.TTL = &seconds
		}
		entries = append(entries, entry)
	}
	return entries
}

func (s *gcStatus) printBarriersJSON(w io.Writer) error {
	for _, entry := range s.barriers() {
		if err := printJSON(w, entry); err != nil {
			return err
		}
	}
	return nil
}

func (s *gcStatus) printJSON(w io.Writer) error {
	b, _ := s.blocker()
	return printJSON(w, struct {
		TxnSafePoint instant        `json:"txn_safe_point"`
		SafePoint    instant        `json:"gc_safe_point"`
		HeldBackBy   string         `json:"held_back_by,omitempty"`
		Barriers     []barrierEntry `json:"barriers"`
	}{s.instant(s.state.TxnSafePoint), s.instant(s.state.SafePoint), b.Name, s.barriers()})
}
