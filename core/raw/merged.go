package raw

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// A write of more than maxSharedWrite bytes gains little from sharing a request, and would delay the others. A shared
// request is full at maxSharedBytes.
const maxSharedWrite, maxSharedBytes = 4 << 10, 16 << 10

// WriteClass has the settings on which the writes of one request must agree.
type WriteClass struct {
	CF     string
	Verb   ports.Verb
	ForCAS bool
	// Expires is set for a put with a TTL. A store without TTLs rejects a whole batch for one of them (tikv:
	// src/storage/mod.rs, check_ttl_valid).
	Expires bool
}

// Write is a put or a delete of one key.
type Write struct {
	WriteClass
	ports.KV
}

// WriteOf reports whether a request may share a batch with others, and describes it. The bytes are borrowed.
func WriteOf(req ports.Request) (w Write, ok bool) {
	switch q := req.(type) {
	case *ports.RawPutRequest:
		w.WriteClass = WriteClass{CF: q.CF, Verb: ports.VerbRawPut, ForCAS: q.ForCAS, Expires: q.TTL != 0}
		w.KV = ports.KV{Key: q.Key, Value: q.Value, TTL: q.TTL}
	case *ports.RawDeleteRequest:
		w.WriteClass = WriteClass{CF: q.CF, Verb: ports.VerbRawDelete, ForCAS: q.ForCAS}
		w.Key = q.Key
	default:
		return w, false
	}
	return w, len(w.Key)+len(w.Value) <= maxSharedWrite
}

// Merged is the puts, or the deletes, of one region that share a request. It decides what that request contains, and
// what becomes of each write. The writes are numbered from 0 in the order of Add. The zero value has none.
//
//	gathering ──Seal──▶ submitting ──Submitted──▶ submitted
//
// A store executes a batch as one command with one Raft entry, as it does a single write (tikv:
// src/server/service/kv.rs, future_raw_put), so all writes of the request have the same outcome. Their calls are all in
// progress when the request is sealed, so any order of them is linearizable; they take effect in the order of Add.
// A write whose call has ended is never sent afterwards, since it could undo that caller's next write.
//
// Not safe for concurrent use. After Seal, however, Request may run concurrently with the other methods.
type Merged struct {
	class   WriteClass
	members []member
	// memory holds the keys and values.
	memory []byte
	stage  mergeStage
	// carried is the number of writes in the request. Seal sets it.
	carried int
}

type mergeStage uint8

const (
	gathering mergeStage = iota
	submitting
	submitted
)

// member is a write of a [Merged].
type member struct {
	ports.KV
	deadline ports.Instant
	// carried means that the request includes the write, and cancelled that its call is ending.
	carried, cancelled bool
}

// Admits reports whether a write may join. With API v2 a change feed must show each write of a key, but a batch has
// only one timestamp.
func (m *Merged) Admits(w *Write, api ports.APIVersion) bool {
	sameKey := func(other member) bool { return bytes.Equal(other.Key, w.Key) }
	if api == ports.API2 && slices.ContainsFunc(m.members, sameKey) {
		return false
	}
	return len(m.members) == 0 || w.WriteClass == m.class
}

// Add copies a write that Admits has accepted. It must precede Seal.
func (m *Merged) Add(w *Write, deadline ports.Instant) {
	m.class = w.WriteClass
	own := ports.KV{Key: m.keep(w.Key), Value: m.keep(w.Value), TTL: w.TTL}
	m.members = append(m.members, member{KV: own, deadline: deadline})
}

func (m *Merged) keep(b []byte) []byte {
	m.memory = append(m.memory, b...)
	return slices.Clip(m.memory[len(m.memory)-len(b):])
}

// Full reports whether the writes have enough bytes for one request.
func (m *Merged) Full() bool { return len(m.memory) >= maxSharedBytes }

// Seal ends the gathering, and returns the number of writes in the request. It leaves out those that were cancelled or
// have reached their deadlines, which are not applied.
func (m *Merged) Seal(now ports.Instant) int {
	m.stage = submitting
	for i := range m.members {
		if w := &m.members[i]; !w.cancelled && now < w.deadline {
			w.carried = true
			m.carried++
		}
	}
	return m.carried
}

// Carries reports whether the sealed request includes write i.
func (m *Merged) Carries(i int) bool { return m.members[i].carried }

