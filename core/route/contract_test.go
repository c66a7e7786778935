package route

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

func TestContracts(t *testing.T) {
	t.Run("call", func(t *testing.T) { smtest.Contract(t, populatedCall()) })
	t.Run("empty call", func(t *testing.T) { smtest.Contract(t, &Call{}) })
	t.Run("groups", func(t *testing.T) { smtest.Contract(t, populatedGroups()) })
	t.Run("store table", func(t *testing.T) { smtest.Contract(t, populatedStoreTable()) })
	t.Run("region table", func(t *testing.T) { smtest.Contract(t, populatedRegionTable()) })
	t.Run("ping", func(t *testing.T) { smtest.Contract(t, populatedPing()) })
}

// populatedPing returns a ping whose first probe has failed.
func populatedPing() *Ping {
	p := new(Ping)
	newPing(p).Play("start\ntimestamp #1 5\nstores #2 1 2 3\nprobed #3 timeout")
	return p
}

// populatedCall returns a call whose pointer and slice fields are set.
func populatedCall() *Call {
	b := callIn(callPausing)
	c := &b.m.(*parent).call
	c.localEntry = c.region
	c.staleVersion = c.region.RegionVersion
	c.header.ResolvedLocks, c.header.CommittedLocks = []ports.Timestamp{1}, []ports.Timestamp{2}
	return c
}

func populatedGroups() *Groups {
	b := newHarness(&Groups{})
	g := b.m.(*Groups)
	b.env.Regions = smtest.Regions{smtest.Entry("2:1.1 [a,c) 21@1*")}
	keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	g.Start(&b.env, b.now, keys, ports.RegionVersion{ID: 9}, ports.Never, &b.out)
	return g
}

func populatedStoreTable() *StoreTable {
	b := newHarness(&StoreTable{})
	t := b.m.(*StoreTable)
	ask := func(id ports.StoreID) {
		b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{Kind: ports.AskStore, Store: id, Deadline: ports.Never}})
	}
	ask(1)
	b.feed(ports.Event{Kind: ports.EventPlaced, Tok: b.out.List[1].Tok, Stores: []ports.Store{storeMeta(1)}})
	b.feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreFailed, Store: 1}})
	ask(2)
	return t
}

// populatedRegionTable returns a region cache with entries, access bits, free slots, a load and a pending lookup.
func populatedRegionTable() *RegionTable {
	b := newHarness(&RegionTable{})
	t := b.m.(*RegionTable)
	for _, text := range []string{"2:1.1 [a,c) 21@1* 22@2", "3:1.1 [c,m) 31@1*", "4:1.1 [m,z) 41@1*", "5:2.1 [m,) 41@1*"} {
		r := mustParseRegion(text)
		t.insert(&b.env, b.now, &r, r.Leader)
	}
	b.feed(ports.Event{Kind: ports.EventSweep, Marks: []uint64{5}})
	b.feed(ports.Event{Kind: ports.EventSweep, Marks: []uint64{2}})
	t.accessBits[0] |= 1
	b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{
		Kind: ports.AskRegion, Key: []byte("A"), Until: []byte("B"), Deadline: ports.Never}})
	return t
}

func TestRegionTableClonesAreIndependent(t *testing.T) {
	b := newHarness(&RegionTable{})
	a := b.m.(*RegionTable)
	insert := func(t *RegionTable, text string) {
		r := mustParseRegion(text)
		t.insert(&b.env, b.now, &r, r.Leader)
	}
	insert(a, "2:1.1 [a,m) 21@1*")
	insert(a, "3:1.1 [m,z) 31@1*")
	var c RegionTable
	a.CloneInto(&c)
	view := a.View()
	insert(a, "2:2.1 [a,f) 21@1*")
	insert(&c, "3:5.1 [m,p) 31@1*")
	for _, look := range []struct {
		name string
		view sm.RegionView
		key  string
		want uint64
	}{
		{"original", a.View(), "b", 2}, {"original", a.View(), "n", 1}, {"original", a.View(), "g", 0},
		{"clone", c.View(), "b", 1}, {"clone", c.View(), "n", 5}, {"clone", c.View(), "q", 0},
		{"older view", view, "b", 1}, {"older view", view, "n", 1},
	} {
		got := uint64(0)
		if r := look.view.Find([]byte(look.key), b.now); r != nil {
			got = r.Epoch.Version
		}
		require.Equal(t, look.want, got, "%s at %s", look.name, look.key)
	}
}

