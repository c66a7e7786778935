// Package steered tests a service against faults that it chooses: through the control port of `tikvx serve`, with
// interceptors, and in every order of two tasks. Written against b5bf1abb.
package steered

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/compat/tool"
)

// program is the path of the command tikvx.
var program string

func TestMain(m *testing.M) { os.Exit(tool.Main(m, &program)) }

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(ctx context.Context, db *tikvx.Client, key, value string, opts ...tikvx.TxnOption) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte(key), []byte(value))
	}, opts...)
}

// serve starts the command, and returns the address of PD and the URL of the control port.
func serve(t *testing.T, flags ...string) (pd, url string) {
	args := append([]string{"serve", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0"}, flags...)
	cmd := exec.CommandContext(t.Context(), program, args...)
	out, err1 := cmd.StdoutPipe()
	messages, err2 := cmd.StderrPipe()
	ok(t, errors.Join(err1, err2, cmd.Start()))
	t.Cleanup(func() { _ = cmd.Wait() })
	pd, err := bufio.NewReader(out).ReadString('\n')
	ok(t, err)
	for lines := bufio.NewScanner(messages); url == "" && lines.Scan(); {
		url = regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(lines.Text())
	}
	go io.Copy(io.Discard, messages)
	return strings.TrimSpace(pd), url
}

// state has what the test needs of the control port's responses.
type state struct {
	PD     struct{ Address, State string }
	Stores []struct {
		ID    int
		State string
	}
	Regions []struct {
		ID, Leader int
		Start, End string
	}
	Script []struct {
		Line   string
		Struck int
	}
	Events []struct {
		Seq               int
		Kind, Verb, Fault string
	}
	Keys, Last int
	Error      string
}

type port struct {
	*testing.T
	url string
}

// call expects a status of a request such as "GET /api/state".
func (p port) call(status int, route, body string) (s state) {
	p.Helper()
	method, path, _ := strings.Cut(route, " ")
	request, err := http.NewRequest(method, p.url+path, strings.NewReader(body))
	ok(p.T, err)
	response, err := http.DefaultClient.Do(request)
	ok(p.T, err)
	defer response.Body.Close()
	ok(p.T, json.NewDecoder(response.Body).Decode(&s))
	if response.StatusCode != status || (s.Error == "") != (status == 200) {
		p.Fatalf("%s %s: status %d, want %d: %s", route, body, response.StatusCode, status, s.Error)
	}
	return s
}

func TestControlPort(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	pd, url := serve(t)
	p := port{t, url}
	p.call(200, "GET /api/ready", "")
	if s := p.call(200, "GET /api/state", ""); s.PD.Address != pd || s.PD.State != "running" || len(s.Stores) != 3 {
		t.Errorf("%+v", s)
	}
	endpoints, opts, err := tikvx.ParseURL("tikv://" + pd + "?disableGC=true")
	ok(t, err)
	db, err := tikvx.Open(ctx, endpoints, append(opts, tikvx.WithStoreLimit(2), tikvx.WithCompression())...)
	ok(t, err)
	defer db.Close(ctx)

	s := p.call(200, "POST /api/split", `{"key": "m"}`)
	if len(s.Regions) != 2 || s.Regions[0].End != "m" || s.Regions[1].Start != "m" {
		t.Fatalf("%+v", s.Regions)
	}
	s = p.call(200, "POST /api/transfer", fmt.Sprintf(`{"region": %d, "store": 2}`, s.Regions[1].ID))
	if s.Regions[1].Leader != 2 {
		t.Errorf("%+v", s.Regions)
	}

	// The store is busy for the first prewrite, and the client goes on.
	seen := p.call(200, "GET /api/events?limit=1", "").Last
	p.call(200, "POST /api/script", `{"line": "busy verb=Prewrite"}`)
	ok(t, put(ctx, db, "order", "paid"))
	if s = p.call(200, "GET /api/state", ""); s.Keys != 1 || len(s.Script) != 1 || s.Script[0].Struck != 1 {
		t.Errorf("%+v", s)
	}
	kinds := map[string]bool{}
	for _, e := range p.call(200, fmt.Sprint("GET /api/events?after=", seen), "").Events {
		kinds[e.Kind] = kinds[e.Kind] || e.Verb == "Prewrite" && e.Seq > seen
	}
	if !kinds["send"] || !kinds["execute"] || !kinds["reply"] {
		t.Errorf("the events of prewrites: %v", kinds)
	}

	if s = p.call(200, "POST /api/stores/2/crash", ""); s.Stores[1].ID != 2 || s.Stores[1].State != "crashed" {
		t.Errorf("%+v", s.Stores)
	}
	p.call(409, "POST /api/stores/2/hang", "")
	p.call(400, "POST /api/stores/9/crash", "")
	p.call(400, "POST /api/script", `{"line": "explode"}`)
	if s = p.call(200, "POST /api/heal", ""); s.Stores[1].State != "running" {
		t.Errorf("%+v", s.Stores)
	}
	value, err := db.Get(ctx, []byte("order"))
	if err != nil || string(value) != "paid" {
		t.Errorf("%q, %v", value, err)
	}

	if s = p.call(200, "POST /api/reset", ""); s.Keys != 0 || len(s.Regions) != 1 {
		t.Errorf("%+v", s)
	}
	if _, err := db.Get(ctx, []byte("order")); !errors.Is(err, tikvx.ErrNotFound) {
		t.Error(err)
	}
}

// The cluster advertises a name, which a dialer gets unresolved and turns into an address.
func TestDialer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	pd, _ := serve(t, "--advertise", "localhost", "--stores", "1")
	var hosts sync.Map
	db, err := tikvx.Open(ctx, []string{pd}, tikvx.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(address)
		hosts.Store(host, true)
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort("127.0.0.1", port))
	}))
	ok(t, err)
	defer db.Close(ctx)
	ok(t, put(ctx, db, "order", "paid"))
	if _, found := hosts.Load("localhost"); !found || !strings.HasPrefix(pd, "localhost:") {
		t.Error("the advertised name was not used:", pd)
	}
}

