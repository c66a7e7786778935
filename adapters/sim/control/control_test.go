package control_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/control"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/adapters/sim/view"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// rig is a served cluster with its control port.
type rig struct {
	*testing.T
	cluster *serve.Cluster
	url     string
}

func start(t *testing.T, world sim.Config, cfg serve.Config) rig {
	t.Parallel()
	world.Chooser = sim.Boring{} // all delays are minimal
	w, err := sim.New(world)
	require.NoError(t, err)
	cluster, err := serve.Start(w, cfg)
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	port, err := control.Start(cluster, control.Config{})
	require.NoError(t, err)
	t.Cleanup(port.Close)
	return rig{t, cluster, port.URL()}
}

// open connects a client over the network.
func (r rig) open() *tikvx.Client {
	db, err := tikvx.Open(r.Context(), []string{r.cluster.PD()})
	require.NoError(r, err)
	r.Cleanup(func() { _ = db.Close(context.Background()) })
	return db
}

// send makes a request such as `POST /api/split {"key": "m"}`. headers alternate between names and values.
func (r rig) send(request string, headers ...string) (status int, body string) {
	r.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, text, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(r.Context(), method, r.url+path, strings.NewReader(text))
	require.NoError(r, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	req.Host = req.Header.Get("Host")
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	require.NoError(r, err)
	defer resp.Body.Close()
	all, err := io.ReadAll(resp.Body)
	require.NoError(r, err)
	return resp.StatusCode, string(all)
}

// response has the fields of the state and of the list of events.
type response struct {
	PD     struct{ Address, State string }
	Stores []struct {
		State    string
		Isolated bool
	}
	Regions []struct {
		ID, Leader int
		Start      string
		StartHex   string `json:"start_hex"`
	}
	Locks  []struct{ Key, Kind string }
	Keys   int
	Script []struct{ Struck int }
	Faults []struct {
		Name string
		On   bool
	}
	Rarer  int
	Events []struct {
		Seq  uint64
		Line string
		view.Event
	}
	Last, Dropped uint64
}

// ok makes a request that must succeed.
func (r rig) ok(format string, args ...any) (resp response) {
	r.Helper()
	status, body := r.send(fmt.Sprintf(format, args...))
	require.Equal(r, http.StatusOK, status, body)
	require.NoError(r, json.Unmarshal([]byte(body), &resp))
	return resp
}

// fails makes a request that must fail.
func (r rig) fails(request string, status int, reason string) {
	r.Helper()
	got, body := r.send(request)
	var resp struct{ Error string }
	require.NoError(r, json.Unmarshal([]byte(body), &resp), body)
	require.Equal(r, status, got, body)
	require.Contains(r, resp.Error, reason)
}

func put(ctx context.Context, db *tikvx.Client, key string) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte(key), []byte("v")) })
}

func TestRegionsSplitMergeAndChangeTheirLeader(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	r.ok(`POST /api/split {"key": "m"}`)
	r.ok(`POST /api/split {"key": "m"}`)
	regions := r.ok(`POST /api/split {"key_hex": "ff00"}`).Regions
	require.Len(t, regions, 3)
	require.Equal(t, []string{"m", `\xff\x00`, "ff00"}, []string{regions[1].Start, regions[2].Start, regions[2].StartHex})
	for range 2 {
		require.Equal(t, 3, r.ok(`POST /api/transfer {"region": %d, "store": 3}`, regions[1].ID).Regions[1].Leader)
	}
	r.fails(fmt.Sprintf(`POST /api/merge {"region": %d, "into": %d}`, regions[0].ID, regions[2].ID), 400, "not a neighbor")
	merged := r.ok(`POST /api/merge {"region": %d}`, regions[2].ID).Regions
	require.Len(t, merged, 2)
	require.Equal(t, regions[1].ID, merged[1].ID)

	r.ok("POST /api/stores/2/crash")
	r.fails(fmt.Sprintf(`POST /api/transfer {"region": %d, "store": 2}`, merged[1].ID), 409, "cannot take region")
}

func TestFaultsOfStoresAndPDLastUntilTheyAreEnded(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	require.Equal(t, 1, r.ok("GET /api/state").Regions[0].Leader)
	for _, step := range [][2]string{
		{"hang", "{hung false}"}, {"resume", "{running false}"}, {"isolate", "{running true}"},
		{"rejoin", "{running false}"}, {"hang", "{hung false}"}, {"restart", "{running false}"},
		{"crash", "{crashed false}"},
	} {
		state := r.ok("POST /api/stores/3/%s", step[0])
		require.Equal(t, "[{running false} {running false} "+step[1]+"]", fmt.Sprint(state.Stores), step[0])
	}
	r.fails("POST /api/stores/3/hang", 409, "has crashed")
	r.ok("GET /api/ready")
	require.Equal(t, "frozen", r.ok("POST /api/pd/freeze").PD.State)
	r.fails("GET /api/ready", 503, "PD is frozen")
	require.Equal(t, "running", r.ok("POST /api/pd/resume").PD.State)

	r.ok("POST /api/stores/1/crash")
	r.fails("GET /api/ready", 503, "has no working leader")
	r.fails(`POST /api/split {"key": "m"}`, 409, "cannot split now")
	r.ok("POST /api/pd/freeze")
	require.Equal(t, "[{running false} {running false} {running false}]", fmt.Sprint(r.ok("POST /api/heal").Stores))
	r.ok("GET /api/ready")
}