func TestAgainAndPauseResendWithTheSameHeader(t *testing.T) {
	b := callIn(callSending)
	p := b.m.(*parent)
	p.again = 1
	p.call.Header().NotFillCache = true
	b.feed(ports.Event{Kind: ports.EventReply, Tok: b.lastToken(), Reply: &ports.GetReply{}})
	require.Equal(t, Waiting, p.call.State())
	require.True(t, p.call.Retried())
	require.True(t, p.call.Header().NotFillCache, "what the parent set stays for the next attempt")
	require.True(t, p.call.Header().IsRetry)
	require.Equal(t, ports.RegionID(2), p.call.Region().ID)
	b.feed(ports.Event{Kind: ports.EventReply, Tok: b.lastToken(), Reply: &ports.GetReply{}})
	require.Equal(t, Finished, p.call.State())

	b.out.Reset()
	p.call.Pause(&b.env, b.now, backoff.TxnLockFast, 3*time.Millisecond, &b.out)
	require.Equal(t, Waiting, p.call.State())
	require.Equal(t, b.now.Add(3*time.Millisecond), b.out.List[0].At, "the ceiling bounds the pause")
	require.Equal(t, "txnLockFast", b.out.List[0].Pause)
	b.feed(ports.Event{Kind: ports.EventTimer, Tok: b.lastToken()})
	require.Equal(t, Waiting, p.call.State())
	require.Equal(t, callSending, p.call.state)
}

// Requests carry a maximum execution time. For a write it is short enough that TiKV's response arrives before the
// attempt times out (client-go: 20 s of 30 s).
func TestCallMaxExecution(t *testing.T) {
	for _, c := range []struct {
		spec       Spec
		want, sent time.Duration
	}{
		{Spec{Timeout: 30 * time.Second, Deadline: ports.Never}, 30 * time.Second, 30 * time.Second},
		{Spec{Deadline: ports.Never, Verb: ports.VerbPrewrite}, 20 * time.Second, 30 * time.Second},
		{Spec{Deadline: ports.Never, Verb: ports.VerbScan}, 60 * time.Second, 60 * time.Second},
		{Spec{Timeout: 30 * time.Second, Deadline: ports.Instant(21 * time.Second), Verb: ports.VerbPrewrite},
			10 * time.Second, 15 * time.Second},
		{Spec{Timeout: 30 * time.Second, Deadline: ports.Instant(21 * time.Second), Verb: ports.VerbPrewrite, Once: true},
			20 * time.Second * 2 / 3, 20 * time.Second},
		{Spec{Timeout: 30 * time.Second, Deadline: ports.Instant(3 * time.Second)}, 2 * time.Second, 2 * time.Second},
		{Spec{Deadline: ports.Instant(7 * time.Second), Leaves: ports.Instant(2 * time.Second)},
			2 * time.Second, 2 * time.Second},
		{Spec{Deadline: ports.Instant(time.Second + 1)}, time.Millisecond, 1},
		{Spec{Deadline: ports.Instant(time.Second + 1), Verb: ports.VerbPrewrite}, time.Millisecond, 1},
	} {
		c.spec.Key = []byte("k")
		p := &parent{spec: c.spec}
		b := newHarness(p)
		b.env.Regions = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1*")}
		b.feed(ports.Event{Kind: ports.EventStart})
		require.Equal(t, c.want, p.call.Header().MaxExecution)
		require.Equal(t, c.sent, b.out.List[0].At.Sub(b.now))
	}
}

func TestGroupsForgetKeepsOnlyBuffers(t *testing.T) {
	g := populatedGroups()
	require.NotEmpty(t, g.List())
	g.Forget()
	require.Equal(t, &Groups{list: g.list}, g)
	require.Empty(t, g.List())
	require.NotZero(t, cap(g.list))
}

// Requests that finish transactions or extend lock TTLs, and background requests, carry no resource group in their
// header.
func TestBackgroundRequestsNameNoResourceGroup(t *testing.T) {
	for verb := range ports.Verb(ports.Verbs) {
		for _, background := range []bool{false, true} {
			p := &parent{spec: Spec{Key: []byte("k"), Deadline: ports.Never, Verb: verb, Background: background}}
			p.spec.Attributes.ResourceGroup = "g"
			b := newHarness(p)
			b.env.Regions = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1*")}
			b.feed(ports.Event{Kind: ports.EventStart})
			require.Equal(t, background || verb.Upkeep(), p.call.Header().ResourceGroup == "", verb.Command().Name)
		}
	}
}

// Every request attribute reaches the request header.
func TestAttributesAreSent(t *testing.T) {
	for i := range reflect.TypeFor[ports.Attributes]().NumField() {
		p := &parent{spec: Spec{Key: []byte("k"), Deadline: ports.Never}}
		field := reflect.ValueOf(&p.spec.Attributes).Elem().Field(i)
		name := reflect.TypeFor[ports.Attributes]().Field(i).Name
		if name == "Unlimited" || name == "Replicas" {
			continue // used only by the client; see TestReplicaPaths
		}
		switch field.Kind() {
		case reflect.Bool:
			field.SetBool(true)
		case reflect.String:
			field.SetString("x")
		case reflect.Uint64, reflect.Uint32, reflect.Uint8:
			field.SetUint(1)
		case reflect.Int, reflect.Int8, reflect.Int32, reflect.Int64:
			field.SetInt(1)
		default:
			t.Fatalf("%s: a kind that this test does not set", name)
		}
		b := newHarness(p)
		b.env.Regions = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1*")}
		b.feed(ports.Event{Kind: ports.EventStart})
		sent := reflect.ValueOf(p.call.Header()).Elem().FieldByName(name)
		require.True(t, sent.IsValid(), name)
		require.EqualValues(t, field.Interface(), sent.Interface(), name)
	}
}
