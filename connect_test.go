package tikvx_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// addressMap is a dialer that translates addresses through routes. It fails for an address without a route.
type addressMap struct {
	routes map[string]string
	dialed sync.Map
}

// routesTo returns a dialer that reaches the servers of a cluster at their own addresses.
func routesTo(c *serve.Cluster) *addressMap {
	m := &addressMap{routes: map[string]string{c.PD(): c.PD()}}
	for id := ports.StoreID(1); c.Store(id) != ""; id++ {
		m.routes[c.Store(id)] = c.Store(id)
	}
	return m
}

func (m *addressMap) dial(ctx context.Context, address string) (net.Conn, error) {
	m.dialed.Store(address, true)
	if m.routes[address] == "" {
		return nil, errors.New("no route")
	}
	return new(net.Dialer).DialContext(ctx, "tcp", m.routes[address])
}

func (m *addressMap) hasDialed(address string) bool {
	_, ok := m.dialed.Load(address)
	return ok
}

// startAdvertisingProxy starts a proxy for PD and returns the proxy's address. In GetMembers responses the proxy
// replaces PD's address with advertised, which must have the same length.
func startAdvertisingProxy(t *testing.T, pd, advertised string) string {
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &h2c}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: pd})
	proxy.Transport, proxy.FlushInterval, proxy.ErrorLog = transport, -1, log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if path.Base(r.Request.URL.Path) != "GetMembers" {
			return nil
		}
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(pd), []byte(advertised))))
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := &http.Server{Protocols: &h2c, Handler: proxy}
	go server.Serve(l)
	t.Cleanup(func() {
		server.Close()
		transport.CloseIdleConnections()
	})
	return l.Addr().String()
}

// openAndUse opens a client, and checks that it can write a large value and read it back.
func openAndUse(t *testing.T, endpoints []string, opts ...tikvx.ClientOption) *tikvx.Client {
	db, err := tikvx.Open(t.Context(), endpoints, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	key, value := []byte("k"), bytes.Repeat([]byte("0123456789"), 20_000)
	require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, value) }))
	require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		got, err := tx.Get(ctx, key)
		require.Equal(t, value, got)
		return err
	}))
	require.NoError(t, db.Ping(t.Context()))
	return db
}

func TestDialerTranslatesAdvertisedAddresses(t *testing.T) {
	c := serveWorld(t, sim.Config{}, serve.Config{})
	inner := strings.Repeat("p", len(c.PD())-len(".invalid:1")) + ".invalid:1"
	outer := startAdvertisingProxy(t, c.PD(), inner)
	m := routesTo(c)
	delete(m.routes, c.PD())
	m.routes[outer] = outer
	_, err := tikvx.Open(t.Context(), []string{outer}, tikvx.WithDialer(m.dial))
	require.ErrorContains(t, err, "advertises the address "+inner+", which cannot be reached: no route")

	translating := routesTo(c)
	delete(translating.routes, c.PD())
	translating.routes[outer], translating.routes[inner] = outer, outer
	openAndUse(t, []string{outer}, tikvx.WithDialer(translating.dial))
	require.True(t, translating.hasDialed(inner))
	require.True(t, slices.ContainsFunc([]string{c.Store(1), c.Store(2), c.Store(3)}, translating.hasDialed))
}

// The test's certificates are valid for 127.0.0.1, and the dialer routes every connection there.
func TestTLSVerifiesTheAddressBeforeTranslation(t *testing.T) {
	authority := certs.New(t)
	c := serveWorld(t, sim.Config{}, serve.Config{TLS: authority.Server(tls.NoClientCert)})
	m := routesTo(c)
	m.routes["pd.invalid:1"] = c.PD()
	dialer, trust := tikvx.WithDialer(m.dial), tikvx.WithTLSConfig(&tls.Config{RootCAs: authority.Pool()})
	openAndUse(t, []string{c.PD()}, dialer, trust)
	_, err := tikvx.Open(t.Context(), []string{"pd.invalid:1"}, dialer, trust)
	require.ErrorContains(t, err, "wanted to match pd.invalid")
	named := tikvx.WithTLSConfig(&tls.Config{RootCAs: authority.Pool(), ServerName: "127.0.0.1"})
	openAndUse(t, []string{"pd.invalid:1"}, dialer, named)
}