// Request returns the sealed request, which must include a write. Of several writes of one key, it has the last.
func (m *Merged) Request() ports.Request {
	pairs := make([]ports.KV, 0, m.carried)
	for i := len(m.members) - 1; i >= 0; i-- {
		if m.members[i].carried {
			pairs = append(pairs, m.members[i].KV)
		}
	}
	slices.SortStableFunc(pairs, func(a, b ports.KV) int { return bytes.Compare(a.Key, b.Key) })
	pairs = slices.CompactFunc(pairs, func(a, b ports.KV) bool { return bytes.Equal(a.Key, b.Key) })
	switch c, first := &m.class, &pairs[0]; m.verb() {
	case ports.VerbRawPut:
		return &ports.RawPutRequest{Key: first.Key, Value: first.Value, TTL: first.TTL, CF: c.CF, ForCAS: c.ForCAS}
	case ports.VerbRawDelete:
		return &ports.RawDeleteRequest{Key: first.Key, CF: c.CF, ForCAS: c.ForCAS}
	case ports.VerbRawBatchPut:
		return &ports.RawBatchPutRequest{Pairs: pairs, CF: c.CF, ForCAS: c.ForCAS}
	default:
		keys := make([][]byte, len(pairs))
		for i := range pairs {
			keys[i] = pairs[i].Key
		}
		return &ports.RawBatchDeleteRequest{Keys: keys, CF: c.CF, ForCAS: c.ForCAS}
	}
}

// verb returns the command of the sealed request.
func (m *Merged) verb() ports.Verb {
	switch {
	case m.carried == 1:
		return m.class.Verb
	case m.class.Verb == ports.VerbRawPut:
		return ports.VerbRawBatchPut
	}
	return ports.VerbRawBatchDelete
}

// Submitted records that the network has taken the request.
func (m *Merged) Submitted() { m.stage = submitted }

// Cancellation is what a call must do about its merged write when it is cancelled.
type Cancellation uint8

// The results of [Merged.Cancel].
const (
	// InFlight lets the call end. Its write may be applied.
	InFlight Cancellation = iota
	// Withdrawn lets the call end. Its write is never sent.
	Withdrawn
	// Postponed makes the call wait for [Merged.Submitted], so that its caller's next write cannot be submitted first.
	Postponed
)

// String implements [fmt.Stringer].
func (c Cancellation) String() string {
	return enum.Name(c, "Cancellation", []string{InFlight: "in flight", Withdrawn: "withdrawn", Postponed: "postponed"})
}

// Cancel records that the call of write i was cancelled.
func (m *Merged) Cancel(i int) Cancellation {
	w := &m.members[i]
	w.cancelled = true
	switch {
	case !w.carried:
		return Withdrawn
	case m.stage == submitting:
		return Postponed
	}
	return InFlight
}

// Answer returns the reply that each write of the request would have got alone. It borrows the reply's region error
// and message. ok is false if the reply does not belong to the request, which may then have been applied.
func (m *Merged) Answer(reply ports.Reply) (own ports.RawWriteReply, ok bool) {
	r, ok := reply.(*ports.RawWriteReply)
	if !ok || r.Of != m.verb() {
		return own, false
	}
	own = *r
	own.Of = m.class.Verb
	return own, true
}

// Resend returns write i as a request of its own, or nil if the write ends with the reply. A write is resent if the
// store has rejected the request for a reason that may lie in another write, such as a key above storage.max-key-size,
// or in their number. That needs proof that the request was not applied: otherwise the write could take effect twice,
// and an error of the second attempt would hide the first.
func (m *Merged) Resend(i int, reply ports.Reply) *Merged {
	w := &m.members[i]
	if r, ok := m.Answer(reply); !ok || m.carried == 1 || !w.carried || w.cancelled || !rejectsContent(&r) {
		return nil
	}
	return &Merged{class: m.class, members: []member{{KV: w.KV, deadline: w.deadline}}}
}

// rejectsContent reports whether a reply proves that a request was not applied, because of its keys or values.
func rejectsContent(r *ports.RawWriteReply) bool {
	if f := ports.FaultOf(r); f != nil {
		return f.Kind == ports.FaultKeyNotInRegion || f.Kind == ports.FaultRaftEntryTooLarge
	}
	return r.Text != "" && !ports.RawTextMayBeApplied(r.Text)
}
