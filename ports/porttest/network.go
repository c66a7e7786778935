package porttest

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

var networkContract = []clause[*NetworkRig]{
	{"a reply answers a request", serves},
	{"every request has one answer", oneAnswerEach},
	{"requests come from many goroutines", manySubmitters},
	{"a sink may submit", submitWithinPost},
	{"nothing of a request is kept", nothingKept},
	{"every field of a request reaches the store", fieldsArrive},
	{"a reply stands until it is released", repliesStand},
	{"the value of an owned reply stays", ownedValuesStay},
	{"a request that is never answered is lost at its deadline", lostAtDeadline},
	{"a deadline that has passed", deadlinePassed},
	{"a late answer is awaited", lateAnswers},
	{"a late answer is awaited while others come", slowCommand},
	{"a large request has time to reach its store", slowUpload},
	{"a store that hangs is given up", hungGivenUp},
	{"a store that hangs is given up, however soon callers give up", hungForHastyCallers},
	{"a request that cannot be sent is unsent", unsentNowhere},
	{"a store that cannot be reached refuses every request alike", refusedAgain},
	{"a store of another cluster has applied nothing", foreignRefuses},
	{"a store that serves is alive", probeAlive},
	{"a store that does not listen is not alive", probeNowhere},
	{"a store that hangs is not alive", probeHung},
	{"forgotten connections answer, and are made anew", forget},
	{"close answers everything", closeAnswers},
}

// unanswered expects Lost or Unsent, with a reason and in time.
func unanswered(t *testing.T, ev ports.Event, kind ports.EventKind, deadline ports.Instant) {
	t.Helper()
	if ev.Kind != kind || ev.Cause.Kind == ports.CauseNone || ev.Cause.Text == "" {
		t.Fatalf("got %s with cause %d", kinds([]ports.Event{ev}), ev.Cause.Kind)
	}
	if late := ev.Now.Sub(deadline); late > time.Second {
		t.Fatalf("answered %s after the deadline", late)
	}
}

func serves(t *testing.T, r *NetworkRig) {
	before := r.Clock.Now()
	box := newInbox(t, r.Host)
	r.put("a", "1", long, tok(1), box)
	written(t, box.awaitTok(tok(1)))
	r.get("a", long, tok(2), box)
	ev := box.awaitTok(tok(2))
	if got := value(t, ev); got != "1" {
		t.Fatalf("read %q", got)
	}
	r.get("absent", long, tok(3), box)
	if got := value(t, box.awaitTok(tok(3))); got != "" {
		t.Fatalf("read %q", got)
	}
	if ev.Now < before || ev.Now > r.Clock.Now() {
		t.Fatalf("answered at %d, between %d and %d", ev.Now, before, r.Clock.Now())
	}
}

func oneAnswerEach(t *testing.T, r *NetworkRig) {
	const n = 300
	box := newInbox(t, r.Host)
	for i := range n {
		r.put(fmt.Sprint(i), fmt.Sprint("value ", i), long, tok(i), box)
	}
	for i := range n {
		written(t, box.awaitTok(tok(i)))
	}
	for i := range n {
		r.get(fmt.Sprint(i), long, tok(n+i), box)
	}
	for i := range n {
		if got := value(t, box.awaitTok(tok(n+i))); got != fmt.Sprint("value ", i) {
			t.Fatalf("key %d holds %q", i, got)
		}
	}
	if got := len(box.all()); got != 2*n {
		t.Fatalf("%d answers to %d requests", got, 2*n)
	}
}

func manySubmitters(t *testing.T, r *NetworkRig) {
	if r.Step != nil {
		t.Log("this host has one goroutine")
	}
	const workers, each = 8, 50
	box := newInbox(t, r.Host)
	var done sync.WaitGroup
	for w := range workers {
		submit := func() {
			for i := range each {
				n := w*each + i
				r.put(fmt.Sprint(n), fmt.Sprint(n), long, tok(n), box)
			}
		}
		if r.Step != nil {
			submit()
			continue
		}
		done.Go(submit)
	}
	done.Wait()
	box.await(workers * each)
	for n := range workers * each {
		written(t, box.awaitTok(tok(n)))
	}
}

func submitWithinPost(t *testing.T, r *NetworkRig) {
	const n = 50
	box := newInbox(t, r.Host)
	box.then = func(ev ports.Event) {
		if next := int(ev.Tok.Gen) + 1; next < n {
			r.put(fmt.Sprint("chain ", next), "1", long, tok(next), box)
		}
	}
	r.put("chain 0", "1", long, tok(0), box)
	for i := range n {
		written(t, box.awaitTok(tok(i)))
	}
}

