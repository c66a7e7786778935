package direct

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Piece is the part of some ranges that lies in one region. All its keys are user keys, and it shares no memory.
type Piece struct {
	Region ports.Region
	Ranges []ports.KeyRange
}

// LocateSpec describes the ranges that a [Locate] cuts. Its memory is borrowed until the machine is Done.
type LocateSpec struct {
	// Ranges ascend and do not overlap. Keys below From are skipped.
	Ranges []ports.KeyRange `fp:"shared"`
	From   []byte           `fp:"shared"`
	// Review makes the cache reload regions with down or pending peers from time to time.
	Review   bool
	Deadline ports.Instant
}

// Locate cuts the beginning of some ranges at the bounds of cached regions. It asks the region cache only if the first
// region is missing.
//
//	idle ──Start──▶ asking ──found, failure──▶ finished
//	  └──the first region is cached──────────────▲
type Locate struct {
	// spec holds the part of the ranges that is not cut yet.
	spec    LocateSpec
	state   waitState
	gen     uint32
	pieces  []Piece `fp:"-"`
	failure sm.Failure
}

// waitState is the state of a machine that has one kind of wait.
type waitState uint8

const (
	idle waitState = iota
	waiting
	finished
)

var waitStates = [...]string{"idle", "waiting", "finished"}

// maxPieces limits the pieces of one operation, so that a slow caller gets recent regions. The next operation
// needs no round trip if its regions are cached.
const maxPieces = 128

// Init prepares the machine, and EventStart starts it.
func (m *Locate) Init(spec LocateSpec) { *m = Locate{spec: spec} }

// Pieces returns the pieces in key order, which the caller owns.
func (m *Locate) Pieces() []Piece { return m.pieces }

// Rest returns the spec for the keys after the pieces. It has no ranges if no key is left.
func (m *Locate) Rest() LocateSpec { return m.spec }

// Failure returns why there are no pieces.
func (m *Locate) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Locate) Done() bool { return m.state == finished }

// Step implements [sm.Machine].
func (m *Locate) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("direct.Locate", waitStates[m.state], ev.Kind)
	switch {
	case m.state == idle && ev.Kind == ports.EventStart:
		m.advance(env, ev.Now, out)
	case m.state != waiting:
	case ev.Kind == ports.EventCancel:
		m.finish(regionWait(env, sm.FailCancelled, ev.Cause), out)
	case ev.Kind != ports.EventTell || ev.Tok.Gen != m.gen:
	case ev.Cause.Kind == ports.CauseNone:
		m.advance(env, ev.Now, out)
	case ev.Cause.Kind == ports.CauseTimeout:
		m.finish(regionWait(env, sm.FailDeadline, ev.Cause), out)
	default:
		m.finish(sm.Failure{Code: sm.FailRejected, Cause: ev.Cause}, out)
	}
}

// regionWait returns the failure of a wait for a region. It prefers PD's last error to the cause that ended the wait.
func regionWait(env *sm.Env, code sm.FailureCode, cause ports.Cause) sm.Failure {
	if env.Trouble.Kind != ports.CauseNone {
		cause = env.Trouble
	}
	return sm.Failure{Code: code, Cause: cause, Wait: sm.Wait{PD: sm.WaitRegion}}
}

func (m *Locate) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for len(m.pieces) < maxPieces {
		first, ok := m.first()
		if !ok {
			break
		}
		r := env.Locate(first.Start, now)
		if r == nil && len(m.pieces) > 0 {
			break
		}
		if r == nil {
			m.lookUp(env, first.Start, out)
			return
		}
		if m.spec.Review {
			route.ReviewPeers(r, now, out)
		}
		m.cut(env.Codec, r)
	}
	m.first()
	m.finish(sm.Failure{}, out)
}

// first returns the remaining part of the first range that has keys left, and drops the ranges before it.
func (m *Locate) first() (ports.KeyRange, bool) {
	for ; len(m.spec.Ranges) > 0; m.spec.Ranges = m.spec.Ranges[1:] {
		r := m.spec.Ranges[0]
		if bytes.Compare(m.spec.From, r.Start) > 0 {
			r.Start = m.spec.From
		}
		if !r.Empty() {
			return r, true
		}
	}
	return ports.KeyRange{}, false
}

// cut adds the piece of the region that contains the first remaining key.
func (m *Locate) cut(codec key.Codec, r *sm.Region) {
	piece := Piece{Region: UserRegion(codec, &r.Region)}
	piece.Region.Leader = r.Peers[r.Leading].ID
	end := bytes.Clone(piece.Region.Range.End)
	for part, ok := m.first(); ok && (len(end) == 0 || bytes.Compare(part.Start, end) < 0); part, ok = m.first() {
		if len(end) > 0 && (len(part.End) == 0 || bytes.Compare(end, part.End) < 0) {
			part.End, m.spec.From = end, end
		} else {
			m.spec.Ranges = m.spec.Ranges[1:]
		}
		piece.Ranges = append(piece.Ranges, ports.KeyRange{Start: bytes.Clone(part.Start), End: bytes.Clone(part.End)})
	}
	m.pieces = append(m.pieces, piece)
}

// UserRegion returns a copy of a region whose bounds are user keys.
func UserRegion(codec key.Codec, r *ports.Region) ports.Region {
	c := *r
	c.Range = ports.KeyRange{Start: codec.UserBound(nil, r.Range.Start), End: codec.UserBound(nil, r.Range.End)}
	c.Peers, c.Down = slices.Clone(r.Peers), slices.Clone(r.Down)
	return c
}

// lookUp asks for the region of a key. The lookup extends to the end of the ranges, so that one load serves many
// regions.
func (m *Locate) lookUp(env *sm.Env, from []byte, out *sm.Effects) {
	tok := env.Token()
	m.state, m.gen = waiting, tok.Gen
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskRegion, Key: env.Codec.RegionKey(nil, from), Waiter: ports.Waiter{Tok: tok},
		Until: env.Codec.RegionBound([]byte{}, m.spec.Ranges[len(m.spec.Ranges)-1].End), Deadline: m.spec.Deadline,
	})
}

func (m *Locate) finish(f sm.Failure, out *sm.Effects) {
	m.failure, m.state, m.gen = f, finished, 0
	out.Answer()
}

// CloneInto implements [sm.Cloneable]. Only a finished machine has pieces, and they belong to its caller.
func (m *Locate) CloneInto(dst *Locate) {
	*dst = *m
	dst.pieces = nil
}

// Fingerprint implements [sm.Machine].
func (m *Locate) Fingerprint(h *sm.Hash) {
	h.Int(len(m.spec.Ranges))
	for _, r := range m.spec.Ranges {
		h.Range(r)
	}
	h.Bytes(m.spec.From)
	h.Bool(m.spec.Review)
	h.Instant(m.spec.Deadline)
	h.Uint(uint64(m.state))
	h.Gen(m.gen)
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Locate) String() string {
	return fmt.Sprintf("direct.Locate %s, %d ranges left", waitStates[m.state], len(m.spec.Ranges))
}
