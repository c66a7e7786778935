package proptest

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// rawChecker compares the results of calls on raw keys with the keys' possible states. A write that may have been
// applied can take effect at any later time.
type rawChecker struct {
	// faults is set if messages can be lost or delayed. A plain view then resends writes, and a duplicate can be applied
	// after later writes to the key.
	faults bool
	// errors is set if stores fail some commands with an error string, which the calls return.
	errors bool
	keys   map[rawName]*rawKey
}

// rawName identifies a raw key. family is set for the lock column family.
type rawName struct {
	family bool
	key    string
}

// checkRawResults returns one line for each call on raw keys that returned a wrong result.
func checkRawResults(s *script, p *player) []string {
	ck := &rawChecker{faults: s.faulty(), errors: s.setup.faults.Has(sim.FaultRawError), keys: map[rawName]*rawKey{}}
	for _, k := range keysOf(p) {
		ck.keys[rawName{false, k}], ck.keys[rawName{true, k}] = newRawKey(), newRawKey()
	}
	var wrong []string
	for i := range p.results {
		r := &p.results[i]
		if w := ck.checkCall(r); w != "" {
			wrong = append(wrong, fmt.Sprintf("call %d, %s: %s", i+1, r.step, w))
		}
	}
	return wrong
}

// checkCall checks a call. It returns a description of the violation, or "" if the result is correct.
func (ck *rawChecker) checkCall(r *result) string {
	s := &r.step
	if r.err != nil && !documented(r.err) {
		return fmt.Sprintf("an error that no call may return: %v", r.err)
	}
	if late := r.checkDeadline(); late != "" || s.who == "cluster" {
		return late
	}
	if s.verb == "scan" || s.verb == "delete-range" {
		switch misuse := errors.Is(r.err, app.ErrMisuse); {
		case s.invertedRange() != misuse:
			return fmt.Sprintf("%v; the range ends before it starts: %v", r.err, s.invertedRange())
		case misuse:
			return ""
		}
	}
	switch s.verb {
	case "get", "batch-get", "scan":
		return ck.checkRead(r)
	case "ttl":
		return ck.checkTTL(r)
	}
	if s.swaps() && r.err == nil {
		return ck.checkSwap(r)
	}
	return ck.checkWrite(r)
}

// checkError checks the error of a call.
func (ck *rawChecker) checkError(r *result) string {
	if ck.errors && errors.Is(r.err, app.ErrRejected) {
		return ""
	}
	return r.checkError()
}

// checkRead checks a read's result for each key that the read covered.
func (ck *rawChecker) checkRead(r *result) string {
	s := &r.step
	failed := r.err != nil && !errors.Is(r.err, app.ErrNotFound)
	if failed {
		if wrong := ck.checkError(r); wrong != "" || s.verb != "scan" {
			return wrong
		}
	}
	if s.limit > 0 && r.received > s.limit {
		return fmt.Sprintf("%d pairs were read for a limit of %d", r.received, s.limit)
	}
	for _, kv := range r.pairs {
		if kv.Value == nil && !s.has("keys-only") {
			return fmt.Sprintf("%q is there, and its value is nil", kv.Key)
		}
	}
	if !r.ordered() {
		return fmt.Sprintf("%s is too much, or in a wrong order", formatPairs(r.pairs))
	}
	answers := map[string]observation{}
	for _, kv := range r.pairs {
		blind := s.has("keys-only") && len(kv.Value) == 0
		answers[string(kv.Key)] = observation{value: string(kv.Value), found: true, keyOnly: blind}
	}
	whole := !failed && (s.limit == 0 || len(r.pairs) < s.limit)
	for name, k := range ck.keys {
		if name.family != s.has("lock-family") || !r.reached(name.key, whole) {
			continue
		}
		if a := answers[name.key]; !k.observe(a, secondOf(r.began), secondOf(r.ended)) {
			return fmt.Sprintf("%q is %s, not %s", name.key, a, k)
		}
	}
	return ""
}

// ordered reports whether a read returned only requested keys, in key order and within its limit.
func (r *result) ordered() bool {
	for i, kv := range r.pairs {
		if !r.reached(string(kv.Key), true) {
			return false
		}
		if i > 0 && bytes.Compare(r.pairs[i-1].Key, kv.Key) >= 0 != r.step.has("reverse") {
			return false
		}
	}
	return r.step.limit == 0 || len(r.pairs) <= r.step.limit
}

// reached reports whether a read covered k. An incomplete scan covers only the keys up to its last pair.
func (r *result) reached(k string, whole bool) bool {
	s := &r.step
	switch {
	case s.verb != "scan":
		return s.hasArg(k)
	case whole || !s.covers(k):
		return s.covers(k)
	case len(r.pairs) == 0:
		return false
	case s.has("reverse"):
		return k >= string(r.pairs[len(r.pairs)-1].Key)
	}
	return k <= string(r.pairs[len(r.pairs)-1].Key)
}

// key returns the model of a single-key step's key.
func (ck *rawChecker) key(s *step) *rawKey { return ck.keys[rawName{s.has("lock-family"), s.args[0]}] }

// checkTTL checks the remaining TTL that a call returned.
func (ck *rawChecker) checkTTL(r *result) string {
	absent := errors.Is(r.err, app.ErrNotFound)
	if r.err != nil && !absent {
		return ck.checkError(r)
	}
	k, began, ended := ck.key(&r.step), secondOf(r.began), secondOf(r.ended)
	k.advance(ended)
	if !k.filter(func(p *possibleState) bool {
		if absent || !p.found || r.ttl == 0 {
			return absent != p.found && (absent || p.max == never)
		}
		p.min, p.max = max(p.min, began+seconds(r.ttl)), min(p.max, ended+seconds(r.ttl))
		return p.min <= p.max
	}) {
		return fmt.Sprintf("%s (%v) for %s", r.ttl, r.err, k)
	}
	return ""
}