func nothingKept(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	sent := strings.Repeat("v", 1000)
	hdr := r.Header
	hdr.RequestSource = "porttest"
	req := r.way.write("porttest/kept", sent)
	r.Network.Submit(r.Endpoint, &hdr, req, r.Clock.Now().Add(long), tok(1), box)
	wipe(reflect.ValueOf(req).Elem())
	hdr = ports.Header{}
	written(t, box.awaitTok(tok(1)))
	r.get("kept", long, tok(2), box)
	if got := value(t, box.awaitTok(tok(2))); got != sent {
		t.Fatalf("the store got %q", got)
	}
}

func repliesStand(t *testing.T, r *NetworkRig) {
	const n = 64
	box := newInbox(t, r.Host)
	for i := range n {
		r.put(fmt.Sprint(i), fmt.Sprint("standing ", i), long, tok(i), box)
		written(t, box.awaitTok(tok(i)))
	}
	held := newInbox(t, r.Host)
	held.holds = true
	for round := range 3 {
		for i := range n {
			r.get(fmt.Sprint(i), long, tok(round*n+i), held)
		}
		held.await((round + 1) * n)
	}
	for _, ev := range held.all() {
		if got, want := value(t, ev), fmt.Sprint("standing ", int(ev.Tok.Gen)%n); got != want {
			t.Fatalf("a reply that was lent turned from %q into %q", want, got)
		}
	}
	for _, ev := range held.all() {
		if ev.Lease != nil {
			ev.Lease.Release()
		}
	}
}

func ownedValuesStay(t *testing.T, r *NetworkRig) {
	const n = 8
	box, held := newInbox(t, r.Host), newInbox(t, r.Host)
	held.holds = true
	content := func(i int) string { return string(bytes.Repeat([]byte{byte('a' + i)}, 10_000)) }
	for i := range n {
		r.put(fmt.Sprint(i), content(i), long, tok(i), box)
		written(t, box.awaitTok(tok(i)))
	}
	kept := map[int][]byte{}
	for round := range 3 {
		for i := range n {
			at := tok(round*n + i)
			r.get(fmt.Sprint(i), long, at, held)
			ev := held.awaitTok(at)
			if got := value(t, ev); got != content(i) {
				t.Fatalf("key %d holds %d bytes", i, len(got))
			}
			if reply, ok := ev.Reply.(*ports.RawGetReply); ok && reply.Owned {
				kept[round*n+i] = reply.Value
			}
			if ev.Lease != nil {
				ev.Lease.Release()
			}
		}
	}
	for at, got := range kept {
		if string(got) != content(at%n) {
			t.Fatalf("an owned value of %d bytes has changed", len(got))
		}
	}
}

func lostAtDeadline(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(1), box)
	box.awaitTok(tok(1))
	r.Hang()
	var deadline ports.Instant
	var ev ports.Event
	// On a busy machine a short deadline can pass before the request is sent. The next one gets more time.
	for n, d := 0, short; n < r.attempts(); n, d = n+1, 4*d {
		deadline = r.Clock.Now().Add(d)
		r.put("late", "1", d, tok(2+n), box)
		if ev = box.awaitTok(tok(2 + n)); ev.Kind != ports.EventUnsent || ev.Cause.Kind != ports.CauseTimeout {
			break
		}
	}
	unanswered(t, ev, ports.EventLost, deadline)
	if ev.Cause.Kind != ports.CauseTimeout && ev.Cause.Kind != ports.CauseHung {
		t.Fatalf("lost because of %d", ev.Cause.Kind)
	}
	if ev.Cause.Kind == ports.CauseTimeout && ev.Now < deadline {
		t.Fatalf("timed out %s before the deadline", deadline.Sub(ev.Now))
	}
	r.Continue()
	// The store answers in order: whatever it still says about the lost request comes before this answer.
	serveAgain(t, r, box, 10)
	if got := len(box.answers(ev.Tok)); got != 1 {
		t.Fatalf("%d answers to the lost request", got)
	}
}

// attempts is how often a clause may try what a pause of the process can spoil. Simulated time has no such pauses.
func (h Host) attempts() int {
	if h.Step != nil {
		return 1
	}
	return 3
}

