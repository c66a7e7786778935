package http

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
)

// simLocals has the values that each start, and the test, keeps for itself.
type simLocals interface {
	// Local returns the value for a key, which create makes at first. The value then also serves as its own key.
	Local(key any, create func() any) any
}

func simHasHosts() bool { return runtime.SimEnv() != nil }

// simOwnTransport returns the caller's copy of a transport. Its idle connections belong to one start of one run.
func simOwnTransport(t *Transport) *Transport {
	env, ok := runtime.SimEnv().(simLocals)
	if !ok {
		return t
	}
	return env.Local(t, func() any {
		own := t.Clone()
		registered, _ := t.altProto.Load().(map[string]RoundTripper)
		for scheme, rt := range registered {
			if scheme != "https" && scheme != "http/2" { // HTTP/2 registers its pool of connections there
				own.RegisterProtocol(scheme, rt)
			}
		}
		return own
	}).(*Transport)
}

// simOwnMux returns the caller's copy of the default mux, which begins with the patterns that init has registered. It
// returns any other mux unchanged.
func simOwnMux(mux *ServeMux) *ServeMux {
	env, ok := runtime.SimEnv().(simLocals)
	if !ok || mux != &defaultServeMux {
		return mux
	}
	return env.Local(mux, func() any {
		own := NewServeMux()
		mux.mu.RLock()
		defer mux.mu.RUnlock()
		own.simCopyPatterns(&mux.tree)
		return own
	}).(*ServeMux)
}

func (mux *ServeMux) simCopyPatterns(from *routingNode) {
	if from == nil {
		return
	}
	if from.pattern != nil {
		mux.tree.addPattern(from.pattern, from.handler)
		mux.index.addPattern(from.pattern)
	}
	from.children.eachPair(func(_ string, child *routingNode) bool {
		mux.simCopyPatterns(child)
		return true
	})
	mux.simCopyPatterns(from.multiChild)
	mux.simCopyPatterns(from.emptyChild)
}

// simInOrder returns a server's connections, in a run with hosts by their peers' addresses. Closing a TLS connection
// writes to it, and the map's own order depends on pointers.
func simInOrder(conns map[*conn]struct{}) func(func(*conn) bool) {
	if !simHasHosts() {
		return maps.Keys(conns)
	}
	return slices.Values(slices.SortedFunc(maps.Keys(conns), func(a, b *conn) int {
		return cmp.Compare(a.rwc.RemoteAddr().String(), b.rwc.RemoteAddr().String())
	}))
}
