package proptest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// script is a cluster setup and a list of calls that are made sequentially.
type script struct {
	setup setup
	steps []step
}

// hasFaults reports whether the script injects faults or outages. Region changes between calls do not count.
func (s *script) hasFaults() bool {
	return s.setup.faults != 0 || slices.ContainsFunc(s.steps, func(s step) bool { return s.isOutage() })
}

// setup is the cluster of a script, and the limits of its clients.
type setup struct {
	seed uint64
	fast bool
	// raw is set if the cluster stores raw keys instead of transactional keys.
	raw bool
	// tikv85 is set if the stores behave like TiKV 8.5.
	tikv85 bool
	// inKeyspace is set if the clients use a keyspace.
	inKeyspace bool
	faults     sim.FaultSet
	splits     []string
	// page, batch and workers are client knobs. 0 selects the default.
	page, batch, workers int
}

// step is one call: a line of a script.
type step struct {
	// who is the target of the call:
	//   - a transaction, which begins with its first call, and is pessimistic if its name begins with p;
	//   - a snapshot at the current timestamp (now), an earlier timestamp (old) or the maximum timestamp (newest);
	//   - the client itself (all);
	//   - a view of raw keys (plain, atomic);
	//   - the cluster.
	who, verb string
	// args are keys and values.
	args []string
	// flags are options without a value.
	flags []string
	// narrow are options that narrow the range of a scan.
	narrow []bound
	// limit is the limit of a scan. at selects a savepoint, an earlier timestamp (0 is the latest), a peer, a store or a
	// client.
	limit, at int
	// within is the call's timeout, and cancel is the time after which its context is cancelled; 0 means unset. For a
	// cluster step, within is the step's duration.
	within, cancel time.Duration
	// wait is the lock wait timeout. ttl is the TTL of a raw key.
	wait, ttl time.Duration
}

// bound is the scan option from, after or before. A script line has its key in hex.
type bound struct{ name, key string }

// flagNames are all flags that a line can have.
var flagNames = []string{
	"reverse", "keys-only", "iterator", "prefix", "lock-family", "causal", "two-phase", "no-wait", "values", "existence",
	"delete-each", "copy-each", "split-each", "merge-each", "transfer-each", "committed", "checked", "cached", "dated",
	"start-at", "commit-after", "allow-commit", "refuse-commit", "if-exists", "unchanged", "fresh", "own", "unset",
	"leased", "renewed", "limited", "block-readers",
}

func (s *step) has(flag string) bool {
	return slices.Contains(s.flags, flag)
}

// String returns the step as a line.
func (s step) String() string {
	words := []string{s.who, s.verb}
	for _, a := range s.args {
		words = append(words, quoted(a))
	}
	words = append(words, s.flags...)
	for _, b := range s.narrow {
		words = append(words, fmt.Sprintf("%s=%x", b.name, b.key))
	}
	for _, o := range []struct {
		name string
		n    int
	}{{"limit", s.limit}, {"at", s.at}} {
		if o.n > 0 {
			words = append(words, fmt.Sprintf("%s=%d", o.name, o.n))
		}
	}
	for _, o := range []struct {
		name string
		d    time.Duration
	}{{"within", s.within}, {"cancel", s.cancel}, {"wait", s.wait}, {"life", s.ttl}} {
		if o.d > 0 {
			words = append(words, fmt.Sprintf("%s=%s", o.name, o.d))
		}
	}
	return strings.Join(words, " ")
}

// GoString lets rapid print the step as a line.
func (s step) GoString() string { return s.String() }

// quoted formats a key for a script. It quotes the key unless it is a word of letters and digits.
func quoted(key string) string {
	plain := key != ""
	for _, c := range []byte(key) {
		plain = plain && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9')
	}
	if plain && !slices.Contains(flagNames, key) {
		return key
	}
	return strconv.Quote(key)
}

// String returns the setup as a line.
func (s setup) String() string {
	words := []string{"setup", fmt.Sprintf("seed=%d", s.seed)}
	if s.fast {
		words = append(words, "fast")
	}
	if s.tikv85 {
		words = append(words, "tikv=8.5")
	}
	if s.inKeyspace {
		words = append(words, "keyspace")
	}
	if s.raw {
		words = append(words, "raw")
	}
	for _, o := range []struct {
		name string
		n    int
	}{{"page", s.page}, {"batch", s.batch}, {"workers", s.workers}} {
		if o.n > 0 {
			words = append(words, fmt.Sprintf("%s=%d", o.name, o.n))
		}
	}
	var faults []string
	for f := range sim.Fault(sim.NumFaults) {
		if s.faults.Has(f) {
			faults = append(faults, f.String())
		}
	}
	if len(faults) > 0 {
		words = append(words, "faults="+strings.Join(faults, ","))
	}
	for _, k := range s.splits {
		words = append(words, quoted(k))
	}
	return strings.Join(words, " ")
}

// String returns the script in the format that parseScript reads.
func (s *script) String() string {
	lines := []string{s.setup.String()}
	for _, st := range s.steps {
		lines = append(lines, st.String())
	}
	return strings.Join(lines, "\n")
}
