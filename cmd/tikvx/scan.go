package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/core/key"
)

// scanner is a scan as a command line describes it.
type scanner struct {
	keys              keyFlags
	out               printer
	at                pastFlag
	reverse, keysOnly bool
	all               bool
	limit, sample     int
	// The keys of the flags as they are written.
	prefix, from, to, after string
}

func scanCommand(t *target) *cobra.Command {
	var s scanner
	cmd := &cobra.Command{
		Use: "scan", Short: "Print the keys of a range with their values, a line each", Args: words(0),
		Long: "Print the keys of a range with their values: a line each, with a tab between them. Use --json or --hex\n" +
			"for data that may contain tabs and newlines.",
		Example: "  tikvx scan --prefix user/\n" +
			"  tikvx scan --prefix user/ --after user/100   # go on after a key\n" +
			"  tikvx scan --all --json -o keys.json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("limit") && s.all {
				return usageError("--limit and --all exclude each other")
			}
			return s.scan(cmd, t)
		},
	}
	s.keys.add(cmd)
	s.out.add(cmd)
	s.at.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&s.prefix, "prefix", "", "only keys that begin with `KEY`")
	flags.StringVar(&s.from, "from", "", "first `KEY`")
	flags.StringVar(&s.to, "to", "", "end before `KEY`")
	flags.StringVar(&s.after, "after", "", "go on after `KEY`, with --reverse before it")
	flags.IntVar(&s.limit, "limit", 100, "print at most `N` keys")
	flags.BoolVar(&s.all, "all", false, "print all keys; --timeout then limits each part of the answer, not the whole")
	flags.IntVar(&s.sample, "sample", 1, "print one of `N` keys, and the first one of each region; not for raw keys")
	s.addOrder(cmd)
	return cmd
}

func (s *scanner) addOrder(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&s.reverse, "reverse", false, "print the keys in descending order")
	cmd.Flags().BoolVar(&s.keysOnly, "keys-only", false, "print no values")
}

// order returns the options behind the flags of addOrder.
func (s *scanner) order() (opts []tikvx.ScanOption) {
	if s.reverse {
		opts = append(opts, tikvx.Reverse())
	}
	if s.keysOnly {
		opts = append(opts, tikvx.KeysOnly())
	}
	return opts
}

func (s *scanner) scan(cmd *cobra.Command, t *target) error {
	bounds, err := s.bounds()
	if err != nil {
		return err
	}
	if err := cmp.Or(s.out.check(), s.at.parse(cmd, s.keys.raw)); err != nil {
		return err
	}
	if s.limit <= 0 {
		return usageError("--limit must be positive; --all prints everything")
	}
	opts := append(s.order(), bounds)
	switch {
	case s.sample <= 0:
		return usageError("--sample must be positive")
	case s.sample > 1 && s.keys.raw:
		return usageError("--sample and --raw exclude each other")
	case s.sample > 1:
		opts = append(opts, tikvx.Sample(s.sample))
	}
	if s.all {
		s.limit = math.MaxInt
	} else {
		opts = append(opts, tikvx.Limit(min(s.limit, math.MaxInt-1)+1)) // one more shows whether there are more
	}
	return t.run(cmd, job{raw: s.keys.raw, long: s.all, do: func(ctx context.Context, db *tikvx.Client) error {
		pairs, err := scan(ctx, db, s.keys.raw, &s.at, opts)
		if err != nil {
			return err
		}
		return s.print(t, pairs)
	}})
}

