package pessimistic

import (
	"maps"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
)

// CloneInto makes dst an independent copy. Keys and values are shared: they never change.
func (s *Session) CloneInto(dst *Session) {
	*dst = *s
	l, st, c := &dst.locks, &dst.statement, &dst.call
	l.keys, l.all, l.cleanups = nil, nil, maps.Clone(l.cleanups)
	for _, k := range s.locks.all {
		own := *k
		l.add(&own)
	}
	st.taken, st.granted = slices.Clone(st.taken), slices.Clone(st.granted)
	c.wants, c.taken, dst.runReads = slices.Clone(c.wants), slices.Clone(c.taken), slices.Clone(s.runReads)

	// A buffer cannot be copied, so that it is written anew: first what was visible before the statement.
	l.versions = buffer.Buffer{}
	shown := l.sorted(func(k *lockedKey) bool { return k.state == visible })
	for _, k := range shown {
		if k.before == unlocked || k.before == visible {
			l.show(k)
		}
	}
	if st.running {
		st.versions = l.versions.Savepoint()
		for _, k := range shown {
			l.show(k)
		}
	}
}

// Fingerprint adds everything that decides about later actions.
func (s *Session) Fingerprint(h *sm.Hash) {
	h.TS(s.config.StartTS)
	h.TS(s.readTS)
	h.TS(s.maxReadTS)
	h.TS(s.issued)
	h.Int(len(s.runReads))
	for _, ts := range s.runReads {
		h.TS(ts)
	}
	bools(h, s.config.LockWrites, s.config.DeferUniqueness, s.config.FailOnLock, s.config.ChosenStart)
	bools(h, s.read, s.heartbeat)
	h.Uint(uint64(s.awaited))
	h.Uint(uint64(s.phase))
	s.locks.fingerprint(h)
	s.statement.fingerprint(h)
	s.call.fingerprint(h)
}

func (l *lockSet) fingerprint(h *sm.Hash) {
	h.Int(len(l.all))
	h.Int(l.count)
	for _, k := range l.sorted(func(*lockedKey) bool { return true }) {
		h.Bytes(k.key)
		h.Uint(uint64(k.state))
		h.Uint(uint64(k.before))
		h.TS(k.ts)
		h.Bytes(k.value)
		h.TS(k.seenTS)
		h.Uint(uint64(k.former))
		h.Int(k.cleanup)
		bools(h, k.shared, k.known, k.exists, k.seen, k.repeated, k.orphan)
	}
	h.Bytes(l.primary)
	h.TS(l.forUpdate)
	h.TS(l.released)
	h.Keys(l.releasing)
	h.TS(l.ended)
	bools(h, l.pinned, l.late)
}

func (st *statement) fingerprint(h *sm.Hash) {
	bools(h, st.running, st.read)
	h.TS(st.readTS)
	h.Keys(st.taken)
	h.Keys(st.granted)
	st.end.fingerprint(h)
}

func (c *call) fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.stage))
	bools(h, c.options.Values, c.options.Existence, c.options.OnlyIfExists, c.options.Shared)
	h.Int(len(c.wants))
	for i := range c.wants {
		w := &c.wants[i]
		h.Bytes(w.key)
		bools(h, w.shared, w.checked, w.inserted, w.returned, w.ifFormer, w.brief)
		h.TS(w.absentTS)
	}
	h.Int(c.next)
	h.Int(c.compared)
	h.Keys(c.request)
	bools(h, c.first, c.shared, c.values, c.commit, c.contended, c.prewritten)
	bools(h, c.absent...)
	h.Keys(c.taken)
	h.TS(c.ts)
	h.TS(c.readTS)
	c.end.fingerprint(h)
}

func (e *End) fingerprint(h *sm.Hash) {
	h.Uint(uint64(e.Verdict))
	h.Bytes(e.Key)
	h.Bool(e.EndsRun)
}

func bools(h *sm.Hash, flags ...bool) {
	h.Int(len(flags))
	for _, f := range flags {
		h.Bool(f)
	}
}
