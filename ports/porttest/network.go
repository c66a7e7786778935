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

var networkContract = []testCase[*NetworkRig]{
	{"a reply answers a request", checkReply},
	{"every request has one answer", checkOneEventPerRequest},
	{"requests come from many goroutines", checkConcurrentSubmit},
	{"a sink may submit", checkSubmitWithinPost},
	{"nothing of a request is kept", checkRequestNotRetained},
	{"every field of a request reaches the store", checkAllFieldsArrive},
	{"a reply stands until it is released", checkReplyValidUntilRelease},
	{"the value of an owned reply stays", checkOwnedValueSurvivesRelease},
	{"a request that is never answered is lost at its deadline", checkLostAtDeadline},
	{"a deadline that has passed", checkExpiredDeadline},
	{"a late answer is awaited", checkLateReply},
	{"a late answer is awaited while others come", checkSlowCommand},
	{"a large request has time to reach its store", checkSlowUpload},
	{"a store that hangs is given up", checkHungStore},
	{"a store that hangs is given up, however soon callers give up", checkHungStoreShortDeadlines},
	{"a request that cannot be sent is unsent", checkUnsent},
	{"a store that cannot be reached refuses every request alike", checkRepeatedUnsent},
	{"a store of another cluster has applied nothing", checkOtherCluster},
	{"a store that serves is alive", checkProbeAlive},
	{"a store that does not listen is not alive", checkProbeUnreachable},
	{"a store that hangs is not alive", checkProbeHung},
	{"forgotten connections answer, and are made anew", checkForget},
	{"close answers everything", checkCloseFailsRequests},
}

// expectNoReply checks that ev has the given kind (Lost or Unsent), has a cause, and was posted by the deadline.
func expectNoReply(t *testing.T, ev ports.Event, kind ports.EventKind, deadline ports.Instant) {
	t.Helper()
	if ev.Kind != kind || ev.Cause.Kind == ports.CauseNone || ev.Cause.Text == "" {
		t.Fatalf("got %s with cause %v", describeEvents([]ports.Event{ev}), ev.Cause.Kind)
	}
	if late := ev.Now.Sub(deadline); late > time.Second {
		t.Fatalf("answered %s after the deadline", late)
	}
}

func checkReply(t *testing.T, r *NetworkRig) {
	before := r.Clock.Now()
	box := newInbox(t, r.Host)
	r.put("a", "1", longTimeout, tok(1), box)
	expectWritten(t, box.awaitTok(tok(1)))
	r.get("a", longTimeout, tok(2), box)
	ev := box.awaitTok(tok(2))
	if got := expectValue(t, ev); got != "1" {
		t.Fatalf("read %q", got)
	}
	r.get("absent", longTimeout, tok(3), box)
	if got := expectValue(t, box.awaitTok(tok(3))); got != "" {
		t.Fatalf("read %q", got)
	}
	if ev.Now < before || ev.Now > r.Clock.Now() {
		t.Fatalf("answered at %d, between %d and %d", ev.Now, before, r.Clock.Now())
	}
}

func checkOneEventPerRequest(t *testing.T, r *NetworkRig) {
	const n = 300
	box := newInbox(t, r.Host)
	for i := range n {
		r.put(fmt.Sprint(i), fmt.Sprint("value ", i), longTimeout, tok(i), box)
	}
	for i := range n {
		expectWritten(t, box.awaitTok(tok(i)))
	}
	for i := range n {
		r.get(fmt.Sprint(i), longTimeout, tok(n+i), box)
	}
	for i := range n {
		if got := expectValue(t, box.awaitTok(tok(n+i))); got != fmt.Sprint("value ", i) {
			t.Fatalf("key %d holds %q", i, got)
		}
	}
	if got := len(box.all()); got != 2*n {
		t.Fatalf("%d events for %d requests", got, 2*n)
	}
}

func checkConcurrentSubmit(t *testing.T, r *NetworkRig) {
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
				r.put(fmt.Sprint(n), fmt.Sprint(n), longTimeout, tok(n), box)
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
		expectWritten(t, box.awaitTok(tok(n)))
	}
}

func checkSubmitWithinPost(t *testing.T, r *NetworkRig) {
	const n = 50
	box := newInbox(t, r.Host)
	box.onPost = func(ev ports.Event) {
		if next := int(ev.Tok.Gen) + 1; next < n {
			r.put(fmt.Sprint("chain ", next), "1", longTimeout, tok(next), box)
		}
	}
	r.put("chain 0", "1", longTimeout, tok(0), box)
	for i := range n {
		expectWritten(t, box.awaitTok(tok(i)))
	}
}

