package dumpmodel

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/app"
)

const (
	prefix = "data/"
	// The first contents have firstKeys of the keys.
	firstKeys, keys = 24, 29
	// countKey has the number of writes. It lies in the middle of the range.
	countKey = prefix + "12/count"
	// planKey lies outside the range. It has a [plan] while loads may write.
	planKey = "plan"
	// empty is the version before the first contents.
	empty = -1
)

var dataRange = app.PrefixRange([]byte(prefix))

// contents maps the keys of the range to labels. A stored value repeats its label, except for that of countKey.
type contents map[string]string

// changesOf returns what write n stores. An empty label deletes its key. Write 0 stores the first contents.
func changesOf(n int) contents {
	c := contents{countKey: strconv.Itoa(n)}
	put := func(i int) { c[fmt.Sprintf("%s%02d", prefix, i%keys)] = fmt.Sprintf("%02d-%04d;", i%keys, n) }
	if n == 0 {
		for i := range firstKeys {
			put(i)
		}
		return c
	}
	c[fmt.Sprintf("%s%02d", prefix, n*11%keys)] = ""
	put(n * 7)
	put(n*7 + keys/2)
	return c
}

// labelSize is the length of a label.
const labelSize = len("00-0000;")

// version returns the contents after write n.
func version(n int) contents {
	c := contents{}
	for i := range n + 1 {
		maps.Copy(c, changesOf(i))
	}
	maps.DeleteFunc(c, func(_, label string) bool { return label == "" })
	return c
}

// count returns the number of the last write that c has seen.
func (c contents) count() int {
	n, _ := strconv.Atoi(c[countKey]) // without a count, c differs from version 0
	return n
}

// checkOneOf returns an error unless each key of c is as in one of the given versions.
func (c contents) checkOneOf(versions ...int) error {
	all := maps.Clone(c)
	var allowed []contents
	for _, n := range versions {
		allowed = append(allowed, version(n))
		maps.Copy(all, allowed[len(allowed)-1])
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if !slices.ContainsFunc(allowed, func(a contents) bool { return a[key] == c[key] }) {
			return fmt.Errorf("%s has %q, which is in none of the versions %v", key, c[key], versions)
		}
	}
	return nil
}

// coding is the number of times that a value repeats its label.
type coding int

// store writes changes to a transaction.
func (c coding) store(tx *app.Txn, changes contents) (err error) {
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		switch label := changes[key]; {
		case label == "":
			err = tx.Delete([]byte(key))
		case key == countKey:
			err = tx.Put([]byte(key), []byte(label))
		default:
			err = tx.Put([]byte(key), bytes.Repeat([]byte(label), int(c)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// decode returns the contents of the pairs, without planKey.
func (c coding) decode(pairs map[string][]byte) contents {
	decoded := contents{}
	for key, value := range pairs {
		switch {
		case key == planKey:
		case key == countKey:
			decoded[key] = string(value)
		case len(value) == labelSize*int(c) && bytes.HasPrefix(value, value[labelSize:]):
			decoded[key] = string(value[:labelSize])
		default:
			decoded[key] = "a damaged value"
		}
	}
	return decoded
}

// rowsOf returns a dump without its first and its last line.
func rowsOf(dump string) string {
	lines := slices.Collect(strings.Lines(dump))
	return strings.Join(lines[1:len(lines)-1], "")
}

// parse returns the contents of a dump, which it reads without package dump.
func (c coding) parse(dump string) (contents, error) {
	pairs, last := map[string][]byte{}, ""
	for line := range strings.Lines(rowsOf(dump)) {
		var row struct{ Key, Value string }
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			return nil, err
		}
		if row.Key <= last || !strings.HasPrefix(row.Key, prefix) {
			return nil, fmt.Errorf("the dump has the key %q after %q", row.Key, last)
		}
		last = row.Key
		pairs[row.Key] = []byte(row.Value)
	}
	return c.decode(pairs), nil
}

// plan describes a load.
type plan struct {
	// From and To are the versions before and after it.
	From, To int
	Atomic   bool
}

// invariant checks committed data. Without a plan, the range has one version.
func (c coding) invariant(data map[string][]byte) error {
	got := c.decode(data)
	if data[planKey] == nil {
		return got.checkOneOf(got.count())
	}
	var p plan
	if err := json.Unmarshal(data[planKey], &p); err != nil {
		return err
	}
	if p.Atomic && got.checkOneOf(p.From) != nil && got.checkOneOf(p.To) != nil {
		return fmt.Errorf("a part of an atomic load is visible: %w", got.checkOneOf(p.To))
	}
	return got.checkOneOf(p.From, p.To)
}