func TestBrokenDialersAreErrors(t *testing.T) {
	for want, dial := range map[string]func(context.Context, string) (net.Conn, error){
		"the dialer panicked: bug":          func(context.Context, string) (net.Conn, error) { panic("bug") },
		"neither a connection nor an error": func(context.Context, string) (net.Conn, error) { return nil, nil },
	} {
		_, err := tikvx.Open(t.Context(), []string{unusedListener(t)}, tikvx.WithDialer(dial))
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.ErrorContains(t, err, want)
	}
}

func TestNilDialerIsTheDefault(t *testing.T) {
	c := serveWorld(t, sim.Config{}, serve.Config{})
	openAndUse(t, []string{c.PD()}, tikvx.WithDialer(new(addressMap).dial), tikvx.WithDialer(nil))
}

func TestOpenAcceptsParsedURL(t *testing.T) {
	authority, files := certs.New(t), certs.In(t.TempDir())
	authority.WriteCA(files)
	authority.WritePair(files)
	c := serveWorld(t, sim.Config{Keyspaces: []ports.Keyspace{{ID: 1, Name: "app"}}},
		serve.Config{TLS: authority.Server(tls.RequireAndVerifyClientCert)})
	query := url.Values{"keyspace": {"app"}, "ca": {files.CA}, "cert": {files.Cert}, "key": {files.Key}}
	endpoints, opts, err := tikvx.ParseURL("tikv://" + c.PD() + "?" + query.Encode())
	require.NoError(t, err)
	tx, err := openAndUse(t, endpoints, opts...).Begin(t.Context())
	require.NoError(t, err)
	require.NoError(t, tx.Put([]byte("k"), []byte("v")))
	id, err := tx.ID()
	require.NoError(t, err)
	require.Equal(t, "app", id.Keyspace)
	require.NoError(t, tx.Rollback(t.Context()))

	_, _, err = tikvx.ParseURL(c.PD())
	require.ErrorIs(t, err, tikvx.ErrMisuse)
	_, err = tikvx.Open(t.Context(), []string{"tikv://" + c.PD()})
	require.ErrorContains(t, err, "ParseURL")
}

// The client works with and without its edits of HTTP/2 frames. The stacks of the goroutines that read from PD and from
// the stores show whether it makes them.
func TestFrameEditsCanBeSwitchedOff(t *testing.T) {
	for name, option := range map[string]tikvx.ClientOption{"on": nil, "off": tikvx.WithoutFrameEdits()} {
		t.Run(name, func(t *testing.T) {
			openAndUse(t, []string{serveWorld(t, sim.Config{}, serve.Config{}).PD()}, option)
			stacks := make([]byte, 4<<20)
			edited := strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "dial.(*rewordingConn).Read(")
			require.Equal(t, option == nil, edited > 0, "%d connections edit frames", edited)
		})
	}
}

func TestSpreadConnectionsAreOpenedWithoutLoad(t *testing.T) {
	c := serveWorld(t, sim.Config{Stores: 1}, serve.Config{})
	var dials atomic.Int32
	db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithConnections(3), tikvx.WithSpreadConnections(),
		tikvx.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if address == c.Store(1) {
				dials.Add(1)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}))
	require.NoError(t, err)
	defer db.Close(context.Background())
	for i := 0; dials.Load() < 3; i++ {
		require.Less(t, i, 1000, "%d connections", dials.Load())
		_, err := db.Raw().Get(t.Context(), []byte("absent"))
		require.ErrorIs(t, err, tikvx.ErrNotFound)
	}
}