func checkRequestNotRetained(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	sent := strings.Repeat("v", 1000)
	hdr := r.Header
	hdr.RequestSource = "porttest"
	req := r.mode.write("porttest/kept", sent)
	r.Network.Submit(r.Endpoint, &hdr, req, r.Clock.Now().Add(longTimeout), tok(1), box)
	wipe(reflect.ValueOf(req).Elem())
	hdr = ports.Header{}
	expectWritten(t, box.awaitTok(tok(1)))
	r.get("kept", longTimeout, tok(2), box)
	if got := expectValue(t, box.awaitTok(tok(2))); got != sent {
		t.Fatalf("the store got %q", got)
	}
}

func checkReplyValidUntilRelease(t *testing.T, r *NetworkRig) {
	const n = 64
	box := newInbox(t, r.Host)
	for i := range n {
		r.put(fmt.Sprint(i), fmt.Sprint("standing ", i), longTimeout, tok(i), box)
		expectWritten(t, box.awaitTok(tok(i)))
	}
	held := newInbox(t, r.Host)
	held.keepLeases = true
	for round := range 3 {
		for i := range n {
			r.get(fmt.Sprint(i), longTimeout, tok(round*n+i), held)
		}
		held.await((round + 1) * n)
	}
	for _, ev := range held.all() {
		if got, want := expectValue(t, ev), fmt.Sprint("standing ", int(ev.Tok.Gen)%n); got != want {
			t.Fatalf("an unreleased reply changed from %q to %q", want, got)
		}
	}
	for _, ev := range held.all() {
		if ev.Lease != nil {
			ev.Lease.Release()
		}
	}
}

