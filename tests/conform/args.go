package conform

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/datadriven"

	"github.com/tikvx/tikvx/ports"
)

// args reads the arguments of one command.
type args struct {
	list   []datadriven.CmdArg
	input  string
	prefix string
	// named, if set, resolves a timestamp's name, such as "t1".
	named func(string) (ports.Timestamp, error)
	// err is the error of the first invalid argument.
	err error
}

func (a *args) fail(format string, details ...any) {
	if a.err == nil {
		a.err = fmt.Errorf(format, details...)
	}
}

// text returns an argument's value, or "" if it is missing.
func (a *args) text(name string) string { return text(a.list, name) }

func (a *args) has(name string) bool {
	return slices.ContainsFunc(a.list, func(arg datadriven.CmdArg) bool { return arg.Key == name })
}

func (a *args) key(name string) []byte { return a.scriptKey(a.text(name)) }

// scriptKey returns the key with the script's prefix. "k~100" is padded to 100 bytes, including the prefix. "/k" is
// the key k without the prefix.
func (a *args) scriptKey(text string) []byte {
	if absolute, ok := strings.CutPrefix(text, "/"); ok {
		return a.padded(absolute)
	}
	return a.padded(a.prefix + text)
}

// padded returns a key or value. "v~300" is padded to 300 bytes, and \0 stands for a zero byte.
func (a *args) padded(text string) []byte {
	name, size, filled := strings.Cut(text, "~")
	k := []byte(strings.ReplaceAll(name, `\0`, "\x00"))
	if !filled {
		return k
	}
	n, err := strconv.Atoi(size)
	if err != nil || n < len(k) {
		a.fail("size of %q", text)
		return k
	}
	return append(k, bytes.Repeat([]byte("z"), n-len(k))...)
}

// keys returns the keys of a list argument, or nil if the argument is missing.
func (a *args) keys(name string) [][]byte {
	var keys [][]byte
	for _, arg := range a.list {
		if arg.Key == name {
			for _, v := range arg.Vals {
				keys = append(keys, a.scriptKey(v))
			}
		}
	}
	return keys
}

// keyRange returns the range given by from= and to=. Without to=, the range ends after the script's own keys. With the
// flag "infinite" the range is unbounded.
func (a *args) keyRange() ports.KeyRange {
	r := ports.KeyRange{Start: a.key("from"), End: a.key("to")}
	switch {
	case a.has("infinite"):
		r.End = nil
	case !a.has("to"):
		r.End = []byte(a.prefix + "\xff")
	}
	return r
}

func (a *args) number(name string, missing uint64) uint64 {
	if !a.has(name) {
		return missing
	}
	n, err := strconv.ParseUint(a.text(name), 10, 64)
	if err != nil {
		a.fail("%s: %v", name, err)
	}
	return n
}

// realTimeMillis is a physical time, in milliseconds, that scripts never use. Timestamps at or after it come from PD's
// clock and are formatted as "now".
const realTimeMillis = 1_600_000_000_000

// now is a timestamp that PD does not reach while the scripts run.
var now = ports.ComposeTimestamp(4*realTimeMillis, 0)

// ts parses a timestamp argument. "120" is the physical time 120 ms, "120+1" adds the logical part 1, and "max" is the
// maximum timestamp. A name such as "t1" is a timestamp from PD.
func (a *args) ts(name string) ports.Timestamp { return a.parseTS(a.text(name)) }

func (a *args) timestamps(name string) []ports.Timestamp {
	var list []ports.Timestamp
	for _, arg := range a.list {
		if arg.Key == name {
			for _, v := range arg.Vals {
				list = append(list, a.parseTS(v))
			}
		}
	}
	return list
}

func (a *args) parseTS(text string) ports.Timestamp {
	switch text {
	case "":
		return 0
	case "max":
		return ports.MaxTimestamp
	case "now":
		return now
	}
	if text[0] == 't' && a.named != nil {
		ts, err := a.named(text)
		if err != nil {
			a.fail("timestamp %s: %v", text, err)
		}
		return ts
	}
	physical, logical, _ := strings.Cut(text, "+")
	ms, err := strconv.ParseInt(physical, 10, 64)
	if err != nil {
		a.fail("timestamp %q: %v", text, err)
	}
	var n int64
	if logical != "" {
		if n, err = strconv.ParseInt(logical, 10, 64); err != nil {
			a.fail("timestamp %q: %v", text, err)
		}
	}
	return ports.ComposeTimestamp(ms, n)
}

func formatTS(ts ports.Timestamp) string {
	switch {
	case ts == 0:
		return "0"
	case ts == ports.MaxTimestamp:
		return "max"
	case ts.Physical() >= realTimeMillis:
		return "now"
	case ts.Logical() == 0:
		return strconv.FormatInt(ts.Physical(), 10)
	}
	return fmt.Sprintf("%d+%d", ts.Physical(), ts.Logical())
}

// lines returns the fields of each non-empty input line, such as "put a 1".
func (a *args) lines() [][]string {
	var out [][]string
	for line := range strings.Lines(a.input) {
		if fields := strings.Fields(line); len(fields) > 0 {
			out = append(out, fields)
		}
	}
	return out
}

// pairs parses the input as key-value pairs: "a 1" or, with a TTL in seconds, "a 1 ttl 30".
func (a *args) pairs() []ports.KV {
	var out []ports.KV
	for _, f := range a.lines() {
		kv := ports.KV{Key: a.scriptKey(f[0])}
		if len(f) > 1 {
			kv.Value = []byte(f[1])
		}
		if len(f) == 4 {
			ttl, err := strconv.ParseUint(f[3], 10, 64)
			if err != nil {
				a.fail("ttl: %v", err)
			}
			kv.TTL = ttl
		}
		out = append(out, kv)
	}
	return out
}