// bounds returns the range that the flags describe.
func (s *scanner) bounds() (tikvx.ScanOption, error) {
	if s.prefix != "" && (s.from != "" || s.to != "") {
		return nil, usageError("--prefix and --from or --to exclude each other")
	}
	var prefix, from, to, after []byte
	for _, flag := range []struct {
		name, written string
		key           *[]byte
	}{{"--prefix", s.prefix, &prefix}, {"--from", s.from, &from}, {"--to", s.to, &to}, {"--after", s.after, &after}} {
		var err error
		if *flag.key, err = s.keys.parse(flag.name, flag.written); err != nil {
			return nil, err
		}
	}
	if len(prefix) > 0 {
		from, to = prefix, key.PrefixEnd(prefix)
	}
	if len(after) == 0 {
		return tikvx.Range(from, to), nil
	}
	if s.reverse {
		if len(to) == 0 || bytes.Compare(after, to) < 0 {
			to = after
		}
		from = first(from, to)
	} else {
		if bytes.Compare(after, from) >= 0 {
			from = key.Next(after)
		}
		if len(to) > 0 {
			from = first(from, to)
		}
	}
	return tikvx.Range(from, to), nil
}

// first returns the smaller key.
func first(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return a
	}
	return b
}

func scan(
	ctx context.Context, db *tikvx.Client, raw bool, at *pastFlag, opts []tikvx.ScanOption,
) (iter.Seq2[tikvx.KV, error], error) {
	if raw {
		return db.Raw().Scan(ctx, opts...), nil
	}
	snap, err := at.snapshot(ctx, db)
	if err != nil {
		return nil, err
	}
	return snap.Scan(ctx, opts...), nil
}

// print writes what a scan yields, and says how to go on where that is not everything.
func (s *scanner) print(t *target, pairs iter.Seq2[tikvx.KV, error]) error {
	p := s.printPairs(t, pairs, s.limit)
	switch {
	case p.written != nil:
	case p.failure != nil && p.last != nil:
		t.note("the scan ended early; to go on after the last key, add %s", s.goOn(p.last))
	case p.more:
		t.note("there are more keys; to go on, add %s; to print all, --all", s.goOn(p.last))
	}
	return p.err()
}

// printed is what became of a loop over pairs.
type printed struct {
	// last is the last key that was printed, nil if there was none. more: the limit has kept others away.
	last []byte
	more bool
	// failure is the error of the loop, written that of the output.
	failure, written error
}

func (p *printed) err() error {
	if p.written == nil {
		return p.failure
	}
	return errors.Join(p.failure, p.written)
}

func (s *scanner) printPairs(t *target, pairs iter.Seq2[tikvx.KV, error], limit int) (p printed) {
	n := 0
	for kv, err := range pairs {
		if p.more = err == nil && n == limit; p.more {
			break
		}
		if p.failure = err; err != nil {
			break
		}
		if n == 0 {
			p.written = s.out.open(t.out)
		}
		if p.written == nil {
			p.written = s.out.pair(kv.Key, kv.Value, s.keysOnly)
		}
		if p.written != nil {
			break
		}
		p.last = kv.Key
		n++
	}
	if n == 0 && p.failure == nil && p.written == nil {
		p.written = s.out.open(t.out) // a file is empty then
	}
	p.written = s.out.close(p.written) // what was read is worth showing
	return p
}

// goOn returns the flags with which a scan goes on after a key. Where the notation of the command line cannot express
// the key, it changes, and with it the other keys.
func (s *scanner) goOn(last []byte) string {
	format := notation(s.keys.format)
	if format != asBytes || bytes.Equal(appendPrintable(nil, last, `\`), last) {
		return "--after " + format.argument(last)
	}
	var b strings.Builder
	b.WriteString("--key-format escaped")
	for _, flag := range []struct{ name, written string }{{"prefix", s.prefix}, {"from", s.from}, {"to", s.to}} {
		if flag.written != "" {
			fmt.Fprintf(&b, " --%s %s", flag.name, asEscaped.argument([]byte(flag.written)))
		}
	}
	return b.String() + " --after " + asEscaped.argument(last)
}

// argument writes a key in a notation, for shells.
func (n notation) argument(k []byte) string {
	switch n {
	case asHex:
		return fmt.Sprintf("%x", k)
	case asEscaped:
		return inShell(string(appendPrintable(nil, k, "")))
	default:
		return inShell(string(k))
	}
}