// serveAgain expects that the store can be reached again before long.
func serveAgain(t *testing.T, r *NetworkRig, box *inbox, from int) {
	t.Helper()
	end := r.Clock.Now().Add(patience)
	for n := from; r.Clock.Now() < end; n++ {
		r.get("warm", 5*time.Second, tok(n), box)
		if ev := box.awaitTok(tok(n)); ev.Kind == ports.EventReply {
			return
		}
		pause(t, r.Host, 20*time.Millisecond)
	}
	t.Fatal("the store is not reached any more")
}

// pause lets time pass on the host's clock.
func pause(t *testing.T, host Host, d time.Duration) {
	box := newInbox(t, host)
	host.Clock.Arm(host.Clock.Now().Add(d), tok(0), box)
	box.awaitTok(tok(0))
}

func deadlinePassed(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(1), box)
	box.awaitTok(tok(1))
	r.Hang()
	r.put("passed", "1", -time.Millisecond, tok(2), box)
	ev := box.awaitTok(tok(2))
	if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent {
		t.Fatalf("got %s", kinds([]ports.Event{ev}))
	}
	unanswered(t, ev, ev.Kind, r.Clock.Now())
	r.Continue()
}

// lateAnswers: a request waits for its answer while nothing else is sent, whichever way it takes. gRPC carries commands
// without a form for batches in calls of their own.
func lateAnswers(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	key := []byte("porttest/slow")
	for i, req := range []ports.Request{&ports.RawGetKeyTTLRequest{Key: key}, &ports.RawGetRequest{Key: key}} {
		r.get("warm", long, tok(2*i), box)
		box.awaitTok(tok(2 * i))
		r.Hang()
		r.Network.Submit(r.Endpoint, &r.Header, req, r.Clock.Now().Add(long), tok(2*i+1), box)
		pause(t, r.Host, ports.SilenceLimit/10)
		r.Continue()
		ev := box.awaitTok(tok(2*i + 1))
		if ev.Kind != ports.EventReply || ev.Reply.Verb() != req.Verb() {
			t.Fatalf("%v: got %s, cause %s", req.Verb(), kinds([]ports.Event{ev}), ev.Cause.Text)
		}
	}
}

// slowCommand: a command that takes longer than all others keeps its connection.
func slowCommand(t *testing.T, r *NetworkRig) {
	if r.Stall == nil {
		t.Log("this rig has no slow commands")
		return
	}
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(0), box)
	box.awaitTok(tok(0))
	r.Stall()
	req := &ports.RawGetKeyTTLRequest{Key: []byte("porttest/slow")}
	r.Network.Submit(r.Endpoint, &r.Header, req, r.Clock.Now().Add(long), tok(1), box)
	for n := range 15 { // longer than a silence may last
		r.get("warm", long, tok(2+n), box)
		value(t, box.awaitTok(tok(2+n)))
		pause(t, r.Host, ports.SilenceLimit/4)
	}
	r.Continue()
	if ev := box.awaitTok(tok(1)); ev.Kind != ports.EventReply {
		t.Fatalf("got %s, cause %s", kinds([]ports.Event{ev}), ev.Cause.Text)
	}
}

// slowUpload: a store that answers probes may still be receiving a large request when it has been silent for longer
// than the limit.
func slowUpload(t *testing.T, r *NetworkRig) {
	if r.Clog == nil {
		t.Log("requests reach the stores of this rig at once")
		return
	}
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(0), box)
	box.awaitTok(tok(0))
	r.Clog()
	r.put("large", strings.Repeat("v", 1<<20), long, tok(1), box)
	pause(t, r.Host, 7*ports.SilenceLimit/2)
	r.Continue()
	written(t, box.awaitTok(tok(1)))
}

// hungGivenUp: requests to a hung store do not wait for their deadlines, neither those that it has taken nor new ones.
func hungGivenUp(t *testing.T, r *NetworkRig) {
	const n = 3
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(0), box)
	box.awaitTok(tok(0))
	r.Hang()
	for round := range 2 {
		limit := r.Clock.Now().Add(2*ports.SilenceLimit + ports.SilenceLimit/2)
		for i := range n {
			r.put("hung", "1", long, tok(1+round*n+i), box)
		}
		for i := range n {
			ev := box.awaitTok(tok(1 + round*n + i))
			if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent || ev.Now > limit {
				t.Fatalf("got %s %s after the limit", kinds([]ports.Event{ev}), ev.Now.Sub(limit))
			}
			if round == 0 && (ev.Kind != ports.EventLost || ev.Cause.Kind != ports.CauseHung) {
				t.Fatalf("got %s with cause %d", kinds([]ports.Event{ev}), ev.Cause.Kind)
			}
		}
	}
	r.Continue()
	serveAgain(t, r, box, 100)
	for n := range 2 * n {
		if got := len(box.answers(tok(1 + n))); got != 1 {
			t.Fatalf("%d answers to a request that was given up", got)
		}
	}
}

