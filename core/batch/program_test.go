package batch_test

import (
	"fmt"
	"math/bits"
	"strings"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/ports"
)

// data has the values of the keys a, b and c. An absent key has the empty value.
type data [3]string

// keySet has a bit for each key of data.
type keySet uint8

func keyOf(k int) []byte { return []byte{'a' + byte(k)} }

// first returns the first key of a set that is not empty.
func (s keySet) first() []byte { return keyOf(bits.TrailingZeros8(uint8(s))) }

func indexOf(key []byte) int { return int(key[0] - 'a') }

// pairs returns the stored pairs of a range.
func (d data) pairs(rng ports.KeyRange) (pairs []ports.KV) {
	for k, value := range d {
		if value != "" && rng.Contains(keyOf(k)) {
			pairs = append(pairs, ports.KV{Key: keyOf(k), Value: []byte(value)})
		}
	}
	return pairs
}

// program is a call's function, as a list of words. A word is a verb, and for most verbs a key:
//
//	ga  get a      sa  scan from a on    ?  fail if the last read has found a value
//	pa  put a      ia  insert a          .  succeed if the last read has found a value
//	da  delete a   la  lock a            ,  succeed if it has found none
//	t   get a timestamp                  x  panic if the last read has found a value
//	oa  get a through the client         u  need a transaction of its own
type program string

// result is what a function's caller learns. Its log has all reads.
type result struct {
	log              string
	failed, panicked bool
}

// transaction is what a program runs in.
type transaction interface {
	get(k int) string
	// getOutside reads a key through the client. A program may do so once, before it writes that key.
	getOutside(k int) string
	scan(from int) string
	// write performs one of the verbs p, i, d and l. It returns false if it inserts a key that the program has put.
	write(verb byte, k int, value string) bool
	// hasDuplicate reports whether an inserted key is known to exist.
	hasDuplicate() bool
}

// run runs the program of the named call. Each value that it writes contains the name and all earlier reads.
func (p program) run(name string, tx transaction) (r result) {
	last := ""
	for word := range strings.FieldsSeq(string(p)) {
		verb, k := word[0], int(word[len(word)-1]-'a')
		if verb == '.' && last != "" || verb == ',' && last == "" {
			break
		}
		switch verb {
		case 'g':
			last = tx.get(k)
			r.log += "(" + last + ")"
		case 'o':
			last = tx.getOutside(k)
			r.log += "(" + last + ")"
		case 's':
			last = tx.scan(k)
			r.log += "(" + last + ")"
		case 'p', 'i', 'd', 'l':
			r.failed = !tx.write(verb, k, name+r.log)
		case '?':
			r.failed = last != ""
		case 'x':
			r.failed, r.panicked = last != "", last != ""
		}
		if r.failed {
			return r
		}
	}
	if tx.hasDuplicate() {
		return result{log: r.log + " duplicate", failed: true}
	}
	return r
}

func (p program) has(verb string) bool { return strings.Contains(string(p), verb) }

// sharedRun is a transaction in a round. It uses the package as the client does.
type sharedRun struct {
	// outside is what a read through the client finds.
	snapshot, outside data
	earlier           batch.Earlier
	writes, locks     buffer.Buffer
	reads             serial.ReadSet
}

func (r *sharedRun) get(k int) string {
	if value, state := r.writes.Get(keyOf(k)); state != buffer.Absent {
		return string(value)
	}
	value, state := r.earlier.Get(keyOf(k))
	if state == buffer.Absent {
		value = []byte(r.snapshot[k])
	}
	seen := serial.Existence(false)
	if len(value) > 0 {
		seen = serial.Value(value)
	}
	r.reads.Key(keyOf(k), 1, seen)
	return string(value)
}

func (r *sharedRun) getOutside(k int) string { return r.outside[k] }

func (r *sharedRun) scan(from int) (found string) {
	rng, merged := ports.KeyRange{Start: keyOf(from)}, r.snapshot
	own := r.earlier.Under(r.writes.View(), rng)
	for at := own.Ascend(rng); at.Valid(); at.Next() {
		merged[indexOf(at.Key())] = string(at.Value())
	}
	id := r.reads.Scan(rng, false, false, own)
	for _, kv := range merged.pairs(rng) {
		r.reads.Pair(id, kv.Key, kv.Value)
		found += fmt.Sprintf("%s=%s;", kv.Key, kv.Value)
	}
	r.reads.End(id)
	return found
}

func (r *sharedRun) write(verb byte, k int, value string) bool {
	switch verb {
	case 'i':
		return r.writes.Insert(keyOf(k), []byte(value)) == buffer.Accepted
	case 'p':
		r.writes.Put(keyOf(k), []byte(value))
	case 'd':
		r.writes.Delete(keyOf(k))
	case 'l':
		r.locks.Delete(keyOf(k))
	}
	return true
}

// hasDuplicate leaves that to summary.
func (r *sharedRun) hasDuplicate() bool { return false }

// summary describes the run of a program to the package, and fails its result for a duplicate. Only a run without
// earlier writes knows the stored keys, so the commit must find the others.
func (r *sharedRun) summary(p program, got *result) *batch.Run {
	run := &batch.Run{
		Writes: r.writes.View(), Locks: r.locks.View(), Failed: got.failed,
		NeedsOwnTxn: p.has("u"), HasTimestamp: p.has("t"), ClientHasRead: p.has("o"),
	}
	run.SetReads(&r.reads)
	isStored := func(key []byte) bool { return r.earlier.IsEmpty() && r.snapshot[indexOf(key)] != "" }
	if !got.failed && r.earlier.CheckInserts(run, 1, isStored) != nil {
		*got = result{log: got.log + " duplicate", failed: true}
	}
	return run
}
