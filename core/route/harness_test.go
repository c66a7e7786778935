package route

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// parent is a minimal machine that owns a call. It sends a get whenever the call is Ready, and emits its result when
// the call finishes.
type parent struct {
	spec Spec
	call Call
	get  ports.GetRequest
	// again is the number of replies after which the parent calls Again.
	again int
	// pauses is the number of replies after which the parent calls Pause.
	pauses   int
	answered bool
}

func (p *parent) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(1)
	defer env.Leave()
	if ev.Kind == ports.EventStart {
		p.call.Start(env, ev.Now, p.spec, out)
	} else {
		p.call.Step(env, ev, out)
	}
	for {
		switch p.call.State() {
		case Idle, Waiting:
			return
		case Ready:
			p.call.Send(env, ev.Now, &p.get, out)
			return
		case Finished:
			if p.pauses > 0 && p.call.Result().Kind == Replied {
				p.pauses--
				p.call.Pause(env, ev.Now, backoff.TxnLock, 0, out)
				continue
			}
			if p.again > 0 && p.call.Result().Kind == Replied {
				p.again--
				p.call.Again(env, ev.Now, out)
				continue
			}
			if !p.answered {
				out.Answer()
			}
			p.answered = true
			return
		}
	}
}

func (p *parent) Done() bool             { return p.call.Done() }
func (p *parent) Fingerprint(h *sm.Hash) { p.call.Fingerprint(h) }
func (p *parent) String() string         { return p.call.String() }
func (p *parent) CloneInto(dst *parent)  { p.call.CloneInto(&dst.call) }

// status describes a finished call for a transcript.
func (p *parent) status() string {
	maybe := ""
	if p.call.MayBeApplied() {
		maybe = ", may be applied"
	}
	if p.call.State() != Finished {
		return "= " + p.call.String() + maybe
	}
	switch r := p.call.Result(); r.Kind {
	case Replied:
		return "= served" + maybe
	case Regroup:
		return "= regroup" + maybe
	default:
		return fmt.Sprintf("= failed: %s%s", failureText(&r.Failure), maybe)
	}
}

func failureText(f *sm.Failure) string {
	text := fmt.Sprintf("%s after %d attempts", coretest.CodeName(f.Code), f.History.Count)
	if f.Wait.PD != "" {
		text += ", without " + f.Wait.PD
	}
	return text
}

// parseReply reads "served", or a region error.
func parseReply(args []string) (ports.Event, error) {
	if args[0] == "served" {
		return coretest.Reply(&ports.GetReply{Value: []byte("v")}), nil
	}
	return coretest.ParseRegionError(args), nil
}

// rawEnv makes a runner use the raw codec, so that keys are readable.
func rawEnv(r *smtest.Runner) { rawKeys(&r.Env) }

func rawKeys(env *sm.Env) { env.Codec = key.Codec{Mode: key.Raw} }

// storeMeta makes a store's metadata.
func storeMeta(id ports.StoreID) ports.Store {
	return ports.Store{ID: id, Address: "s" + strconv.Itoa(int(id))}
}

// harness steps a machine and tracks its pending effects.
type harness struct {
	m       sm.Machine
	env     sm.Env
	now     ports.Instant
	out     sm.Effects
	pending map[uint32]sm.EffectKind
}

func newHarness(m sm.Machine) *harness {
	knobs := sm.DefaultKnobs()
	b := &harness{m: m, pending: map[uint32]sm.EffectKind{}, now: ports.Instant(time.Second)}
	b.env = sm.Env{
		Knobs: &knobs, Rand: sm.NewRand(1), Codec: key.Codec{Mode: key.Raw},
		Regions: smtest.Regions{}, Stores: smtest.Up(1, 2, 3),
	}
	return b
}

// feed steps the machine.
func (b *harness) feed(ev ports.Event) {
	if kind, ok := b.pending[ev.Tok.Gen]; ok && completes(ev.Kind, kind) {
		delete(b.pending, ev.Tok.Gen)
	}
	ev.Now = b.now
	b.out.Reset()
	b.m.Step(&b.env, &ev, &b.out)
	for _, e := range b.out.List {
		if e.Tok.Gen != 0 {
			b.pending[e.Tok.Gen] = e.Kind
		}
	}
}

// completes reports whether an event of kind ev can be the result of an effect.
func completes(ev ports.EventKind, effect sm.EffectKind) bool {
	switch ev {
	case ports.EventReply, ports.EventLost, ports.EventUnsent:
		return effect == sm.EffectSend
	case ports.EventTimer:
		return effect == sm.EffectArm
	case ports.EventPlaced, ports.EventRefused:
		return effect == sm.EffectQuery
	case ports.EventProbed:
		return effect == sm.EffectProbe
	case ports.EventTell:
		return effect == sm.EffectAsk
	default:
		return false
	}
}

// lastToken returns the last token that the last step issued.
func (b *harness) lastToken() ports.Tok {
	var tok ports.Tok
	for _, e := range b.out.List {
		if e.Tok.Gen != 0 {
			tok = e.Tok
		}
	}
	return tok
}

