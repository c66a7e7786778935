package serve_test

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/certs"
)

func startWith(t *testing.T, world sim.Config, cfg serve.Config) (*serve.Cluster, error) {
	w, err := sim.New(world)
	require.NoError(t, err)
	c, err := serve.Start(w, cfg)
	if err == nil {
		t.Cleanup(c.Close)
	}
	return c, err
}

// reservePorts listens on n consecutive ports, and returns the first port and the listeners. The ports are below the
// range from which systems assign free ports, so no other test takes one after its listener has been closed.
func reservePorts(t *testing.T, n int) (int, []net.Listener) {
	var listeners []net.Listener
	for port := 26100; port < 27000; port++ {
		l, err := net.Listen("tcp", loopback(port))
		if err != nil {
			listeners = nil
			continue
		}
		t.Cleanup(func() { _ = l.Close() })
		if listeners = append(listeners, l); len(listeners) == n {
			return port - n + 1, listeners
		}
	}
	t.Fatal("no free ports")
	return 0, nil
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

func TestStoresTakeThePortsAfterPDWhereTheseAreFree(t *testing.T) {
	port, reserved := reservePorts(t, 4)
	for _, i := range []int{0, 1, 3} {
		require.NoError(t, reserved[i].Close())
	}
	c, err := startWith(t, sim.Config{}, serve.Config{PD: loopback(port), NextPorts: true})
	require.NoError(t, err)
	require.Equal(t, []string{loopback(port + 1), loopback(port + 3)}, []string{c.Store(1), c.Store(3)})
	require.NotEqual(t, loopback(port+2), c.Store(2))
	code, _ := get(t, c.Store(2), "/status")
	require.Equal(t, http.StatusOK, code)
	c.Close()

	c, err = startWith(t, sim.Config{}, serve.Config{PD: loopback(port)})
	require.NoError(t, err)
	require.NotEqual(t, loopback(port+1), c.Store(1), "by default the stores take free ports")
}

func TestFixedStorePortsAreUsedOrStartFails(t *testing.T) {
	port, reserved := reservePorts(t, 3)
	require.NoError(t, reserved[0].Close())
	require.NoError(t, reserved[1].Close())
	cfg := serve.Config{StorePorts: strconv.Itoa(port+1) + "-" + strconv.Itoa(port+2) + ", " + strconv.Itoa(port)}
	_, err := startWith(t, sim.Config{}, cfg)
	require.ErrorContains(t, err, "store 2")

	require.NoError(t, reserved[2].Close())
	c, err := startWith(t, sim.Config{}, cfg)
	require.NoError(t, err, "the failed start has released its ports")
	for id, offset := range map[ports.StoreID]int{1: 1, 2: 2, 3: 0} {
		require.Equal(t, loopback(port+offset), c.Store(id))
	}
}

func TestInvalidConfigIsRejectedWithTheReason(t *testing.T) {
	for cfg, reason := range map[serve.Config]string{
		{StorePorts: "26001,26002"}:       "3 stores need 3 ports, not 2",
		{StorePorts: "26001-26002,26001"}: "port 26001 is listed twice",
		{StorePorts: "26003-26001"}:       "neither a port",
		{StorePorts: "26001,,70000"}:      "neither a port",
		{Advertise: "tikv:2379"}:          "without a port",
		{Advertise: "0.0.0.0"}:            "cannot be advertised",
	} {
		_, err := startWith(t, sim.Config{}, cfg)
		require.ErrorIs(t, err, serve.ErrConfig)
		require.ErrorContains(t, err, reason)
	}
}

func TestClientsGetTheAdvertisedHost(t *testing.T) {
	c, err := startWith(t, sim.Config{}, serve.Config{Advertise: "localhost"})
	require.NoError(t, err)
	require.Regexp(t, `^localhost:\d+$`, c.PD())
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	defer db.Close(t.Context())
	stores, err := db.Admin().Stores(t.Context())
	require.NoError(t, err)
	require.Regexp(t, `^localhost:\d+$`, stores[0].Address)
	require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v")))
}

func TestHTTPIsServedOverTLS(t *testing.T) {
	authority := certs.New(t)
	c, err := startWith(t, sim.Config{}, serve.Config{TLS: authority.Server(tls.NoClientCert)})
	require.NoError(t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority.Pool()}, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport}).Get("https://" + c.PD() + "/pd/api/v1/members")
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Contains(t, string(body), `"client_urls":["https://`+c.PD()+`"]`)
}

func TestCloseEndsSilentConnectionsAndWaitingRequests(t *testing.T) {
	c, _ := start(t, sim.Config{})
	c.Do(func(w *sim.World) { w.Hang(1) })
	var conns []net.Conn
	for _, sent := range []string{"", "GE", "GET /status HTTP/1.1\r\nHost: x\r\n\r\n"} {
		conn, err := net.Dial("tcp", c.Store(1))
		require.NoError(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, sent)
		require.NoError(t, err)
		conns = append(conns, conn)
	}
	code, _ := get(t, c.Store(1), "/none") // the server has accepted the earlier connections
	require.Equal(t, http.StatusNotFound, code)
	c.Close()
	for _, conn := range conns {
		n, err := conn.Read(make([]byte, 1))
		require.Error(t, err)
		require.Zero(t, n)
	}
}
