package main

import (
	"bytes"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// rangeFlags say which keys an administrative command is about.
type rangeFlags struct {
	keys             keyFlags
	prefix, from, to string
	// all: the range may be that of all keys only if a flag says so.
	all, explicit bool
	// unconfined: without a keyspace stores execute the command in all of them, which a flag has to allow.
	unconfined, allKeyspaces bool
	// given reports whether a flag is on the command line.
	given func(name string) bool
}

func (r *rangeFlags) add(cmd *cobra.Command) {
	r.keys.addFormat(cmd)
	flags := cmd.Flags()
	r.given = flags.Changed
	flags.StringVar(&r.prefix, "prefix", "", "keys that begin with `KEY`")
	flags.StringVar(&r.from, "from", "", "first `KEY`")
	flags.StringVar(&r.to, "to", "", "end before `KEY`")
	if r.explicit {
		flags.BoolVar(&r.all, "all", false, "all keys of the keyspace, or of a cluster without keyspaces")
	}
	if r.unconfined {
		flags.BoolVar(&r.allKeyspaces, "all-keyspaces", false, "the range lies in the stores' own keys, across all keyspaces")
	}
}

// named reports whether a flag bounds the range.
func (r *rangeFlags) named() bool { return r.prefix != "" || r.from != "" || r.to != "" }

// parse returns the range that the flags describe.
func (r *rangeFlags) parse() (tikvx.KeyRange, error) {
	var none, bounds tikvx.KeyRange
	named := r.named()
	switch {
	case r.prefix != "" && (r.from != "" || r.to != ""):
		return none, usageError("--prefix and --from or --to exclude each other")
	case r.explicit && !named && !r.all:
		return none, usageError("no range is named: --prefix, --from and --to, or --all")
	case r.all && named:
		return none, usageError("--all and --prefix, --from or --to exclude each other")
	}
	prefix, err := r.bound("prefix", r.prefix)
	if err != nil {
		return none, err
	}
	if bounds.Start, err = r.bound("from", r.from); err != nil {
		return none, err
	}
	if bounds.End, err = r.bound("to", r.to); err != nil {
		return none, err
	}
	if len(prefix) > 0 {
		return tikvx.PrefixRange(prefix), nil
	}
	if len(bounds.End) > 0 && bytes.Compare(bounds.Start, bounds.End) > 0 {
		return none, usageError("--from and --to: end before start")
	}
	return bounds, nil
}

// bound returns the key that a flag gives.
func (r *rangeFlags) bound(flag, written string) ([]byte, error) {
	key, err := r.keys.parse("--"+flag, written)
	if err == nil && len(key) == 0 && r.explicit && r.given(flag) {
		// An unset variable of a shell must not widen what is destroyed, also not in "0x$KEY".
		return nil, usageError("--prefix, --from or --to is empty; leave the flag out for no bound")
	}
	return key, err
}
