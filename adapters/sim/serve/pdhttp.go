package serve

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// maxBody limits the body of an HTTP request, in bytes.
const maxBody = 1 << 20

// object is a JSON object.
type object = map[string]any

// badRequest is an error that has the HTTP status 400.
type badRequest string

func (e badRequest) Error() string { return string(e) }

// jsonHandler responds with its result as JSON. Like PD, it reports an error as a JSON string.
type jsonHandler func(r *http.Request) (any, error)

// ServeHTTP implements [http.Handler].
func (h jsonHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	body, err := h(r)
	code := http.StatusOK
	if err != nil {
		body, code = status.Convert(err).Message(), http.StatusInternalServerError
		if errors.As(err, new(badRequest)) {
			code = http.StatusBadRequest
		}
	}
	respond(w, code, body)
}

func respond(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

// httpAPI returns PD's HTTP API (PD: server/api/router.go, server/apiv2/handlers). The responses omit the statistics
// that the simulator does not have.
func (d *pdServer) httpAPI(spaces *keyspaceServer) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", &d.cluster.unsupported)
	for pattern, h := range map[string]jsonHandler{
		"GET /pd/api/v1/members":                 d.httpMembers,
		"GET /pd/api/v1/version":                 d.httpVersion,
		"GET /pd/api/v1/stores":                  d.httpStores,
		"GET /pd/api/v1/regions":                 d.httpRegions,
		"GET /pd/api/v1/min-resolved-ts":         d.httpMinResolvedTS,
		"GET /pd/api/v1/min-resolved-ts/{store}": d.httpMinResolvedTS,
		"GET /pd/api/v2/keyspaces":               spaces.httpList,
		"GET /pd/api/v2/keyspaces/{name}":        spaces.httpLoad,
		"GET /pd/api/v2/keyspaces/id/{id}":       spaces.httpLoad,
		"POST /pd/api/v2/keyspaces":              spaces.httpCreate,
	} {
		mux.Handle(pattern, h)
	}
	return mux
}

func (d *pdServer) httpMembers(r *http.Request) (any, error) {
	return d.GetMembers(r.Context(), &pdpb.GetMembersRequest{})
}

// httpVersion returns the configured version, or the version that the simulator behaves like.
func (d *pdServer) httpVersion(*http.Request) (any, error) {
	version := d.version
	d.cluster.Do(func(w *sim.World) { version = cmp.Or(version, w.Stores()[0].Version) })
	return object{"version": "v" + strings.TrimPrefix(version, "v")}, nil
}

// httpStores lists the stores that are not tombstones (PD: pkg/response/store.go).
func (d *pdServer) httpStores(r *http.Request) (any, error) {
	all, err := d.GetAllStores(r.Context(), &pdpb.GetAllStoresRequest{ExcludeTombstoneStores: true})
	if err != nil {
		return nil, err
	}
	regions, err := d.scan(r.Context(), ports.Query{})
	if err != nil {
		return nil, err
	}
	leaders, peers := map[uint64]int{}, map[uint64]int{}
	for _, region := range regions {
		leaders[region.GetLeader().GetStoreId()]++
		for _, p := range region.GetRegion().GetPeers() {
			peers[p.GetStoreId()]++
		}
	}
	type namedStore struct {
		*metapb.Store
		StateName string `json:"state_name"`
	}
	stores := []object{}
	for _, s := range all.Stores {
		a, _, err := d.administer(r.Context(), ports.AdminRequest{Kind: ports.AdminStoreSpace, Store: ports.StoreID(s.Id)})
		if err != nil {
			return nil, err
		}
		var now ports.Timestamp
		d.cluster.Do(func(w *sim.World) { now = w.Reserve(1) })
		s.LastHeartbeat = a.Heartbeat.Time().UnixNano()
		stores = append(stores, object{
			"store": namedStore{s, stateName(s.State, now.Time().Sub(a.Heartbeat.Time()))},
			"status": object{
				"capacity": byteSize(a.Space.Capacity), "available": byteSize(a.Space.Available),
				"used_size": byteSize(a.Space.Used), "leader_count": leaders[s.Id], "region_count": peers[s.Id],
				"last_heartbeat_ts": a.Heartbeat.Time(),
			},
		})
	}
	return object{"count": len(stores), "stores": stores}, nil
}

// stateName returns the name of a store's state, given the time since its last heartbeat. The limits are PD's defaults
// (pkg/core/store.go: storeDisconnectDuration; schedule.max-store-down-time).
func stateName(state metapb.StoreState, silence time.Duration) string {
	switch {
	case state != metapb.StoreState_Up || silence <= 20*time.Second:
		return state.String()
	case silence <= 30*time.Minute:
		return "Disconnected"
	}
	return "Down"
}

// byteSize formats a size as PD does, such as "1.5GiB".
func byteSize(n uint64) string {
	size, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for ; size >= 1024; size /= 1024 {
		units = units[1:]
	}
	return fmt.Sprintf("%.4g%s", size, units[0])
}

// httpRegions lists all regions (PD: pkg/response/region.go).
func (d *pdServer) httpRegions(r *http.Request) (any, error) {
	all, err := d.scan(r.Context(), ports.Query{})
	if err != nil {
		return nil, err
	}
	type namedPeer struct {
		*metapb.Peer
		RoleName string `json:"role_name"`
	}
	regions := []object{}
	for _, region := range all {
		m := region.GetRegion()
		var peers []namedPeer
		for _, p := range m.GetPeers() {
			peers = append(peers, namedPeer{p, p.GetRole().String()})
		}
		regions = append(regions, object{
			"id": m.GetId(), "start_key": fmt.Sprintf("%X", m.GetStartKey()), "end_key": fmt.Sprintf("%X", m.GetEndKey()),
			"epoch": m.GetRegionEpoch(), "peers": peers,
			"leader": namedPeer{region.GetLeader(), region.GetLeader().GetRole().String()},
		})
	}
	return object{"count": len(regions), "regions": regions}, nil
}

// httpMinResolvedTS returns the minimum resolved timestamp of the cluster, of the store in the path, or of the stores
// in the parameter scope. An unknown store has the maximum timestamp (PD: server/api/min_resolved_ts.go).
func (d *pdServer) httpMinResolvedTS(r *http.Request) (any, error) {
	if _, err := d.query(r.Context(), ports.Query{Kind: ports.QueryStores}); err != nil {
		return nil, err // PD is unavailable
	}
	stores := map[uint64]uint64{}
	d.cluster.Do(func(w *sim.World) {
		for _, s := range w.Stores() {
			stores[uint64(s.ID)] = math.MaxUint64 // a store without peers does not hold the minimum back
			hasPeer := func(r ports.Region) bool { _, ok := r.PeerOn(s.ID); return ok }
			if slices.ContainsFunc(w.Regions(), hasPeer) {
				stores[uint64(s.ID)] = uint64(w.SafeTS(s.ID))
			}
		}
	})
	scope := r.URL.Query().Get("scope")
	if list := cmp.Or(r.PathValue("store"), scope); list != "" && list != "cluster" {
		selected := map[uint64]uint64{}
		for text := range strings.SplitSeq(list, ",") {
			id, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return nil, badRequest(err.Error())
			}
			ts, known := stores[id]
			if !known {
				ts = math.MaxUint64
			}
			selected[id] = ts
		}
		stores = selected
	}
	least := uint64(math.MaxUint64)
	for _, ts := range stores {
		least = min(least, ts)
	}
	if scope == "" {
		stores = nil
	}
	return object{
		"is_real_time": true, "persist_interval": "1s", "min_resolved_ts": least, "stores_min_resolved_ts": stores,
	}, nil
}
