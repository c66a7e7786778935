package load

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// maxTTL is the longest TTL of a raw value. maxDelay limits the time from the sending of a request to the arrival of
// the request or its duplicate.
const (
	maxTTL   = 3 * time.Second
	maxDelay = 10 * time.Second
	// ttlSlack is how long a value may outlive its TTL, since stores count whole seconds.
	ttlSlack = time.Second
)

// rawValues records every value written to a raw key, and checks reads against these writes. All values are unique.
type rawValues struct {
	world *sim.World
	known map[string]*rawValue
	// owned has the newest value of each single-writer key. It stays "" after a write with an unknown outcome, which may
	// arrive at any time.
	owned map[int]string
	// last has each key's newest write that was reported as applied.
	last map[int]*rawValue
	// certain lists unconditional violations. unlessRepeated lists violations that count only if no request can have been
	// duplicated.
	certain, unlessRepeated []string
}

// rawValue describes the write of one value.
type rawValue struct {
	key          int
	ttl          time.Duration
	began, ended ports.Instant
	outcome      app.Outcome
	// seen is set once a read has returned the value. seenBy is when the first such read ended.
	seen   bool
	seenBy ports.Instant
}

func (r *rawValues) report(format string, args ...any) {
	r.certain = append(r.certain, fmt.Sprintf(format, args...))
}

// begin records a value that is about to be written.
func (r *rawValues) begin(text string, v rawValue) { r.known[text] = &v }

// end records the outcome of a value's write.
func (r *rawValues) end(text string, outcome app.Outcome, at ports.Instant) {
	v := r.known[text]
	if v == nil {
		return // a deletion
	}
	v.ended, v.outcome = at, outcome
	if r.last == nil {
		r.last = map[int]*rawValue{}
	}
	if last := r.last[v.key]; outcome == app.Applied && (last == nil || last.began < v.began) {
		r.last[v.key] = v
	}
	if v.ttl > 0 {
		if r.owned == nil {
			r.owned = map[int]string{}
		}
		if last, written := r.owned[v.key]; outcome == app.Unknown || written && last == "" {
			r.owned[v.key] = ""
		} else if outcome == app.Applied {
			r.owned[v.key] = text
		}
	}
	if v.seen && outcome == app.NotApplied {
		r.report("%q was seen, and told not to be applied", text)
	}
}

// checkRead checks the value that a read returned. began is the start of the read.
func (r *rawValues) checkRead(key int, text string, began ports.Instant) {
	if text == "" {
		return
	}
	v := r.known[text]
	switch {
	case v == nil || v.key != key:
		r.report("key %d shows %q, which was never written to it", key, text)
		return
	case v.ended != 0 && v.outcome == app.NotApplied:
		r.report("key %d shows %q, which was told not to be applied", key, text)
	case v.ttl > 0 && v.ended != 0 && v.outcome == app.Applied && began > v.ended.Add(v.ttl+ttlSlack):
		if began > v.ended.Add(v.ttl+ttlSlack+maxDelay) {
			r.report("key %d shows %q, whose life of %v is over", key, text, v.ttl)
		} else {
			r.unlessRepeated = append(r.unlessRepeated,
				fmt.Sprintf("key %d shows %q, whose life of %v is over", key, text, v.ttl))
		}
	}
	if last := r.last[key]; last != nil && v.ended != 0 && v.outcome == app.Applied && last.ended < began &&
		last.began > v.ended.Add(maxDelay) {
		r.report("key %d shows %q, which was overwritten when no request with it could arrive any more", key, text)
	}
	if now := r.world.Now(); !v.seen {
		v.seen, v.seenBy = true, now
	}
}

// checkOwnRead checks a task's read of its own key with a TTL against the task's last write. The value must not expire
// before its TTL.
func (r *rawValues) checkOwnRead(key int, text string, at ports.Instant) {
	last := r.known[r.owned[key]]
	switch {
	case last == nil || text == r.owned[key]:
	case text != "":
		r.unlessRepeated = append(r.unlessRepeated, fmt.Sprintf("key %d shows %q instead of %q", key, text, r.owned[key]))
	case at < last.began.Add(last.ttl):
		r.unlessRepeated = append(r.unlessRepeated, fmt.Sprintf("key %d has lost %q before its time", key, r.owned[key]))
	}
}

// checkTTL checks the remaining TTL of a task's own key against the task's last write.
func (r *rawValues) checkTTL(key int, left time.Duration) {
	last := r.known[r.owned[key]]
	switch {
	case left <= 0 || left > maxTTL:
		r.report("key %d has %v left to live", key, left)
	case last != nil && left > last.ttl:
		r.unlessRepeated = append(r.unlessRepeated,
			fmt.Sprintf("key %d has %v left of the %v of %q", key, left, last.ttl, r.owned[key]))
	}
}

// repeated reports whether a raw write may have been applied twice, because it was sent or delivered twice.
func (r *rawValues) repeated() bool {
	if r.world == nil {
		return true
	}
	counts := r.world.Counts()
	for f := range sim.Fault(sim.NumFaults) {
		if counts[f] > 0 && !slices.Contains(nonRepeatingFaults, f) {
			return true
		}
	}
	return false
}

// nonRepeatingFaults are the faults that never cause a request to be sent or delivered twice.
var nonRepeatingFaults = []sim.Fault{
	sim.FaultDial, sim.FaultBusy, sim.FaultSplit, sim.FaultOracleGap, sim.FaultOracleSlow, sim.FaultStalePD,
	sim.FaultGapPD, sim.FaultSilentPD, sim.FaultRestartPD,
}

func (r *rawValues) violations() []string {
	if r.repeated() {
		return r.certain
	}
	return slices.Concat(r.certain, r.unlessRepeated)
}

// definite returns the calls on keys without a TTL, prepared for the linearizability check. It drops an unknown write
// whose value was never read. An unknown write whose value was read ends with that read. It drops all calls on a key
// with an unknown deletion, which may have been applied at any time.
func (r *rawValues) definite(ops []RegisterOp) []RegisterOp {
	var open [rawFamilies * perFamily]bool
	for _, op := range ops {
		if op.Unknown && op.New == "" {
			open[op.Register] = true
		}
	}
	var list []RegisterOp
	for _, op := range ops {
		if op.Register >= rawWithTTL*perFamily || open[op.Register] {
			continue
		}
		if op.Unknown && op.Kind == RegisterWrite {
			v := r.known[op.New]
			if !v.seen {
				continue
			}
			op.Unknown, op.Ended = false, v.seenBy
		}
		list = append(list, op)
	}
	return list
}
