package serve_test

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

func newHTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
}

func get(t *testing.T, address, path string) (code int, body string) {
	t.Helper()
	resp, err := newHTTPClient().Get("http://" + address + path)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

func TestPDDescribesTheClusterOverHTTP(t *testing.T) {
	c, err := startWith(t, sim.Config{
		RawKeys: true, Splits: [][]byte{[]byte("m")}, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}},
	}, serve.Config{Version: "8.5.4"})
	require.NoError(t, err)
	for path, parts := range map[string][]string{
		"v1/members": {`"leader":{"name":"pd","member_id":1,"client_urls":["http://` + c.PD() + `"]}`},
		"v1/version": {`{"version":"v8.5.4"}`},
		"v1/stores": {
			`"count":3`, `"version":"8.5.4"`, `"status_address":"` + c.Store(2) + `"`, `"state_name":"Up"`, `"region_count":4`,
		},
		"v1/regions":                 {`"count":4`, `"end_key":"6D"`, `"start_key":"6D"`, `"role_name":"Voter"`},
		"v2/keyspaces":               {`"name":"DEFAULT"`, `"name":"app"`, `"next_page_token":""`},
		"v2/keyspaces?limit=1":       {`"name":"DEFAULT","state":"ENABLED"}],"next_page_token":"7"`},
		"v2/keyspaces?page_token=7":  {`[{"config":{"gc_management_type":"unified"},"id":7`},
		"v2/keyspaces/app":           {`"id":7`},
		"v2/keyspaces/id/7":          {`"name":"app"`},
		"v1/min-resolved-ts":         {`"is_real_time":true,"min_resolved_ts":`, `"stores_min_resolved_ts":null`},
		"v1/min-resolved-ts/9":       {`"min_resolved_ts":18446744073709551615`},
		"v1/min-resolved-ts?scope=2": {`"stores_min_resolved_ts":{"2":`},
	} {
		code, body := get(t, c.PD(), "/pd/api/"+path)
		require.Equal(t, http.StatusOK, code, path)
		for _, part := range parts {
			require.Contains(t, body, part, path)
		}
	}
	for path, want := range map[string]int{
		"v1/min-resolved-ts?scope=x": 400, "v2/keyspaces?limit=-1": 400, "v2/keyspaces/id/x": 400, "v2/keyspaces/none": 500,
	} {
		code, _ := get(t, c.PD(), "/pd/api/"+path)
		require.Equal(t, want, code, path)
	}
	require.Empty(t, c.Unsupported())
}

func TestMinResolvedTSIsNeitherZeroNorAheadOfPD(t *testing.T) {
	c, _ := start(t, sim.Config{SafeTSInterval: time.Second})
	_, body := get(t, c.PD(), "/pd/api/v1/min-resolved-ts?scope=cluster")
	var got struct {
		Least  ports.Timestamp         `json:"min_resolved_ts"`
		Stores map[int]ports.Timestamp `json:"stores_min_resolved_ts"`
	}
	require.NoError(t, json.Unmarshal([]byte(body), &got))
	require.Len(t, got.Stores, 3)
	require.NotZero(t, got.Least)
	allocated := ports.Timestamp(math.MaxUint64)
	c.Do(func(w *sim.World) { allocated = w.Allocated() })
	require.LessOrEqual(t, got.Least, allocated)
}

func TestStoresServeTheirConfigUntilTheyCrash(t *testing.T) {
	for api, want := range map[sim.API]string{
		sim.APIV1: `{"api-version":1,"enable-ttl":false}`, sim.APIV2: `{"api-version":2,"enable-ttl":true}`,
	} {
		c, _ := start(t, sim.Config{API: api})
		_, body := get(t, c.Store(1), "/config")
		require.Contains(t, body, `"storage":`+want)
		require.Contains(t, body, `"raft-entry-max-size":"8MiB"`)
		c.Do(func(w *sim.World) { w.Crash(1) })
		_, err := newHTTPClient().Get("http://" + c.Store(1) + "/status")
		require.Error(t, err)
	}
}

func TestUnsupportedCallsFailAtOnceAndAreLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	c, err := startWith(t, sim.Config{}, serve.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	pd, store := connect(t, c.PD()), connect(t, c.Store(1))
	for range 2 {
		code, _ := get(t, c.PD(), "/pd/api/v1/schedulers")
		require.Equal(t, http.StatusNotFound, code)
		_, err := pdpb.NewPDClient(pd).AllocID(t.Context(), &pdpb.AllocIDRequest{})
		require.Equal(t, codes.Unimplemented, status.Code(err))
		err = pd.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseGrant", &pdpb.AllocIDRequest{}, &pdpb.AllocIDResponse{})
		require.Equal(t, codes.Unimplemented, status.Code(err))
		err = store.Invoke(t.Context(), "/debugpb.Debug/Get", &pdpb.AllocIDRequest{}, &pdpb.AllocIDResponse{})
		require.Equal(t, codes.Unimplemented, status.Code(err))
	}
	want := []string{
		"GET /pd/api/v1/schedulers", "/pdpb.PD/AllocID", "/etcdserverpb.Lease/LeaseGrant", "/debugpb.Debug/Get",
	}
	require.Equal(t, want, c.Unsupported())
	c.Close()
	require.Equal(t, len(want), strings.Count(log.String(), "\n"))
}

func TestWebPagesOfOtherSitesAreRefusedAndClientsMayUseAnyName(t *testing.T) {
	c, err := startWith(t, sim.Config{}, serve.Config{Advertise: "localhost"})
	require.NoError(t, err)
	// send connects to address whatever the Host is. headers alternate between names and values.
	send := func(address, request, body string, headers []string) int {
		method, path, _ := strings.Cut(request, " ")
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, strings.NewReader(body))
		require.NoError(t, err)
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		req.Host = req.Header.Get("Host")
		resp, err := newHTTPClient().Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		return resp.StatusCode
	}
	const create = "POST /pd/api/v2/keyspaces"
	for _, headers := range [][]string{
		{"Origin", "http://other.test"}, {"Origin", "null"}, {"Origin", "http://localhost:1"},
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "navigate"},
		{"Host", "other.test:2379", "Origin", "http://other.test:2379"}, // DNS rebinding
	} {
		require.Equal(t, http.StatusForbidden, send(c.PD(), create, `{"name": "page"}`, headers), headers)
		require.Equal(t, http.StatusForbidden, send(c.PD(), "GET /unknown", "", headers), headers)
		require.Equal(t, http.StatusForbidden, send(c.Store(1), "GET /config", "", headers), headers)
	}
	_, keyspaces := get(t, c.PD(), "/pd/api/v2/keyspaces")
	require.NotContains(t, keyspaces, `"name":"page"`)
	require.Empty(t, c.Unsupported())

	for name, headers := range map[string][]string{
		"container": {"Host", "tikv:2379"}, "node": {"Host", "tikv:2379", "Sec-Fetch-Mode", "cors"},
		"typed": {"Sec-Fetch-Site", "none"},
		"own":   {"Host", "localhost:1", "Origin", "http://localhost:1", "Sec-Fetch-Site", "same-origin"},
	} {
		require.Equal(t, http.StatusOK, send(c.PD(), create, `{"name": "`+name+`"}`, headers), name)
		require.Equal(t, http.StatusOK, send(c.Store(1), "GET /config", "", headers), name)
	}
}