func TestScriptLosesTheReplyOfTheNextWriteAndEventsShowIt(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	db := r.open()
	before := r.ok("GET /api/events").Last
	r.ok(`POST /api/script {"line": "lose-reply verb=RawPut"}`)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- db.Raw().Put(ctx, []byte("<script>"), []byte("v")) }()
	for r.ok("GET /api/state").Script[0].Struck == 0 {
	}
	cancel()
	require.Error(t, <-result)
	value, err := db.Raw().Get(t.Context(), []byte("<script>"))
	require.NoError(t, err)
	require.Equal(t, "v", string(value))

	var faults []string
	for i, e := range r.ok("GET /api/events?after=%d", before).Events {
		require.Equal(t, before+1+uint64(i), e.Seq)
		if e.Kind == view.Fault {
			faults = append(faults, fmt.Sprint(e.Fault, " ", e.Verb, " ", e.Keys))
			require.Contains(t, e.Line, "!! reply-lost")
		}
	}
	require.Equal(t, []string{"reply-lost RawPut [<script>]"}, faults)
	_, picture := r.send("GET /picture")
	require.Contains(t, picture, `"fault":"reply-lost"`)
	require.NotContains(t, picture, `"<script>`)
}

func TestScriptDelaysTheWriteOfOneKey(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	raw := r.open().Raw()
	r.ok(`POST /api/script {"line": "delay by=1h verb=RawPut key=\"my key\""}`)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- raw.Put(ctx, []byte("my key"), []byte("v")) }()
	for r.ok("GET /api/state").Script[0].Struck == 0 {
	}
	require.NoError(t, raw.Put(t.Context(), []byte("other"), []byte("v")))
	_, err := raw.Get(t.Context(), []byte("my key"))
	require.ErrorIs(t, err, tikvx.ErrNotFound)
	cancel()
	require.Error(t, <-result)
}

