package main

import (
	"bytes"
	"context"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tableguard"
)

// queryFlags has the flags of the commands that read a range of records.
type queryFlags struct {
	readFlags
	from, after, to, through string
}

// queryHelp explains which records a query selects.
const queryHelp = `The VALUEs select the records whose ID, or whose key in INDEX, begins with them.
--from, --after, --to and --through bound the next field of that key. A bound on a time is compared
with each record's own time, even if the key has only its milliseconds. It can also be a date such
as 2030-12-31, which stands for that whole day in UTC.

` + tableHelp + "\n" + tableValuesHelp

func (f *queryFlags) add(cmd *cobra.Command) {
	f.readFlags.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "start at `VALUE` (inclusive)")
	flags.StringVar(&f.after, "after", "", "start after `VALUE` (exclusive)")
	flags.StringVar(&f.to, "to", "", "end before `VALUE` (exclusive)")
	flags.StringVar(&f.through, "through", "", "end at `VALUE` (inclusive)")
}

// queryBound is a flag that limits a field.
type queryBound struct {
	flag, value string
	// isAbove is set if the bound lies just above its value, and not just below it.
	isEnd, isAbove bool
}

// instant returns the time that the bound lies next to. For a date, that is the day's first or last nanosecond.
func (b queryBound) instant() (at time.Time, ok bool) {
	day, err := time.Parse(time.DateOnly, b.value)
	switch {
	case err != nil:
		err = at.UnmarshalText([]byte(strings.Replace(b.value, " ", "T", 1))) // RFC 3339 allows a space too
		return at, err == nil
	case b.isAbove:
		return day.AddDate(0, 0, 1).Add(-time.Nanosecond), true
	}
	return day, true
}

// timeBound is a bound on a time.
type timeBound struct {
	queryBound
	at time.Time
}

// excludes reports whether a time lies on the wrong side of the bound.
func (b timeBound) excludes(at time.Time) bool {
	liesAbove := at.After(b.at) || at.Equal(b.at) && !b.isAbove
	return liesAbove == b.isEnd
}

// selection has the records of a query.
type selection struct {
	key  tableKey
	keys tikvx.KeyRange
	// times has the bounds on field if that is a time. A key can stand for a whole millisecond, so the range includes the
	// keys of these bounds, and the records' own times decide.
	field tableformat.Field
	times []timeBound
}

// selection returns the records whose keys begin with values, within all bounds.
func (f *queryFlags) selection(cmd *cobra.Command, k tableKey, values []string) (*selection, error) {
	prefix, err := k.of(values)
	if err != nil {
		return nil, err
	}
	s := &selection{key: k, keys: tableguard.SpaceRange(prefix)}
	if len(values) < len(k.Fields) {
		s.field = k.Fields[len(values)]
	}
	for _, b := range []queryBound{
		{"from", f.from, false, false}, {"after", f.after, false, true},
		{"to", f.to, true, false}, {"through", f.through, true, true},
	} {
		if !cmd.Flags().Changed(b.flag) {
			continue
		}
		if err := s.narrow(values, b); err != nil {
			return nil, usageError("--" + b.flag + ": " + err.Error())
		}
	}
	if bytes.Compare(s.keys.Start, s.keys.End) > 0 {
		return nil, usageError("the bounds have their end before their start; --reverse changes the order")
	}
	return s, nil
}

// narrow adds a bound on the field that follows values.
func (s *selection) narrow(values []string, b queryBound) error {
	if base := s.field.Type.Innermost(); base == tableformat.Time || base == tableformat.Instant {
		at, ok := b.instant()
		if !ok {
			return usageError(s.field.Path() + " must be a time such as 2030-12-31T23:59:59Z, or a date such as 2030-12-31")
		}
		s.times = append(s.times, timeBound{b, at})
		b.value = at.Format(time.RFC3339Nano)
		b.isAbove = b.isEnd
	}
	key, err := s.key.of(append(slices.Clip(values), b.value))
	if err != nil {
		return err
	}
	if b.isAbove {
		key = tableguard.SpaceRange(key).End
	}
	if b.isEnd && bytes.Compare(key, s.keys.End) < 0 {
		s.keys.End = key
	} else if !b.isEnd && bytes.Compare(key, s.keys.Start) > 0 {
		s.keys.Start = key
	}
	return nil
}

// scan returns the selected records, in the order that q asks for. They can exceed its limit.
func (s *selection) scan(ctx context.Context, o *openTable, q table.Query) iter.Seq2[document, error] {
	q.Range = s.keys
	if len(s.times) == 0 {
		return o.docs.Scan(ctx, o.snapshot, q)
	}
	q.Limit = 0 // it would count the excluded records
	decoder := tableformat.NewDecoder(s.key.Definition)
	return func(yield func(document, error) bool) {
		for doc, err := range o.docs.Scan(ctx, o.snapshot, q) {
			if (err != nil || s.admits(decoder.Value(doc, s.field))) && !yield(doc, err) {
				return
			}
		}
	}
}

// admits reports whether a value of the field has a time within all bounds.
func (s *selection) admits(field reflect.Value) bool {
	for value := range s.field.Values(field) {
		at, _ := reflect.TypeAssert[time.Time](value)
		isExcluded := slices.ContainsFunc(s.times, func(b timeBound) bool { return b.excludes(at) })
		if !isExcluded && !(at.IsZero() && s.key.OmitZero) {
			return true
		}
	}
	return false
}