// hungForHastyCallers: callers whose deadlines are short do not keep, one after the other, the connection to a hung
// store. After a pause of the process the connection can end between two callers, so that none of them sees it.
func hungForHastyCallers(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(0), box)
	box.awaitTok(tok(0))
	for attempt := range r.attempts() {
		r.Hang()
		err := callHastily(t, r)
		r.Continue()
		serveAgain(t, r, newInbox(t, r.Host), 100)
		if err == nil {
			return
		}
		t.Logf("attempt %d: %v", attempt+1, err)
	}
	t.Fatal("no caller has learned in time that the store hangs")
}

// callHastily sends one request after the other to a hung store, until one is lost because the store is given up.
func callHastily(t *testing.T, r *NetworkRig) error {
	const deadline = 3 * ports.SilenceLimit / 10
	box := newInbox(t, r.Host)
	limit := r.Clock.Now().Add(2*ports.SilenceLimit + ports.SilenceLimit/2)
	for n := 1; ; n++ {
		r.get("hasty", deadline, tok(n), box)
		ev := box.awaitTok(tok(n))
		if ev.Now > limit {
			return fmt.Errorf("after %d callers the store is not given up", n)
		}
		if ev.Kind == ports.EventLost && ev.Cause.Kind == ports.CauseHung {
			return nil
		}
		if ev.Kind != ports.EventLost || ev.Cause.Kind != ports.CauseTimeout {
			return fmt.Errorf("got %s with cause %d", kinds([]ports.Event{ev}), ev.Cause.Kind)
		}
	}
}

func unsentNowhere(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	deadline := r.Clock.Now().Add(10 * time.Second)
	for i := range 10 {
		req := &ports.RawPutRequest{Key: []byte("porttest/nowhere"), Value: []byte("1")}
		r.Network.Submit(r.Nowhere, &r.Header, req, deadline, tok(i), box)
	}
	for i := range 10 {
		unanswered(t, box.awaitTok(tok(i)), ports.EventUnsent, deadline)
	}
}

// refusedAgain: calls that come one after the other to a store that cannot be reached are all unsent, soon and with the
// same cause, whichever way their requests take; other stores serve meanwhile.
func refusedAgain(t *testing.T, r *NetworkRig) {
	const rounds = 8
	box := newInbox(t, r.Host)
	key := []byte("porttest/refused")
	for round := range rounds {
		for way, req := range []ports.Request{
			&ports.RawPutRequest{Key: key, Value: []byte("1")}, &ports.RawGetKeyTTLRequest{Key: key},
		} {
			deadline := r.Clock.Now().Add(long)
			at := tok(3*round + way)
			r.Network.Submit(r.Nowhere, &r.Header, req, deadline, at, box)
			ev := box.awaitTok(at)
			unanswered(t, ev, ports.EventUnsent, deadline)
			if ev.Cause.Kind != ports.CauseConnection {
				t.Fatalf("round %d, way %d: unsent because of %d: %s", round, way, ev.Cause.Kind, ev.Cause.Text)
			}
		}
		r.get("served", long, tok(3*round+2), box)
		value(t, box.awaitTok(tok(3*round+2)))
	}
}

// foreignRefuses: a store of another cluster answers, so that it is alive, and says that the request is not for it.
func foreignRefuses(t *testing.T, r *NetworkRig) {
	if r.Foreign == (ports.Endpoint{}) {
		t.Log("this rig has no store of another cluster")
		return
	}
	box := newInbox(t, r.Host)
	for n := range 3 {
		req := &ports.RawPutRequest{Key: []byte("porttest/foreign"), Value: []byte("1")}
		deadline := r.Clock.Now().Add(long)
		r.Network.Submit(r.Foreign, &r.Header, req, deadline, tok(n), box)
		ev := box.awaitTok(tok(n))
		if ev.Kind != ports.EventLost && (n == 0 || ev.Kind != ports.EventUnsent) {
			t.Fatalf("got %s", kinds([]ports.Event{ev}))
		}
		unanswered(t, ev, ev.Kind, deadline)
		if ev.Cause.Kind != ports.CauseOtherCluster || ev.Cause.MayBeApplied() {
			t.Fatalf("unanswered because of %d", ev.Cause.Kind)
		}
	}
	if ev := r.probe(r.Foreign, 5*time.Second, tok(10), box); ev.Cause.Kind != ports.CauseNone {
		t.Fatalf("not alive: %s", ev.Cause.Text)
	}
}