func TestResetEmptiesTheClusterUnderAConnectedClient(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	db, ctx := r.open(), t.Context()
	r.ok(`POST /api/split {"key": "m"}`)
	require.NoError(t, put(ctx, db, "z"))
	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	require.NoError(t, err)
	defer tx.Rollback(ctx)
	_, err = tx.Lock(ctx, [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	r.ok("POST /api/stores/3/crash")
	require.Equal(t, "[{a pessimistic} {b pessimistic}]", fmt.Sprint(r.ok(`POST /api/script {"line": "busy"}`).Locks))

	state := r.ok("POST /api/reset")
	require.Equal(t, "1 0 [] [] running", fmt.Sprint(len(state.Regions), state.Keys, state.Locks, state.Script, " ",
		state.Stores[2].State))
	for _, e := range r.ok("GET /api/events").Events {
		require.NotEqual(t, "Prewrite", e.Verb)
	}
	snap, err := db.Snapshot(ctx)
	require.NoError(t, err)
	_, err = snap.Get(ctx, []byte("z"))
	require.ErrorIs(t, err, tikvx.ErrNotFound)
	require.NoError(t, put(ctx, db, "b")) // not the primary, which the transaction's next heartbeat locks again
}

func TestClassesOfRandomFaultsSwitchOnAndOff(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	on := func(state response) (names []string) {
		for _, f := range state.Faults {
			if f.On {
				names = append(names, f.Name)
			}
		}
		return names
	}
	require.Equal(t, []string{"slow", "busy"}, on(r.ok(`POST /api/faults {"on": ["busy", "slow"], "seed": 7}`)))
	state := r.ok(`POST /api/faults {"on": ["dial"], "off": ["slow"], "rarer": 20}`)
	require.Equal(t, []string{"dial", "busy"}, on(state))
	require.Equal(t, 20, state.Rarer)
	r.cluster.Do(func(w *sim.World) { require.Equal(t, sim.FaultsOf(sim.FaultDial, sim.FaultBusy), w.Faults()) })
	require.Empty(t, on(r.ok(`POST /api/faults {"off": ["all"]}`)))
	r.ok(`POST /api/faults {"on": ["busy"]}`)
	require.Empty(t, on(r.ok("POST /api/heal")))
	r.cluster.Do((*sim.World).Heal)
	r.fails(`POST /api/faults {"on": ["busy"]}`, 409, "for good")
}

func TestEventsAreBounded(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	r.cluster.Do(func(w *sim.World) {
		for i := range 10_500 {
			w.Report(view.Event{Kind: view.Note, Text: fmt.Sprint(i + 1)})
		}
		w.Report(view.Event{Kind: view.Note, Text: "10501", Keys: make([]string, 1000)})
	})
	for query, want := range map[string][2]int{
		"": {1000, 9501}, "?limit=99999": {10_000, 501}, "?after=10400&limit=1": {1, 100}, "?after=99999": {0, 0},
	} {
		list := r.ok("GET /api/events%s", query)
		require.Equal(t, want, [2]int{len(list.Events), int(list.Dropped)}, query)
		for i, e := range list.Events {
			if e.Text != fmt.Sprint(e.Seq) || len(e.Keys) > 16 || i > 0 && e.Seq != list.Events[i-1].Seq+1 {
				t.Fatalf("%s: event %d is %v", query, i, e)
			}
		}
	}
}

func TestBadRequestsGetTheReasonAndChangeNothing(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{})
	region := r.ok("GET /api/state").Regions[0].ID
	_, before := r.send("GET /api/state")
	for request, reason := range map[string]string{
		`split`:                                   `give either "key" or "key_hex"`,
		`split {"key": "a", "key_hex": "61"}`:     `give either`,
		`split {"key_hex": "6"}`:                  "hexadecimal",
		`split {"kye": "a"}`:                      `unknown field "kye"`,
		`split {"key": 1}`:                        `the field "key" needs a string, not this number`,
		`split {"key": "a"`:                       "unexpected EOF",
		`split {"key": "a"} {}`:                   "text after",
		`split null`:                              "must be a JSON object",
		`merge`:                                   `"region" is missing`,
		`merge {"region": -1}`:                    `"region" needs an unsigned integer of 64 bits, not this number -1`,
		`faults {"on": "all"}`:                    `"on" needs a list of strings`,
		`faults {"rarer": 4294967296}`:            "integer of 32 bits",
		`transfer {"region": 999, "store": 1}`:    "no region 999",
		`stores/4/crash`:                          `no store "4", only 1 to 3`,
		`stores/0/crash`:                          `no store "0"`,
		`stores/1/melt`:                           "only crash, restart",
		`pd/melt`:                                 "only freeze and resume",
		`script {"line": "# nothing"}`:            "must be a line of a fault script",
		`script {"line": "busy\nmelt"}`:           "line 2",
		`script {"line": "crash store=9"}`:        "can never match: there is no store 9",
		`faults`:                                  `give "on"`,
		`faults {"on": ["busy"], "off": ["nap"]}`: `no fault class "nap", only all, request-lost`,
		`faults {"rarer": 0}`:                     "at least 1",

		fmt.Sprintf(`merge {"region": %d}`, region):                "the only region",
		fmt.Sprintf(`transfer {"region": %d}`, region):             `"store" is missing`,
		fmt.Sprintf(`transfer {"region": %d, "store": 9}`, region): "no peer",
	} {
		r.fails("POST /api/"+request, 400, reason)
	}
	r.fails("GET /api/events?after=-1", 400, `"after"`)
	r.fails("GET /api/events?limit=all", 400, `"limit"`)
	r.fails("GET /api/reset", 405, "needs POST")
	r.fails("GET /api/none", 404, "no such path")
	r.fails(`POST /api/split {"key": "`+strings.Repeat("k", 64<<10)+`"}`, 413, "larger than")
	r.fails(`POST /api/script {"line": "`+strings.Repeat(`busy\n`, 1001)+`"}`, 409, "more than 1000 lines")
	_, after := r.send("GET /api/state")
	require.Equal(t, before, after)
}

func TestOtherOriginsAndHostsAreRefused(t *testing.T) {
	r := start(t, sim.Config{}, serve.Config{Advertise: "tikv.test"})
	for _, headers := range [][]string{
		{"Origin", "http://other.test"}, {"Origin", "null"}, {"Origin", "http://127.0.0.1:1"},
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "navigate"},
		{"Host", "other.test"}, {"Host", "localhost.other.test:80"},
		{"Host", "other.test", "Origin", "http://other.test", "Sec-Fetch-Site", "same-origin"},
	} {
		for _, request := range []string{"POST /api/stores/1/crash", "GET /api/events"} {
			status, _ := r.send(request, headers...)
			require.Equal(t, http.StatusForbidden, status, headers)
		}
	}
	require.Equal(t, "running", r.ok("GET /api/state").Stores[0].State)
	for _, headers := range [][]string{
		{"Origin", r.url, "Sec-Fetch-Site", "same-origin"}, {"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate"},
		{"Host", "localhost"}, {"Host", "[::1]"}, {"Host", "127.0.0.2:1"},
		{"Host", "TiKV.test:8080", "Origin", "http://tikv.test:8080"},
	} {
		status, page := r.send("GET /", headers...)
		require.Equal(t, http.StatusOK, status, headers)
		require.Contains(t, page, "<title>tikvx serve</title>")
	}
}