func checkOwnedValueSurvivesRelease(t *testing.T, r *NetworkRig) {
	const n = 8
	box, held := newInbox(t, r.Host), newInbox(t, r.Host)
	held.keepLeases = true
	content := func(i int) string { return string(bytes.Repeat([]byte{byte('a' + i)}, 10_000)) }
	for i := range n {
		r.put(fmt.Sprint(i), content(i), longTimeout, tok(i), box)
		expectWritten(t, box.awaitTok(tok(i)))
	}
	kept := map[int][]byte{}
	for round := range 3 {
		for i := range n {
			at := tok(round*n + i)
			r.get(fmt.Sprint(i), longTimeout, at, held)
			ev := held.awaitTok(at)
			if got := expectValue(t, ev); got != content(i) {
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

func checkLostAtDeadline(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(1), box)
	box.awaitTok(tok(1))
	r.Hang()
	var deadline ports.Instant
	var ev ports.Event
	// On a busy machine a short deadline can pass before the request is sent, so each retry gets a longer timeout.
	for n, d := 0, shortTimeout; n < r.maxAttempts(); n, d = n+1, 4*d {
		deadline = r.Clock.Now().Add(d)
		r.put("late", "1", d, tok(2+n), box)
		if ev = box.awaitTok(tok(2 + n)); ev.Kind != ports.EventUnsent || ev.Cause.Kind != ports.CauseTimeout {
			break
		}
	}
	expectNoReply(t, ev, ports.EventLost, deadline)
	if ev.Cause.Kind != ports.CauseTimeout && ev.Cause.Kind != ports.CauseHung {
		t.Fatalf("lost because of %d", ev.Cause.Kind)
	}
	if ev.Cause.Kind == ports.CauseTimeout && ev.Now < deadline {
		t.Fatalf("timed out %s before the deadline", deadline.Sub(ev.Now))
	}
	r.Continue()
	// The store responds in order, so any late reply to the lost request arrives before this reply.
	awaitReachable(t, r, box, 10)
	if got := len(box.eventsFor(ev.Tok)); got != 1 {
		t.Fatalf("%d events for the lost request", got)
	}
}

// maxAttempts returns how often a test may repeat a step that a pause of the process can disturb. Simulated time has no
// such pauses.
func (h Host) maxAttempts() int {
	if h.Step != nil {
		return 1
	}
	return 3
}

// awaitReachable retries a read until the store responds again. It uses the tokens from firstTok on.
func awaitReachable(t *testing.T, r *NetworkRig, box *inbox, firstTok int) {
	t.Helper()
	end := r.Clock.Now().Add(waitTimeout)
	for n := firstTok; r.Clock.Now() < end; n++ {
		r.get("warm", 5*time.Second, tok(n), box)
		if ev := box.awaitTok(tok(n)); ev.Kind == ports.EventReply {
			return
		}
		sleep(t, r.Host, 20*time.Millisecond)
	}
	t.Fatal("the store is still unreachable")
}

// sleep waits for d on the host's clock.
func sleep(t *testing.T, host Host, d time.Duration) {
	box := newInbox(t, host)
	host.Clock.Arm(host.Clock.Now().Add(d), tok(0), box)
	box.awaitTok(tok(0))
}

func checkExpiredDeadline(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(1), box)
	box.awaitTok(tok(1))
	r.Hang()
	r.put("passed", "1", -time.Millisecond, tok(2), box)
	ev := box.awaitTok(tok(2))
	if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent {
		t.Fatalf("got %s", describeEvents([]ports.Event{ev}))
	}
	expectNoReply(t, ev, ev.Kind, r.Clock.Now())
	r.Continue()
}

// checkLateReply checks that a request waits for a slow reply on an otherwise idle connection, both as a unary call and
// on the BatchCommands stream.
func checkLateReply(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	key := []byte("porttest/slow")
	for i, req := range []ports.Request{&ports.RawGetKeyTTLRequest{Key: key}, &ports.RawGetRequest{Key: key}} {
		r.get("warm", longTimeout, tok(2*i), box)
		box.awaitTok(tok(2 * i))
		r.Hang()
		r.Network.Submit(r.Endpoint, &r.Header, req, r.Clock.Now().Add(longTimeout), tok(2*i+1), box)
		sleep(t, r.Host, ports.SilenceLimit/10)
		r.Continue()
		ev := box.awaitTok(tok(2*i + 1))
		if ev.Kind != ports.EventReply || ev.Reply.Verb() != req.Verb() {
			t.Fatalf("%v: got %s, cause %s", req.Verb(), describeEvents([]ports.Event{ev}), ev.Cause.Text)
		}
	}
}

// checkSlowCommand checks that a slow command does not fail while the store responds to other requests.
func checkSlowCommand(t *testing.T, r *NetworkRig) {
	if r.Stall == nil {
		t.Log("this fixture has no slow commands")
		return
	}
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(0), box)
	box.awaitTok(tok(0))
	r.Stall()
	req := &ports.RawGetKeyTTLRequest{Key: []byte("porttest/slow")}
	r.Network.Submit(r.Endpoint, &r.Header, req, r.Clock.Now().Add(longTimeout), tok(1), box)
	for n := range 15 { // in total, longer than the detection of a hung store
		r.get("warm", longTimeout, tok(2+n), box)
		expectValue(t, box.awaitTok(tok(2+n)))
		sleep(t, r.Host, ports.SilenceLimit/4)
	}
	r.Continue()
	if ev := box.awaitTok(tok(1)); ev.Kind != ports.EventReply {
		t.Fatalf("got %s, cause %s", describeEvents([]ports.Event{ev}), ev.Cause.Text)
	}
}

// checkSlowUpload checks that a large request does not fail while the store responds to probes, even if the store sends
// nothing else for longer than SilenceLimit.
func checkSlowUpload(t *testing.T, r *NetworkRig) {
	if r.Clog == nil {
		t.Log("this fixture cannot delay requests")
		return
	}
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(0), box)
	box.awaitTok(tok(0))
	r.Clog()
	r.put("large", strings.Repeat("v", 1<<20), longTimeout, tok(1), box)
	sleep(t, r.Host, 7*ports.SilenceLimit/2)
	r.Continue()
	expectWritten(t, box.awaitTok(tok(1)))
}

// checkHungStore checks that requests to a hung store fail long before their deadlines. This applies to requests in
// flight and to new requests.
func checkHungStore(t *testing.T, r *NetworkRig) {
	const n = 3
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(0), box)
	box.awaitTok(tok(0))
	r.Hang()
	for round := range 2 {
		limit := r.Clock.Now().Add(2*ports.SilenceLimit + ports.SilenceLimit/2)
		for i := range n {
			r.put("hung", "1", longTimeout, tok(1+round*n+i), box)
		}
		for i := range n {
			ev := box.awaitTok(tok(1 + round*n + i))
			if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent || ev.Now > limit {
				t.Fatalf("got %s %s after the limit", describeEvents([]ports.Event{ev}), ev.Now.Sub(limit))
			}
			if round == 0 && (ev.Kind != ports.EventLost || ev.Cause.Kind != ports.CauseHung) {
				t.Fatalf("got %s with cause %v", describeEvents([]ports.Event{ev}), ev.Cause.Kind)
			}
		}
	}
	r.Continue()
	awaitReachable(t, r, box, 100)
	for n := range 2 * n {
		if got := len(box.eventsFor(tok(1 + n))); got != 1 {
			t.Fatalf("%d events for a request to a hung store", got)
		}
	}
}