func (b *harness) fingerprint() uint64 { return coretest.Fingerprint(b.m) }

// enableLimits makes requests of resource groups need tokens.
func (b *harness) enableLimits(regions smtest.Regions) {
	views := sm.Views{Regions: regions, Stores: b.env.Stores}
	new(limit.Groups).Publish(&views)
	b.env.SetViews(&views)
}

// everyEvent returns events of every kind, with every relevant cause and payload, including no payload.
func everyEvent(tok ports.Tok) []ports.Event {
	var list []ports.Event
	for kind := range ports.EventKind(ports.EventKinds) {
		list = append(list, ports.Event{Kind: kind, Tok: tok})
		switch kind {
		case ports.EventLost, ports.EventUnsent, ports.EventTell, ports.EventRefused, ports.EventProbed:
			for cause := ports.CauseTimeout; cause <= ports.CauseOtherCluster; cause++ {
				list = append(list, ports.Event{Kind: kind, Tok: tok, Cause: ports.Cause{Kind: cause}})
			}
		case ports.EventReply:
			list = append(list, ports.Event{Kind: kind, Tok: tok, Reply: &ports.GetReply{}})
			for fault := range ports.FaultKind(ports.FaultKinds) {
				list = append(list, ports.Event{Kind: kind, Tok: tok, Reply: &ports.GetReply{
					Fault: &ports.RegionFault{Kind: fault}}})
			}
		case ports.EventAsk:
			for ask := ports.AskRegion; ask <= ports.AskStoreAgain; ask++ {
				list = append(list, ports.Event{Kind: kind, Ask: &ports.Ask{Kind: ask}},
					ports.Event{Kind: kind, Ask: &ports.Ask{Kind: ask, Store: 7, Key: []byte("k"), Deadline: ports.Never}})
			}
		case ports.EventLearn:
			for fact := range ports.FactKind(ports.FactKinds) {
				list = append(list, ports.Event{Kind: kind, Fact: &ports.Fact{Kind: fact}},
					ports.Event{Kind: kind, Fact: &ports.Fact{Kind: fact, Store: 1, Key: []byte("k"),
						Region: mustParseRegion("2:1.1 [a,z)").RegionVersion, Peer: ports.Peer{ID: 22, Store: 2},
						Regions: []ports.Region{mustParseRegion("2:2.1 [a,z) 21@1")}}})
			}
		case ports.EventPlaced:
			list = append(list,
				ports.Event{Kind: kind, Tok: tok, Regions: []ports.Region{mustParseRegion("2:1.1 [a,z) 21@1*")}},
				ports.Event{Kind: kind, Tok: tok, Regions: []ports.Region{
					{}, mustParseRegion("9:1.1 [x,c)"), mustParseRegion("9:1.1 [,)")}},
				ports.Event{Kind: kind, Tok: tok, Stores: []ports.Store{{}, {ID: 1}, storeMeta(7)}},
				ports.Event{Kind: kind, Tok: tok, Stores: []ports.Store{storeMeta(1)}},
				ports.Event{Kind: kind, Tok: tok, Stores: []ports.Store{{ID: 1, State: ports.StoreTombstone}}})
		case ports.EventSweep:
			list = append(list, ports.Event{Kind: kind, Marks: []uint64{^uint64(0), 1}})
		default:
		}
	}
	return list
}

func describe(ev *ports.Event) string {
	return fmt.Sprintf("event %d cause %d %s%s%s", ev.Kind, ev.Cause.Kind,
		smtest.Value(ev.Reply), smtest.Value(ev.Ask), smtest.Value(ev.Fact))
}

// feedAndSummarize feeds ev as the result of the last pending effect, and returns a summary of the new effects.
func feedAndSummarize(r *smtest.Runner, ev ports.Event) string {
	if sent, ok := r.Sent(r.Pending()); ok {
		ev.Tok = sent.Tok
	}
	r.Feed(ev)
	var list []string
	for _, e := range r.Effects {
		switch e.Kind {
		case sm.EffectSend:
			list = append(list, fmt.Sprintf("send to %d@%d", e.Header.Peer.ID, e.To.Store))
		case sm.EffectArm:
			list = append(list, e.Pause)
		case sm.EffectLearn:
			text, _, _ := strings.Cut(smtest.Fact(e.Fact), " {")
			if e.Fact.Kind == ports.FactLeader {
				text += fmt.Sprint(" ", e.Fact.Peer.ID)
			}
			list = append(list, text)
		case sm.EffectAsk:
			text := "ask for region"
			if e.Ask.Newer != (ports.RegionVersion{}) {
				text += " newer than " + smtest.Version(e.Ask.Newer)
			}
			list = append(list, text)
		default:
		}
	}
	return strings.Join(list, ", ")
}

func mustParseRegion(text string) ports.Region { return coretest.Must(smtest.ParseRegion(text)) }