// The replies to a commit are lost. Its outcome is unknown, and can be found out later.
func TestInterceptor(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		remove := w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
		})
		brief, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := put(brief, db, "order", "paid")
		id, named := tikvx.TxnIDOf(err)
		if tikvx.OutcomeOf(err) != tikvx.Unknown || !named {
			w.Errorf("%v", err)
		}
		remove()
		_, err = db.ResolveOutcome(w.Context(), id)
		w.NoErr(err)

		w.Intercept(ports.VerbGet, func(x *sim.Exchange) { x.Answer(&ports.GetReply{Value: []byte("forged")}) })
		if value, err := db.Get(w.Context(), []byte("order")); string(value) != "forged" {
			w.Errorf("%q, %v", value, err)
		}
	})
	for _, f := range r.Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}

// Two guests look for a free room, 200 ms apart. Only a reordering lets their transactions overlap.
func TestEveryOrder(t *testing.T) {
	t.Chdir(t.TempDir())
	bookings := func(bounds sim.Bounds, guarded bool) (most int) {
		simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, db *tikvx.Client) {
			booked := 0
			for i, guest := range []string{"ada", "bob"} {
				w.Go(guest, func(ctx context.Context) error {
					time.Sleep(time.Duration(i) * 200 * time.Millisecond)
					free := false
					err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						free = false
						for _, err := range tx.Scan(ctx, tikvx.Prefix([]byte("room/"))) {
							return err
						}
						if free = true; guarded {
							w.NoErr(tx.Put([]byte("guard"), []byte(guest)))
						}
						return tx.Put([]byte("room/"+guest), []byte("booked"))
					})
					if free {
						booked++
					}
					return err
				})
			}
			w.Wait()
			most = max(most, booked)
		})
		return most
	}
	reordered := sim.Bounds{Reorderings: 1}
	got := fmt.Sprint(bookings(reordered, false), bookings(reordered, true))
	if got != "2 1" {
		t.Errorf("bookings without and with a guard: %s, want 2 1", got)
	}
}