// checkHungStoreShortDeadlines checks that a series of requests with short deadlines does not prevent the detection of
// a hung store. After a pause of the process, the connection can close between two requests so that no request sees
// CauseHung. The test therefore makes several attempts.
func checkHungStoreShortDeadlines(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(0), box)
	box.awaitTok(tok(0))
	for attempt := range r.maxAttempts() {
		r.Hang()
		err := sendUntilHung(t, r)
		r.Continue()
		awaitReachable(t, r, newInbox(t, r.Host), 100)
		if err == nil {
			return
		}
		t.Logf("attempt %d: %v", attempt+1, err)
	}
	t.Fatal("no request failed with CauseHung in time")
}

// sendUntilHung sends requests with short deadlines to a hung store, one at a time, until one fails with CauseHung.
func sendUntilHung(t *testing.T, r *NetworkRig) error {
	const deadline = 3 * ports.SilenceLimit / 10
	box := newInbox(t, r.Host)
	limit := r.Clock.Now().Add(2*ports.SilenceLimit + ports.SilenceLimit/2)
	for n := 1; ; n++ {
		r.get("hasty", deadline, tok(n), box)
		ev := box.awaitTok(tok(n))
		if ev.Now > limit {
			return fmt.Errorf("the hung store is not detected after %d requests", n)
		}
		if ev.Kind == ports.EventLost && ev.Cause.Kind == ports.CauseHung {
			return nil
		}
		if ev.Kind != ports.EventLost || ev.Cause.Kind != ports.CauseTimeout {
			return fmt.Errorf("got %s with cause %v", describeEvents([]ports.Event{ev}), ev.Cause.Kind)
		}
	}
}

func checkUnsent(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	deadline := r.Clock.Now().Add(10 * time.Second)
	for i := range 10 {
		req := &ports.RawPutRequest{Key: []byte("porttest/nowhere"), Value: []byte("1")}
		r.Network.Submit(r.Nowhere, &r.Header, req, deadline, tok(i), box)
	}
	for i := range 10 {
		expectNoReply(t, box.awaitTok(tok(i)), ports.EventUnsent, deadline)
	}
}

// checkRepeatedUnsent checks that consecutive requests to an unreachable store all end as Unsent with CauseConnection,
// both on the stream and as unary calls. Another store keeps serving meanwhile.
func checkRepeatedUnsent(t *testing.T, r *NetworkRig) {
	const rounds = 8
	box := newInbox(t, r.Host)
	key := []byte("porttest/refused")
	for round := range rounds {
		for way, req := range []ports.Request{
			&ports.RawPutRequest{Key: key, Value: []byte("1")}, &ports.RawGetKeyTTLRequest{Key: key},
		} {
			deadline := r.Clock.Now().Add(longTimeout)
			at := tok(3*round + way)
			r.Network.Submit(r.Nowhere, &r.Header, req, deadline, at, box)
			ev := box.awaitTok(at)
			expectNoReply(t, ev, ports.EventUnsent, deadline)
			if ev.Cause.Kind != ports.CauseConnection {
				t.Fatalf("round %d, way %d: unsent because of %d: %s", round, way, ev.Cause.Kind, ev.Cause.Text)
			}
		}
		r.get("served", longTimeout, tok(3*round+2), box)
		expectValue(t, box.awaitTok(tok(3*round+2)))
	}
}

