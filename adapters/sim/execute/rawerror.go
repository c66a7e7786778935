package execute

import (
	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// rawTexts are errors that every raw command can be answered with in place of a result: one that the store gives before
// it begins (src/storage/mod.rs: check deadline), and those of a write of which it has lost sight, or whose engine has
// failed (src/server/raftkv/mod.rs; components/tikv_kv/src/lib.rs; src/storage/mod.rs: a closed channel). DeleteRange
// can be answered with those of the engine.
var rawTexts = [...]string{
	"Deadline is exceeded", "undetermined write result", "Engine Error: EngineTraits(Engine(Status { state: \"io\" }))",
	"stale command",
}

// These are the bounds of those of rawTexts that the engine gives.
const firstEngineText, lastEngineText = 1, 2

// RawTexts is the number of these texts.
const RawTexts = len(rawTexts)

// RawText returns one of them.
func RawText(i int) string { return rawTexts[i] }

// failRaw answers a raw command, or DeleteRange, with an error text, as the chooser decides, and reports whether it
// has. A write may be applied all the same, unless the text says that it was never begun.
func (srv *Server) failRaw(s *store.Store, c *network.Call, b *message.Reply) bool {
	removal := c.Verb == ports.VerbDeleteRange
	if !c.Verb.Raw() && !removal {
		return false
	}
	choice := srv.Choice(choose.SiteRawError, 2*len(rawTexts))
	if choice == 0 || !srv.Faults.Has(choose.FaultRawError) ||
		removal && (choice/2 < firstEngineText || choice/2 > lastEngineText) {
		return false
	}
	text := rawTexts[choice/2]
	if choice%2 == 1 && choice > 1 && c.Verb.Proposes() {
		unseen := srv.Replies.New()
		unseen.Header(c.Verb)
		srv.perform(s, &c.Header, c.Request, unseen)
		srv.Monitor.Executed(&c.Header, c.Request, unseen.Reply)
		srv.Drop(unseen)
	}
	err := ports.KeyError{Kind: ports.KeyErrorOther, Text: text}
	if r, ok := b.Reply.(*ports.RangeReply); ok {
		r.Text = text
	} else if !b.RefuseRaw(&err, text) {
		return false
	}
	srv.Count(choose.FaultRawError)
	srv.Seal(b)
	srv.Executed(c, s)
	return true
}