func (r *NetworkRig) probe(to ports.Endpoint, d time.Duration, tok ports.Tok, box *inbox) ports.Event {
	box.t.Helper()
	deadline := r.Clock.Now().Add(d)
	r.Network.Probe(to, deadline, tok, box)
	ev := box.awaitTok(tok)
	if ev.Kind != ports.EventProbed {
		box.t.Fatalf("a probe was answered by %s", kinds([]ports.Event{ev}))
	}
	if late := ev.Now.Sub(deadline); late > time.Second {
		box.t.Fatalf("probed %s after the deadline", late)
	}
	return ev
}

func probeAlive(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	for i := range 3 {
		if ev := r.probe(r.Endpoint, 5*time.Second, tok(i), box); ev.Cause.Kind != ports.CauseNone {
			t.Fatalf("not alive: %s", ev.Cause.Text)
		}
	}
}

func probeNowhere(t *testing.T, r *NetworkRig) {
	if ev := r.probe(r.Nowhere, time.Second, tok(1), newInbox(t, r.Host)); ev.Cause.Kind == ports.CauseNone {
		t.Fatal("alive")
	}
}

func probeHung(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.Hang()
	if ev := r.probe(r.Endpoint, short, tok(1), box); ev.Cause.Kind == ports.CauseNone {
		t.Fatal("alive")
	}
	r.Continue()
	if ev := r.probe(r.Endpoint, 5*time.Second, tok(2), box); ev.Cause.Kind != ports.CauseNone {
		t.Fatalf("not alive: %s", ev.Cause.Text)
	}
}

func forget(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.Network.Forget(r.Nowhere)
	r.get("warm", long, tok(1), box)
	box.awaitTok(tok(1))
	r.Hang()
	deadline := r.Clock.Now().Add(10 * time.Second)
	r.put("forgotten", "1", 10*time.Second, tok(2), box)
	r.Network.Forget(r.Endpoint)
	ev := box.awaitTok(tok(2))
	if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent {
		t.Fatalf("got %s", kinds([]ports.Event{ev}))
	}
	unanswered(t, ev, ev.Kind, deadline)
	r.Continue()
	serveAgain(t, r, box, 10)
	if got := len(box.answers(tok(2))); got != 1 {
		t.Fatalf("%d answers to the request on the forgotten connection", got)
	}
}

func closeAnswers(t *testing.T, r *NetworkRig) {
	if r.Close == nil {
		t.Log("this adapter cannot be closed")
		return
	}
	const n = 20
	box := newInbox(t, r.Host)
	r.get("warm", long, tok(0), box)
	box.awaitTok(tok(0))
	r.Hang()
	for i := range n {
		r.put("closed", "1", long, tok(1+i), box)
	}
	r.Network.Probe(r.Endpoint, r.Clock.Now().Add(long), tok(100), box)
	r.Close()
	for i := range n {
		ev := box.awaitTok(tok(1 + i))
		if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent || ev.Cause.Kind != ports.CauseClosed {
			t.Fatalf("got %s with cause %d", kinds([]ports.Event{ev}), ev.Cause.Kind)
		}
	}
	if ev := box.awaitTok(tok(100)); ev.Kind != ports.EventProbed || ev.Cause.Kind == ports.CauseNone {
		t.Fatalf("the probe: %s", kinds([]ports.Event{ev}))
	}
	r.put("after", "1", long, tok(101), box)
	if ev := box.awaitTok(tok(101)); ev.Kind != ports.EventUnsent || ev.Cause.Kind != ports.CauseClosed {
		t.Fatalf("after close: %s", kinds([]ports.Event{ev}))
	}
	r.Network.Probe(r.Endpoint, r.Clock.Now().Add(long), tok(102), box)
	if ev := box.awaitTok(tok(102)); ev.Kind != ports.EventProbed || ev.Cause.Kind != ports.CauseClosed {
		t.Fatalf("after close: %s", kinds([]ports.Event{ev}))
	}
	r.Continue()
	if got := len(box.all()); got != n+4 {
		t.Fatalf("%d answers to %d questions", got, n+4)
	}
}