// checkOtherCluster checks that a store of another cluster rejects requests with CauseOtherCluster, but counts as alive
// in a probe.
func checkOtherCluster(t *testing.T, r *NetworkRig) {
	if r.Foreign == (ports.Endpoint{}) {
		t.Log("this fixture has no store of another cluster")
		return
	}
	box := newInbox(t, r.Host)
	for n := range 3 {
		req := &ports.RawPutRequest{Key: []byte("porttest/foreign"), Value: []byte("1")}
		deadline := r.Clock.Now().Add(longTimeout)
		r.Network.Submit(r.Foreign, &r.Header, req, deadline, tok(n), box)
		ev := box.awaitTok(tok(n))
		if ev.Kind != ports.EventLost && (n == 0 || ev.Kind != ports.EventUnsent) {
			t.Fatalf("got %s", describeEvents([]ports.Event{ev}))
		}
		expectNoReply(t, ev, ev.Kind, deadline)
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
		box.t.Fatalf("a probe was answered by %s", describeEvents([]ports.Event{ev}))
	}
	if late := ev.Now.Sub(deadline); late > time.Second {
		box.t.Fatalf("probed %s after the deadline", late)
	}
	return ev
}

func checkProbeAlive(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	for i := range 3 {
		if ev := r.probe(r.Endpoint, 5*time.Second, tok(i), box); ev.Cause.Kind != ports.CauseNone {
			t.Fatalf("not alive: %s", ev.Cause.Text)
		}
	}
}

func checkProbeUnreachable(t *testing.T, r *NetworkRig) {
	if ev := r.probe(r.Nowhere, time.Second, tok(1), newInbox(t, r.Host)); ev.Cause.Kind == ports.CauseNone {
		t.Fatal("alive")
	}
}

func checkProbeHung(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.Hang()
	if ev := r.probe(r.Endpoint, shortTimeout, tok(1), box); ev.Cause.Kind == ports.CauseNone {
		t.Fatal("alive")
	}
	r.Continue()
	if ev := r.probe(r.Endpoint, 5*time.Second, tok(2), box); ev.Cause.Kind != ports.CauseNone {
		t.Fatalf("not alive: %s", ev.Cause.Text)
	}
}

func checkForget(t *testing.T, r *NetworkRig) {
	box := newInbox(t, r.Host)
	r.Network.Forget(r.Nowhere)
	r.get("warm", longTimeout, tok(1), box)
	box.awaitTok(tok(1))
	r.Hang()
	deadline := r.Clock.Now().Add(10 * time.Second)
	r.put("forgotten", "1", 10*time.Second, tok(2), box)
	r.Network.Forget(r.Endpoint)
	ev := box.awaitTok(tok(2))
	if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent {
		t.Fatalf("got %s", describeEvents([]ports.Event{ev}))
	}
	expectNoReply(t, ev, ev.Kind, deadline)
	r.Continue()
	awaitReachable(t, r, box, 10)
	if got := len(box.eventsFor(tok(2))); got != 1 {
		t.Fatalf("%d events for the request on the forgotten connection", got)
	}
}

func checkCloseFailsRequests(t *testing.T, r *NetworkRig) {
	if r.Close == nil {
		t.Log("this adapter cannot be closed")
		return
	}
	const n = 20
	box := newInbox(t, r.Host)
	r.get("warm", longTimeout, tok(0), box)
	box.awaitTok(tok(0))
	r.Hang()
	for i := range n {
		r.put("closed", "1", longTimeout, tok(1+i), box)
	}
	r.Network.Probe(r.Endpoint, r.Clock.Now().Add(longTimeout), tok(100), box)
	r.Close()
	for i := range n {
		ev := box.awaitTok(tok(1 + i))
		if ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent || ev.Cause.Kind != ports.CauseClosed {
			t.Fatalf("got %s with cause %v", describeEvents([]ports.Event{ev}), ev.Cause.Kind)
		}
	}
	if ev := box.awaitTok(tok(100)); ev.Kind != ports.EventProbed || ev.Cause.Kind == ports.CauseNone {
		t.Fatalf("the probe: %s", describeEvents([]ports.Event{ev}))
	}
	r.put("after", "1", longTimeout, tok(101), box)
	if ev := box.awaitTok(tok(101)); ev.Kind != ports.EventUnsent || ev.Cause.Kind != ports.CauseClosed {
		t.Fatalf("after close: %s", describeEvents([]ports.Event{ev}))
	}
	r.Network.Probe(r.Endpoint, r.Clock.Now().Add(longTimeout), tok(102), box)
	if ev := box.awaitTok(tok(102)); ev.Kind != ports.EventProbed || ev.Cause.Kind != ports.CauseClosed {
		t.Fatalf("after close: %s", describeEvents([]ports.Event{ev}))
	}
	r.Continue()
	if got := len(box.all()); got != n+4 {
		t.Fatalf("%d events for %d calls", got, n+4)
	}
}
