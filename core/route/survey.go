package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// survey is the question to PD for all stores.
//
//	idle ── a store became known ──▶ due ── sweep ──▶ asked ── placed ──▶ idle
//	                                  ▲                 │
//	                                  └──── timeout ────┘
type survey struct {
	due bool
	// gen is the generation of the question, 0 if none is under way.
	gen uint32
}

// query asks PD when that is due.
func (v *survey) query(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !v.due || v.gen != 0 {
		return
	}
	tok := env.Token()
	v.due, v.gen = false, tok.Gen
	out.Query(tok, &ports.Query{Kind: ports.QueryStores}, now.Add(env.Knobs.PDTimeout))
}

func (v *survey) awaits(ev *ports.Event) bool { return v.gen != 0 && v.gen == ev.Tok.Gen }

// onRefused lets the next sweep ask again, if that can help.
func (v *survey) onRefused(cause ports.CauseKind) {
	v.gen = 0
	switch cause {
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseHung:
		v.due = true
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseNotFound,
		ports.CauseUnimplemented, ports.CauseOtherCluster:
	}
}

func (v *survey) fingerprint(h *sm.Hash) {
	h.Bool(v.due)
	h.Gen(v.gen)
}

// onSurvey adds the stores that the table does not have yet. Entries that it has come from queries for the single
// store, and only get new labels.
func (t *StoreTable) onSurvey(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	t.survey.gen = 0
	for i := range ev.Stores {
		meta := &ev.Stores[i]
		if meta.Address == "" || meta.State == ports.StoreTombstone {
			continue
		}
		if s := t.record(meta.ID); !s.resolved {
			s.onMeta(env, ev.Now, meta, out)
			t.changed = true
			t.tell(meta.ID, ports.Cause{}, out)
		} else if !slices.Equal(s.entry.Labels, meta.Labels) {
			e := *s.entry
			e.Labels = meta.Labels
			s.entry, t.changed = &e, true
		}
	}
}
