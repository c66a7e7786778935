package serve

import (
	"net/http"
	"strconv"

	"github.com/tikvx/tikvx/adapters/sim"
)

// httpAPI returns the store's status server (TiKV: src/server/status_server/mod.rs). A crashed store closes the
// connection, and a hung store does not respond.
func (s *storeServer) httpAPI() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", &s.cluster.unsupported)
	handle := func(pattern string, h http.Handler) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if s.disconnected() || s.awaitAlive(r.Context()) != nil {
				abort(w)
				return
			}
			h.ServeHTTP(w, r)
		})
	}
	handle("GET /status", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
	handle("GET /config", jsonHandler(s.httpConfig))
	return mux
}

// abort closes a request's connection without a response.
func abort(w http.ResponseWriter) {
	if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		_ = conn.Close() // nothing was written
	}
}

// httpConfig returns the settings of TiKV that the simulator has.
func (s *storeServer) httpConfig(*http.Request) (any, error) {
	var api sim.API
	var entrySize int
	s.cluster.Do(func(w *sim.World) { api, entrySize = w.API(), w.RaftEntryMaxSize() })
	version := 1
	if api == sim.APIV2 {
		version = 2
	}
	address := s.cluster.Store(s.id)
	return object{
		"server":    object{"advertise-addr": address, "advertise-status-addr": address},
		"pd":        object{"endpoints": []string{s.cluster.pd}},
		"storage":   object{"api-version": version, "enable-ttl": api != sim.APIV1},
		"raftstore": object{"raft-entry-max-size": readableSize(entrySize)},
	}, nil
}

// readableSize formats a size with the largest unit that divides it, as TiKV's configuration does.
func readableSize(n int) string {
	units := []string{"B", "KiB", "MiB", "GiB"}
	for ; n%1024 == 0 && len(units) > 1; n /= 1024 {
		units = units[1:]
	}
	return strconv.Itoa(n) + units[0]
}
